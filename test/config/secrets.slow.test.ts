/**
 * Puts a marked secret into every setting, flag, variable and annotation that can hold one, and
 * searches all output for it. Most cases run in this process, which is faster.
 */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import net from 'node:net'
import { join } from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { inspect } from 'node:util'
import * as z from 'zod'
import { createLog } from '../../src/base/log.ts'
import { runInject } from '../../src/cli/commands/inject-run.ts'
import { runInjectServe } from '../../src/cli/commands/inject-serve.ts'
import { checkWarnings, yamlOf } from '../../src/cli/output/check.ts'
import { FencingClient } from '../../src/client/client.ts'
import { loadConfig, Settings, type Config } from '../../src/config/config.ts'
import { formatConfigError } from '../../src/config/errors.ts'
import { variablesOf } from '../../src/config/sources.ts'
import { readSettings } from '../../src/tools/run/settings.ts'
import { CLI } from '../support/built.ts'
import { selfSigned } from '../support/certificate.ts'
import { temporaryFolder } from '../support/folder.ts'
import { listenOn } from '../support/listen.ts'
import { until } from '../support/poll.ts'
import { startProxy, type TestProxy } from '../support/proxy.ts'
import { connect } from '../support/raw-client.ts'
import { request } from '../support/request.ts'
import { startUpstream } from '../support/upstream.ts'
import { startProgram } from '../support/program.ts'
import { exitCodeIn } from '../support/exit-code.ts'

/** It occurs all over each secret, so that a part of one is found too. */
const MARK = 'Zq7x'
const LINE = `${MARK}AbC+${MARK}dE/f`.repeat(4)
const PEM = `-----BEGIN PRIVATE KEY-----\n${`${LINE}\n`.repeat(26)}-----END PRIVATE KEY-----\n`
const SECRETS = [
  PEM,
  // Base64: with slashes, with only a leading one, and too long for a file name.
  LINE,
  `/${MARK}AbC=`,
  `${MARK.repeat(100)}==`,
  `${MARK} horse&${MARK}`,
]

const MISTYPED_URLS = [
  `user:${MARK}@host/db`,
  `postgres:/user:${MARK}@host/db`,
  `http://user:${MARK}/${MARK}@host`,
  `host=db password = ${MARK}`,
  `postgres//host/db?password=${MARK}&${MARK}`,
]

const PROBES = ['/readyz', '/healthz', '/metrics']
/** A new proxy compiles its admin API on first use, which is too slow to do for each case. */
const ALL_PAGES = [...PROBES, '/overview', '/history']

const UNREADABLE = '(does not exist|cannot be read: E[A-Z]+)'

/** `expected` shows that the case has reached its error, and that this is still of use. */
function assertSafe(output: string, expected: string): void {
  assert.doesNotMatch(output, new RegExp(MARK, 'i'))
  assert.match(output, new RegExp(expected))
}

/** With the stack and the causes. */
function failureOf(call: Promise<unknown>): Promise<string> {
  return call.then(() => assert.fail('it succeeded'), inspect)
}

/** Valid settings for all sections. The stores' server closes each connection. */
async function setUp(t: TestContext) {
  const folder = await temporaryFolder(t)
  const { file: cert } = await selfSigned(folder, 'DNS:localhost')
  const tls = { cert, key: join(folder, 'tls.key') }
  const server = net.createServer((socket) => socket.destroy())
  t.after(() => server.close())
  const address = `127.0.0.1:${await listenOn(server)}`
  const url = `https://${address}`
  return {
    folder,
    address,
    tls,
    base: {
      listen: '127.0.0.1:0',
      upstream: { url, tls },
      tls,
      routes: ['/jobs/{job}'],
      fence: { settle: '1s' },
    },
    postgres: { type: 'postgres', url: `postgres://fence@${address}/db?sslmode=verify-full` },
    etcd: { type: 'etcd', endpoints: [url], username: 'fence', passwordFile: cert },
  }
}

