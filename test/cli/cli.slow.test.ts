import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, describe, test } from 'node:test'
import { loadConfig } from '../../src/config/config.ts'
import { CLI } from '../support/built.ts'

const directory = mkdtempSync(join(tmpdir(), 'fencing-cli-'))
after(() => rmSync(directory, { recursive: true }))

function run(args: readonly string[], env: Record<string, string> = {}) {
  const { status, stdout, stderr } = spawnSync(process.execPath, [CLI, ...args], {
    encoding: 'utf8',
    env: { PATH: process.env['PATH'], ...env },
    timeout: 30_000,
  })
  return { status, stdout, stderr }
}

describe('help and version', () => {
  test('--version prints the version of the package and nothing else', () => {
    const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string }
    assert.deepEqual(run(['--version']), { status: 0, stdout: `${version}\n`, stderr: '' })
  })

  test('--help says what it is, the commands, an example and the exit codes', () => {
    const { status, stdout, stderr } = run(['--help'])
    assert.deepEqual([status, stderr], [0, ''])
    assert.match(stdout, /fencing\s+token\s+is the newest of its scope/)
    assert.match(stdout, /serve .*run the proxy/)
    assert.match(stdout, /check .*print the complete effective configuration/)
    assert.match(
      stdout,
      /fencing-proxy serve --upstream http:\/\/127\.0\.0\.1:9000 \\\n +--scope '/,
    )
    assert.match(stdout, /Exit codes: 0 .*, 1 .*, 2 /)
    const tooLong = stdout.split('\n').filter((line) => line.length > 80)
    assert.deepEqual(tooLong, [])
  })

  test('serve --help names every flag, with the default that is in effect', () => {
    const { status, stdout } = run(['serve', '--help'])
    assert.equal(status, 0)
    for (const flag of ['config', 'upstream', 'declare', 'scope', 'listen', 'admin', 'data']) {
      assert.match(stdout, new RegExp(`--${flag} <`))
    }
    assert.match(stdout, /--leases +grant leases/)
    assert.match(stdout, /GET needs no token.*sent twice.*methods: \[GET\]/s)
    const { settings } = effective(['--upstream', 'http://h', '--scope', '/a'])
    assert.ok(stdout.includes(`(default: ${settings.listen ?? ''})`))
    assert.ok(stdout.includes(`(default: ${settings.admin ?? ''})`))
    assert.equal(settings.data, 'data')
  })
})

/** What `check` with these flags prints, loaded. */
function effective(args: readonly string[], env: Record<string, string> = {}, warning = /^$/) {
  const { status, stdout, stderr } = run(['check', ...args], env)
  assert.match(stderr, warning)
  assert.equal(status, 0)
  const file = join(directory, 'printed.yaml')
  writeFileSync(file, stdout)
  const loaded = loadConfig({ file, env: {}, flags: {} })
  assert.ok(loaded.ok)
  return loaded
}

