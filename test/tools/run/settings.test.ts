import assert from 'node:assert/strict'
import { test } from 'node:test'
import { headersOf } from '../../../src/client/headers.ts'
import { commandEnvironment } from '../../../src/tools/run/environment.ts'
import { readSettings, type RunFlags } from '../../../src/tools/run/settings.ts'

const FLAGS = {
  url: 'http://jobs.example:8080',
  scope: ['/a'],
  grace: '5s',
  tokenHeader: 'Fencing-Token',
}

test('an invalid flag is a usage error that names it', async () => {
  const cases: [Partial<RunFlags>, RegExp][] = [
    [{ url: 'localhost:8080' }, /^--url/],
    [{ url: 'http://localhost/api' }, /^--url/],
    [{ scope: [''] }, /^--scope/],
    [{ ttl: '15' }, /^--ttl .* 15s/],
    [{ maxTime: '0s' }, /^--max-time/],
    [{ conflictExitCode: '256' }, /^--conflict-exit-code/],
    [{ token: [''] }, /^--token/],
    [{ token: ['1', '2'] }, /once for each --scope/],
    [{ token: ['1'], wait: '1m' }, /^--wait cannot be used with --token/],
    [{ token: ['1'], onceWithin: '1h' }, /^--once-within cannot be used with --token/],
    [{ onceWithin: '0s' }, /^--once-within must be above 0/],
    [{ onceWithin: '1' }, /^--once-within must be a duration/],
    [{ onceWithin: '1h', wait: '60m' }, /^--wait must be below --once-within/],
    [{ host: 'http://api' }, /^--host/],
    ...[
      '0.0.0.0:8081',
      '192.0.2.1:8081',
      '[::]:8081',
      '127.0.0.1',
      '8081',
      '127.0.0.1:65536',
      '127.0.0.256:1',
    ].map((listen): [Partial<RunFlags>, RegExp] => [{ listen }, /^--listen must be a loopback/]),
    [{ keyFile: 'no-such-file' }, /^--key-file cannot be read/],
    [{ keyFile: '/dev/null' }, /^--key-file must hold a key/],
    [{ tlsCert: 'cert.pem' }, /--tls-key/],
    [{ tlsCa: 'ca.pem' }, /https:/],
    [{ tlsCa: 'package.json', url: 'https://localhost' }, /^--tls-ca/],
  ]
  for (const [flags, message] of cases) {
    await assert.rejects(readSettings({ ...FLAGS, ...flags }, {}), { exitCode: 2, message })
  }
})

test('--wait defaults to half of --once-within', async () => {
  assert.equal((await readSettings({ ...FLAGS, onceWithin: '1m' }, {})).terms.wait, '30000ms')
})

async function environment(flags: Partial<RunFlags>, env: NodeJS.ProcessEnv) {
  const settings = await readSettings({ ...FLAGS, token: ['7'], ...flags }, env)
  const { tokens: leases = [], client } = settings
  const ownership = {
    leases,
    headers: headersOf(leases, { ...client, key: client.key, sendScope: true }),
    signal: new AbortController().signal,
    release: () => Promise.resolve(),
  }
  return commandEnvironment(env, new URL('http://127.1.2.3:4'), ownership, settings)
}

test('the command gets several scopes as header values, and never the key', async () => {
  const env = await environment({ scope: ['/a,b', '/ä'], token: ['1', '2'] }, { FENCING_KEY: 'k' })
  assert.deepEqual(
    [env['FENCING_SCOPE'], env['FENCING_TOKEN'], env['FENCING_KEY']],
    ['/a%2Cb, /%C3%A4', '1, 2', undefined],
  )
})

test('no_proxy exempts the local URL, and with --http-proxy no longer the proxy', async () => {
  const given = { no_proxy: 'localhost, .example,jobs.example:8080' }
  assert.equal(
    (await environment({}, given))['NO_PROXY'],
    'localhost,.example,jobs.example:8080,127.1.2.3',
  )
  assert.equal((await environment({}, { no_proxy: '*' }))['no_proxy'], '*')
  const env = await environment({ httpProxy: true }, { ...given, NO_PROXY: '*' })
  assert.deepEqual([env['no_proxy'], env['NO_PROXY']], ['localhost,127.1.2.3', '127.1.2.3'])
  const beside = await environment({ httpProxy: true, url: 'http://127.1.2.3:8080' }, {})
  assert.equal(beside['no_proxy'], '')
  for (const name of ['http_proxy', 'HTTP_PROXY']) assert.equal(env[name], 'http://127.1.2.3:4')
})