/** What `check` prints, and what `serve` prints, logs and serves. */
async function outputOf(t: TestContext, file: object | string, env = {}): Promise<string> {
  const text = typeof file === 'string' ? file : JSON.stringify(file)
  const loaded = loadConfig({ file: 'fencing.yaml', text, env, flags: {} })
  if (!loaded.ok) return loaded.errors.map(formatConfigError).join('\n')
  const { settings, config } = loaded
  return [yamlOf(settings), ...(await checkWarnings(config)), await served(t, config)].join('\n')
}

async function served(
  t: TestContext,
  { upstream, tls, clients, operators, store }: Config,
): Promise<string> {
  if (store.type === 'sqlite') {
    const overrides = {
      tls,
      clients,
      operators,
      ...(upstream.tls && { upstream: { tls: upstream.tls } }),
    }
    return failureOf(startProxy(t, upstream.url, overrides))
  }
  const proxy = await startProxy(t, upstream.url, { store, shutdownTimeoutMs: 0 })
  await until(() => proxy.events('store_error').length > 0)
  return reportsOf(proxy, PROBES)
}

/** Stops the proxy. */
async function reportsOf(proxy: TestProxy, paths: readonly string[]): Promise<string> {
  const probes = await probe(proxy.adminPort, paths)
  await proxy.close()
  return probes + JSON.stringify(proxy.log)
}

async function probe(port: number, paths: readonly string[]): Promise<string> {
  const responses = await Promise.all(paths.map((path) => request(port, { path })))
  return responses.map(({ body }) => body).join('\n')
}

function execute(
  file: string,
  args: readonly string[],
  options: { env?: NodeJS.ProcessEnv; cwd?: string },
) {
  return new Promise<{ status: number; output: string }>((resolve) => {
    const child = execFile(file, args, options, (error, stdout, stderr) =>
      resolve({ status: exitCodeIn(error), output: stdout + stderr }),
    )
    child.stdin?.end()
  })
}

const cli = (args: readonly string[], env = {}) =>
  execute(process.execPath, [CLI, ...args], { env })

function injected(manifest: string, imagePullSecret: string[] = []): string {
  const input = { name: 'pod.yaml', bytes: Buffer.from(manifest) }
  return runInject([input], { image: 'proxy', imagePullSecret }).messages.join('\n')
}

/** From the schema, so that a new setting for a file or a URL is tested too. */
function settingsWithError(pattern: RegExp): { name: string; variable: string }[] {
  const found = [...variablesOf(Settings)].filter(([, { schema }]) =>
    pattern.test(z.safeParse(schema, null).error?.message ?? ''),
  )
  assert.notEqual(found.length, 0)
  return found.map(([variable, { path }]) => ({ name: path.join('.'), variable }))
}