describe('check', () => {
  test('prints a configuration that says the same when it is used as a file', () => {
    for (const name of [
      'full',
      'minimal',
      'observe-first',
      'postgres',
      'etcd',
      'frameworks/webdav',
      'frameworks/npm',
    ]) {
      const file = join('config', `${name}.yaml`)
      const loaded = loadConfig({ file, env: {}, flags: {} })
      assert.ok(loaded.ok)
      assert.deepEqual(effective(['--config', file]).config, loaded.config)
    }
  })

  test('prints what is in effect: flags over the environment over the file', () => {
    const file = join(directory, 'no-routes.yaml')
    writeFileSync(file, 'upstream: http://h\ndata: e\nfence: { settle: 1s }\n')
    const { config } = effective(
      ['--config', file, '--scope', '/a/{x}', '--scope', '/b', '--data', 'd'],
      { FENCING_PROXY_FENCE_SETTLE: '9s', FENCING_PROXY_SCOPE: '/c' },
    )
    assert.equal(config.fence.settleMs, 9_000)
    assert.deepEqual(config.store, { type: 'sqlite', path: join('d', 'fence.db'), create: false })
    assert.equal(config.leases, undefined)
    const leasing = effective(['--config', 'config/full.yaml', '--leases'])
    assert.equal(leasing.config.leases?.prefix, '/_fencing')
    assert.deepEqual(
      config.routes.map(({ scope }) => scope),
      ['/a/{x}', '/b'],
    )
  })

  test('does not print a password, and says where to keep it instead', () => {
    const { status, stdout, stderr } = run(['check', '--config', 'config/minimal.yaml'], {
      FENCING_PROXY_LISTEN: '0.0.0.0:8080',
      FENCING_PROXY_STORE_TYPE: 'postgres',
      FENCING_PROXY_STORE_URL: 'postgres://fence:secret@db1,db2/fence',
      FENCING_PROXY_FENCE_SETTLE: '30s',
    })
    assert.equal(status, 0)
    assert.match(stdout, /url: postgres:\/\/fence:\*\*\*@db1,db2\/fence\n/)
    assert.match(stderr, /store\.passwordFile/)
    assert.doesNotMatch(stdout + stderr, /secret/)
  })

  test('with paths, says of each which scope it has, or why it is refused', () => {
    const file = join(directory, 'paths.yaml')
    const routes = [
      { path: '/jobs/{job:int}/**' },
      { path: '/t/{x}', scope: '{header.Tenant}/{x}', methods: ['PUT', 'GET'] },
      { path: '/seen', mode: 'observe' },
      { path: '/open', mode: 'pass' },
    ]
    writeFileSync(file, JSON.stringify({ upstream: { url: 'http://h' }, routes }))
    const paths = [
      '/jobs/17/state',
      'PUT /jobs/017',
      'get',
      '/jobs/1',
      '/t/é',
      '/seen;x',
      '/open',
      '/else',
    ]
    const { status, stdout, stderr } = run(['check', '--config', file, ...paths])
    assert.deepEqual([status, stderr], [0, ''])
    const expected = [
      /^\/jobs\/17\/state: scope \/jobs\/17, by route \/jobs\/\{job:int\}\/\*\*, buffered up to 1GB$/,
      /^PUT \/jobs\/017: 400 ambiguous, by route .* plain number/,
      /^GET \/jobs\/1: forwarded unfenced, as a read$/,
      /^\/t\/é: scope \{header\.tenant\}\/é, by route \/t\/\{x\} for PUT, GET, buffered up to 1GB$/,
      /^\/seen;x: forwarded, though it would be 400 ambiguous/,
      /^\/open: forwarded unfenced, by route \/open$/,
      /^\/else: 403 unmatched\. /,
    ]
    const lines = stdout.trimEnd().split('\n')
    assert.equal(lines.length, expected.length)
    for (const [i, words] of expected.entries()) assert.match(lines[i] ?? '', words)
  })

  test('warns of nested scopes, and of a route that an earlier one hides', () => {
    const warned = (...scopes: string[]) =>
      run(['check', '--upstream', 'http://h', ...scopes.flatMap((scope) => ['--scope', scope])])
        .stderr
    assert.match(warned('/a/{x}/b/{y}', '/a/{x}/**'), /is nested in the scope/)
    const hidden = warned('/jobs/{job:int}', '/jobs/search')
    assert.match(
      hidden,
      /routes\[1\] \/jobs\/search never matches: routes\[0\] .* Put routes\[1\] before/,
    )
    assert.match(warned('/a/**', '/a/{x}/b', '/c'), /never matches/)
    assert.match(warned('/{x**}/b', '/a/{x**}/b'), /never matches/)
    for (const seen of [
      ['/jobs/search', '/jobs/{job:int}'],
      ['/jobs/{job}.json', '/jobs/{job}'],
      ['/{x}/b', '/{x**}/b'],
      ['/a/{x**}/b', '/a/**'],
    ]) {
      assert.doesNotMatch(warned(...seen), /never matches/, seen.join(' '))
    }
  })

  test('warns of files for TLS with which the proxy would not start', () => {
    const file = join(directory, 'tls.yaml')
    const upstream = { url: 'https://h', tls: { ca: 'nowhere.crt' } }
    const tls = { cert: 'package.json', key: 'nowhere.key' }
    writeFileSync(file, JSON.stringify({ upstream, tls, routes: [{ path: '/a' }] }))
    const { status, stderr } = run(['check', '--config', file])
    assert.equal(status, 0)
    assert.match(stderr, /tls\.key: the file does not exist .*cannot start/)
    assert.match(stderr, /upstream\.tls\.ca: the file does not exist/)
  })

  test('prints every error on stderr, one per line, and exits with 2', () => {
    const file = join(directory, 'invalid.yaml')
    writeFileSync(file, 'upstream: { url: nowhere }\nroutes: [{ path: jobs }]\nfense: 1\n')
    const { status, stdout, stderr } = run(['check', '--config', file])
    assert.deepEqual([status, stdout], [2, ''])
    const [summary, ...lines] = stderr.trimEnd().split('\n')
    assert.match(summary ?? '', /3 errors in the configuration/)
    assert.deepEqual(
      lines.map((line) => line.trim().split(':')[0]),
      ['upstream.url', 'routes[0].path', 'fense'],
    )
  })
})