describe('no output contains a secret that is given in place of a path', () => {
  for (const { name, variable } of settingsWithError(/path of a file/)) {
    if (name === 'store.path') continue
    test(name, async (t) => {
      const { base, postgres, etcd, tls } = await setUp(t)
      const shared = [postgres, etcd].map((store) => ({ ...store, tls }))
      for (const store of name.startsWith('store.') ? shared : [{}]) {
        for (const secret of SECRETS) {
          const output = await outputOf(t, { ...base, store }, { [variable]: secret })
          assertSafe(output, `${name}.* ${UNREADABLE}`)
        }
      }
    })
  }

  test('clients[].keyFile and operators[].keyFile', async (t) => {
    const { base } = await setUp(t)
    // Node has another error for a path with NUL.
    for (const keyFile of [...SECRETS, `${MARK}\0`]) {
      const clients = [{ name: 'a', keyFile, scopes: ['/'] }]
      assertSafe(await outputOf(t, { ...base, clients }), `keyFile: .* ${UNREADABLE}`)
      const operators = [{ name: 'a', keyFile }]
      assertSafe(await outputOf(t, { ...base, operators }), `keyFile: .* ${UNREADABLE}`)
    }
  })

  const files = ['sslkey', 'sslcert', 'sslrootcert', 'sslcrl', 'sslcrldir', 'passfile']
  for (const name of files) {
    test(`${name} in store.url`, async (t) => {
      const { base, postgres, tls, address } = await setUp(t)
      for (const secret of SECRETS) {
        const url = `${postgres.url}&sslcert=${tls.cert}&sslkey=${tls.key}&${name}=${encodeURIComponent(secret)}`
        const output = await outputOf(t, { ...base, store: { ...postgres, url } })
        // As in libpq, a missing passfile is no error.
        assertSafe(output, name === 'passfile' ? address : `${address}: .*${name}.* ${UNREADABLE}`)
      }
    })
  }

  const variables = {
    PGSSLKEY: { query: 'sslcert=CERT', expected: `PGSSLKEY.* ${UNREADABLE}` },
    PGSSLCERT: { query: '', expected: 'needs sslkey' },
    PGSSLROOTCERT: { query: '', expected: `PGSSLROOTCERT.* ${UNREADABLE}` },
    PGSERVICEFILE: { query: 'service=jobs', expected: `PGSERVICEFILE.* ${UNREADABLE}` },
    SSL_CERT_FILE: { query: 'sslrootcert=system', expected: `SSL_CERT_FILE.* ${UNREADABLE}` },
  }
  for (const [variable, { query, expected }] of Object.entries(variables)) {
    test(variable, async (t) => {
      const { base, postgres, tls } = await setUp(t)
      const store = { ...postgres, url: `${postgres.url}&${query.replace('CERT', tls.cert)}` }
      t.after(() => Reflect.deleteProperty(process.env, variable))
      for (const secret of SECRETS) {
        process.env[variable] = secret
        assertSafe(await outputOf(t, { ...base, store }), expected)
      }
    })
  }

  test('the file sslkey in store.secret', async (t) => {
    const { base, postgres, tls } = await setUp(t)
    const folder = await temporaryFolder(t)
    await writeFile(join(folder, 'uri'), `${postgres.url}&sslcert=${tls.cert}`)
    for (const secret of SECRETS) {
      await writeFile(join(folder, 'sslkey'), secret)
      const output = await outputOf(t, { ...base, store: { type: 'postgres', secret: folder } })
      assertSafe(output, secret === PEM ? 'cannot use PostgreSQL' : `sslkey.* ${UNREADABLE}`)
    }
  })

  test('the flags of run', async (t) => {
    const { base, tls } = await setUp(t)
    const flags = { url: base.upstream.url, scope: ['a'], grace: '5s', tokenHeader: 'Token' }
    const names = { keyFile: 'key-file', tlsKey: 'tls-key', tlsCert: 'tls-cert', tlsCa: 'tls-ca' }
    for (const [name, flag] of Object.entries(names)) {
      for (const secret of SECRETS) {
        const given = { ...flags, tlsCert: tls.cert, tlsKey: tls.key, [name]: secret }
        assertSafe(await failureOf(readSettings(given, {})), `--${flag}.* ${UNREADABLE}`)
      }
    }
    assertSafe(await failureOf(readSettings(flags, { FENCING_KEY: PEM })), 'FENCING_KEY must')
    for (const url of MISTYPED_URLS) {
      assertSafe(await failureOf(readSettings({ ...flags, url }, {})), '--url must')
    }
  })

  test('the flags of inject', async (t) => {
    const { tls } = await setUp(t)
    const flags = { image: 'proxy', listen: '127.0.0.1:0', tlsCert: tls.cert, tlsKey: tls.key }
    const log = createLog('silent', process.stdout)
    for (const secret of SECRETS) {
      for (const [name, flag] of Object.entries({ tlsKey: 'tls-key', tlsCert: 'tls-cert' })) {
        const output = await failureOf(runInjectServe({ ...flags, [name]: secret }, log))
        assertSafe(output, `--${flag}.* ${UNREADABLE}`)
      }
      assertSafe(injected('', [secret]), '--image-pull-secret: must')
    }
  })
})

describe('no output contains a secret in an invalid value', () => {
  for (const { name, variable } of settingsWithError(/URL|must be an origin/)) {
    test(name, async (t) => {
      const { base, postgres, etcd } = await setUp(t)
      const store = name === 'store.endpoints' ? etcd : postgres
      for (const secret of [...SECRETS, ...MISTYPED_URLS]) {
        const output = await outputOf(t, { ...base, store }, { [variable]: secret })
        assertSafe(output, `^${name}.*: must .*${variable}`)
      }
    })
  }

  test('a whole section, or the whole file', async (t) => {
    const { base } = await setUp(t)
    for (const secret of [...SECRETS, ...MISTYPED_URLS]) {
      for (const name of ['upstream', 'store', 'tls', 'clients', 'telemetry']) {
        assertSafe(await outputOf(t, { ...base, [name]: secret }), `^${name}.*: must`)
      }
      assertSafe(await outputOf(t, secret), 'must have keys')
    }
  })

  test('a URL in a setting that takes no secret', async (t) => {
    const { base } = await setUp(t)
    for (const url of MISTYPED_URLS) {
      assertSafe(await outputOf(t, { ...base, store: { type: url } }), '^store.type: must')
    }
  })

  test('a password with & or ?, or under another name, in store.url', async (t) => {
    const { base, postgres, address } = await setUp(t)
    const cases = {
      [`${postgres.url}&password=${MARK}&${MARK}=1&${MARK}`]: 'no effect: .*password with &',
      [`${postgres.url}&sslpassword=${MARK}&ssl${MARK}`]: '^store.url: .* is unknown',
      [`${postgres.url}&passwd=${MARK}`]: 'no effect: passwd',
      [`${postgres.url}&password:${MARK}`]: 'no effect',
      [`postgres://${address}?${MARK}@host/db`]: 'no effect',
      [`postgres://fence@${address}/db;password=${MARK}`]: 'cannot use PostgreSQL',
      [`${postgres.url}&application_name=a;password=${MARK}`]: 'application_name=',
      [`${postgres.url}&dbname=postgres://user:${MARK}@host`]: 'dbname=',
    }
    for (const [url, expected] of Object.entries(cases)) {
      assertSafe(await outputOf(t, { ...base, store: { ...postgres, url } }), expected)
    }
  })

  test('a login in the files host and endpoints of store.secret', async (t) => {
    const { base, address, folder: secret } = await setUp(t)
    await writeFile(join(secret, 'host'), `postgres://user:${MARK}@${address}/db`)
    await writeFile(join(secret, 'endpoints'), `http://user:${MARK}@${address}`)
    assertSafe(await outputOf(t, { ...base, store: { type: 'etcd', secret } }), 'etcd: ')
    assertSafe(await outputOf(t, { ...base, store: { type: 'postgres', secret } }), 'PGHOST')
  })

  test('a password that YAML reads as syntax', async (t) => {
    const starts = ['!', '!a!', '*', '|', '>', '@', '%', '[', '"', '"a"', ']', 'a: ']
    for (const value of [...starts.map((start) => start + MARK), `"\\U${MARK}abcd"`, PEM]) {
      const text = `store:\n  type: postgres\n  passwordFile: ${value}\n`
      assertSafe(await outputOf(t, text), 'line 3|fencing.yaml:[34]:')
      assert.ok(!injected(text).includes(MARK), injected(text))
    }
    for (const pair of [`passwordFile:${MARK}`, `passwordFile: a,${MARK}`]) {
      assertSafe(await outputOf(t, `store: {type: postgres, ${pair}}`), 'unknown key.*yaml:1')
    }
  })

  test('annotations', () => {
    for (const key of ['store-secret', 'store-ca', 'client-keys', 'config', 'store']) {
      for (const secret of key === 'store' ? MISTYPED_URLS : SECRETS) {
        const annotations = {
          'fencing-proxy.io/inject': 'true',
          [`fencing-proxy.io/${key}`]: secret,
        }
        const spec = { containers: [{ name: 'app' }] }
        const pod = { apiVersion: 'v1', kind: 'Pod', metadata: { name: 'a', annotations }, spec }
        assertSafe(injected(JSON.stringify(pod)), `${key}: valid: `)
      }
    }
  })

  test("the client's URL", () => {
    const message = /such as http:\/\/127.0.0.1:8080$/
    assert.throws(() => new FencingClient(`user:${MARK}@host`), { message })
  })

  test('a request target', async (t) => {
    const proxy = await startProxy(t, (await startUpstream(t)).url, { log: { access: true } })
    const lines = [
      `PUT ftp://user:${MARK}@host/x`,
      `PUT ws://user:${MARK}?${MARK}@host/x`,
      `PUT http://user:${MARK}@host/x`,
      `PUT http://user:${MARK}/${MARK}@host/x`,
      `PUT user:${MARK}@host/x`,
      `CONNECT user:${MARK}@host:443`,
    ]
    for (const line of lines) {
      const client = await connect(t, proxy.port)
      client.send(`${line} HTTP/1.1\r\nHost: host\r\nFencing-Token: 1\r\nConnection: close\r\n\r\n`)
      await until(() => client.ended || client.closed)
      assertSafe(client.received, '^HTTP/1.1 [45]')
    }
    assertSafe(await reportsOf(proxy, ALL_PAGES), 'ftp://')
  })
})