describe('wrong use', () => {
  test('serve without an upstream and a path says what it needs, with an example that works', () => {
    const { status, stdout, stderr } = run(['serve'])
    assert.deepEqual([status, stdout], [2, ''])
    assert.match(stderr, /upstream\.url: .*missing/)
    assert.match(stderr, /routes: .*missing/)

    const [, example = ''] = /^ +fencing-proxy serve (.*)$/m.exec(stderr) ?? []
    effective(example.split(' ').map((arg) => arg.replaceAll("'", '')))
  })

  test('a file without --config gets that flag as advice', () => {
    for (const command of ['serve', 'check']) {
      const { status, stdout, stderr } = run([command, 'config/minimal.yaml'])
      assert.deepEqual([status, stdout], [2, ''])
      assert.match(stderr, /--config FILE/)
      assert.doesNotMatch(stderr, /npm/)
    }
  })

  test('an empty file gets the advice to fill it, and not to pass --config', () => {
    const file = join(directory, 'empty.yaml')
    writeFileSync(file, '')
    for (const command of ['serve', 'check']) {
      const byFlag = run([command, '--config', file])
      for (const { status, stderr } of [byFlag, run([command], { FENCING_PROXY_CONFIG: file })]) {
        assert.equal(status, 2)
        assert.match(stderr, /set upstream\.url and routes in the configuration file/)
        assert.doesNotMatch(stderr, /--config FILE/)
      }
    }
    const stray = run(['serve', '--config', file, 'extra'])
    assert.match(stray.stderr, /too many arguments/)
    assert.doesNotMatch(stray.stderr, /--config FILE/)
  })

  test('a name in --scope gets --declare as advice, but another wrong pattern does not', () => {
    for (const command of ['serve', 'check']) {
      const args = [command, '--upstream', 'http://h']
      const { status, stderr } = run([...args, '--scope', 'backup'])
      assert.equal(status, 2)
      assert.match(stderr, /use --declare instead/)
      assert.match(run(args, { FENCING_PROXY_SCOPE: 'backup' }).stderr, /FENCING_PROXY_DECLARE/)
      assert.doesNotMatch(run([...args, '--scope', '/{1}']).stderr, /--declare/)
    }
  })

  test('npm start without -- says where the flags belong, and repeats no argument', () => {
    // npm 10 and 11 pass on the value of `--flag value`, and nothing of `--flag=value`.
    for (const values of [['http://me:secret@h', 'backup'], []]) {
      const { status, stderr } = run(['serve', ...values], { npm_lifecycle_event: 'start' })
      assert.equal(status, 2)
      assert.match(stderr, /put -- before the flags/)
      assert.match(stderr, /^ +npm start -- --upstream /m)
      assert.doesNotMatch(stderr, /secret/)
    }
  })

  test('flags or a file without a command get serve as advice', () => {
    for (const args of [['--upstream', 'http://h'], ['config/minimal.yaml']]) {
      const { status, stderr } = run(args)
      assert.equal(status, 2)
      assert.match(stderr, /fencing-proxy serve/)
    }
    assert.doesNotMatch(run(['status', '--wrong']).stderr, /fencing-proxy serve/)
  })

  test('serve starts nothing on an invalid configuration', () => {
    const args = ['serve', '--upstream', 'http://h', '--scope', '/a', '--listen', 'here']
    const { status, stdout, stderr } = run([...args, '--data', join(directory, 'data')])
    assert.deepEqual([status, stdout], [2, ''])
    assert.match(stderr, /listen: must be host:port.*\(found "here", --listen\)/)
    assert.doesNotMatch(stderr, /are required/)
  })

  test('a file with routes but no upstream gets no advice to add --declare', () => {
    const file = join(directory, 'routes-only.yaml')
    writeFileSync(file, 'routes: [{ path: /a }]')
    const { stderr } = run(['serve', '--config', file])
    assert.match(stderr, /add --upstream /)
    assert.doesNotMatch(stderr, /--declare|--scope/)
  })

  test('a file that does not exist gets a clear message', () => {
    const { status, stderr } = run(['serve', '--config', 'none.yaml'])
    assert.equal(status, 2)
    assert.match(stderr, /none\.yaml does not exist/)
  })

  test('an unknown command, an unknown flag, a flag without value, or no command exits with 2', () => {
    const wrong = [['sevre'], ['serve', '--lisen', 'x'], ['check', '--config'], ['serve', 'x'], []]
    for (const args of wrong) {
      const { status, stdout, stderr } = run(args)
      assert.deepEqual([status, stdout], [2, ''], args.join(' '))
      assert.notEqual(stderr, '')
    }
    assert.match(run(['serve', '--lisen', 'x']).stderr, /Did you mean --listen\?/)
  })
})