test('commands report a misplaced secret with their usual exit codes, and without it', async (t) => {
  const { folder, tls, postgres, base } = await setUp(t)
  const config = join(folder, 'fencing.json')
  const store = { ...postgres, passwordFile: PEM }
  await writeFile(
    config,
    JSON.stringify({ ...base, data: folder, store, tls: { ...tls, key: PEM } }),
  )
  const url = `postgres://user:${MARK}@host/db`
  const cases: [args: string[], status: number, expected: string][] = [
    [['check'], 0, 'only if the file or its first folder exists'],
    [['serve'], 1, 'tls.key'],
    [['store', 'resume', '--generation', '1'], 1, 'store.passwordFile'],
    [['store', 'migrate', '--from', url], 1, '--from'],
    [['status', '--config', `store: {url: ${url}}`], 2, 'does not exist'],
    [['serve', `--store-url=${url}`], 2, "unknown option '--store-url="],
    [['inject', PEM], 2, 'unknown option'],
  ]
  for (const [args, status, expected] of cases) {
    const result = await cli(args, { FENCING_PROXY_CONFIG: config })
    assertSafe(result.output, expected)
    assert.equal(result.status, status, result.output)
  }
})

test('a failed reload and lost traces report no secret', async (t) => {
  const { folder, address } = await setUp(t)
  const env = {
    OTEL_EXPORTER_OTLP_ENDPOINT: `https://user:${MARK}@${address}`,
    OTEL_EXPORTER_OTLP_HEADERS: `authorization=${MARK}`,
    OTEL_EXPORTER_OTLP_CLIENT_KEY: PEM,
    OTEL_EXPORTER_OTLP_TIMEOUT: '100',
    OTEL_BSP_SCHEDULE_DELAY: '1',
  }
  const program = await startProgram(t, (await startUpstream(t)).url, { folder, env })
  await request(program.port, {})
  await program.configure({ clients: [{ name: 'a', keyFile: PEM, scopes: ['/'] }] })
  assertSafe((await cli(['reload', '--data', folder])).output, 'keyFile')
  await until(() =>
    ['reload_failed', 'telemetry_failed'].every((name) => program.events(name).length > 0),
  )
  assertSafe((await cli(['status', '--data', folder])).output, 'keyFile')
  assertSafe(
    (await probe(program.adminPort, ALL_PAGES)) + program.lines.join() + program.stderr,
    'keyFile',
  )
})

test('the path of a missing secret is shown if its folder exists', async (t) => {
  const { base, tls, folder, postgres } = await setUp(t)
  const key = join(folder, 'missing')
  const output = await outputOf(t, { ...base, tls: { ...tls, key } })
  assert.ok(
    output.includes(`  key: ${key}\n`) && output.includes(`tls.key: ${key} does not`),
    output,
  )
  const url = `${postgres.url}&sslrootcert=${key}`
  const stored = await outputOf(t, { ...base, store: { ...postgres, url } })
  assert.ok(stored.includes(`url: ${url}\n`) && stored.includes(`directory (${key})`), stored)
})

describe('an error that hides a relative path names the working directory', () => {
  const mistyped = `${MARK}.crt`
  const assertNamed = (output: string) => {
    assertSafe(output, UNREADABLE)
    assert.ok(output.includes(`relative to the working directory ${process.cwd()},`), output)
  }

  test('for each setting and each flag of run', async (t) => {
    const { base, postgres, tls } = await setUp(t)
    for (const { name, variable } of settingsWithError(/path of a file/)) {
      if (name === 'store.path') continue
      const store = name.startsWith('store.') ? { ...postgres, tls } : {}
      assertNamed(await outputOf(t, { ...base, store }, { [variable]: mistyped }))
    }
    const clients = [{ name: 'a', keyFile: mistyped, scopes: ['/'] }]
    assertNamed(await outputOf(t, { ...base, clients }))
    const flags = { url: base.upstream.url, scope: ['a'], grace: '5s', tokenHeader: 'Token' }
    for (const name of ['keyFile', 'tlsCa'])
      assertNamed(await failureOf(readSettings({ ...flags, [name]: mistyped }, {})))
  })

  test('but not if the path is absolute', async (t) => {
    const { base, tls } = await setUp(t)
    const output = await outputOf(t, { ...base, tls: { ...tls, cert: `/${mistyped}` } })
    assertSafe(output, 'tls.cert: the file does not exist')
    assert.doesNotMatch(output, /relative/)
  })

  test('without its path, if it has been deleted', async (t) => {
    const { base, tls, folder } = await setUp(t)
    const config = join(folder, 'fencing.json')
    await writeFile(
      config,
      JSON.stringify({ ...base, data: folder, tls: { ...tls, cert: mistyped } }),
    )
    const script = 'rmdir "$PWD" && exec "$@"'
    const args = ['-c', script, 'bash', process.execPath, CLI, 'check', '--config', config]
    const { output } = await execute('bash', args, { cwd: await temporaryFolder(t) })
    assertSafe(output, 'tls.cert: .* relative to the working directory, and')
  })
})

test('the printed configuration keeps a path whose first folder exists, but errors do not', async (t) => {
  const { base, tls, folder, postgres } = await setUp(t)
  for (const key of [join(folder, 'missing/key'), 'src/missing/key', './src/missing/key']) {
    const output = await outputOf(t, { ...base, tls: { ...tls, key } })
    assert.deepEqual(output.match(/.*missing\/key.*/g), [`  key: ${key}`])
    const url = `${postgres.url}&sslrootcert=${key}`
    const stored = await outputOf(t, { ...base, store: { ...postgres, url } })
    assert.deepEqual(stored.match(/.*missing\/key.*/g), [`  url: ${url}`])
  }
  for (const start of ['/', '//', './', '../']) {
    const key = `${start}${MARK}/${MARK}`
    assertSafe(await outputOf(t, { ...base, tls: { ...tls, key } }), 'key: "\\*{3}"')
  }
})

test('check has a note on possible secrets only if it has masked more than passwords', async (t) => {
  const { base, folder, postgres } = await setUp(t)
  const config = join(folder, 'fencing.json')
  const withQuery = (query: string) => ({ store: { ...postgres, url: `${postgres.url}&${query}` } })
  const cases: [settings: object, hasNote: boolean][] = [
    [{ data: join(folder, '***') }, false],
    [withQuery('password=a&sslpassword=b'), false],
    [withQuery('application_name=***&'), false],
    [withQuery('password=a&sslkey=b'), true],
    [{ store: { ...postgres, passwordFile: MARK } }, true],
  ]
  for (const [settings, hasNote] of cases) {
    await writeFile(config, JSON.stringify({ ...base, ...settings }))
    const { status, output } = await cli(['check', '--config', config])
    assert.equal(status, 0, output)
    assert.equal(output.includes('values that may be secrets'), hasNote, output)
  }
})
