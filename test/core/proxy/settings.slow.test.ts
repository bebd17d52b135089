/** Each setting is changed by a reload, which must not ask for a restart. */
import assert from 'node:assert/strict'
import dns from 'node:dns'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { test } from 'node:test'
import { loadConfig } from '../../../src/config/config.ts'
import { configWarnings } from '../../../src/config/warnings.ts'
import { configFor, type Overrides } from '../../support/config.ts'
import { asInFlood } from '../../support/flood.ts'
import { until } from '../../support/poll.ts'
import { startProxy, type TestProxy } from '../../support/proxy.ts'
import { connect } from '../../support/raw-client.ts'
import { request, write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'

async function reload({ running, config }: TestProxy, overrides: Overrides): Promise<void> {
  const { needRestart } = await running.reload(
    configFor(config.upstream.url, config.data, overrides),
  )
  assert.deepEqual(needRestart, [])
}

function load(settings: object) {
  const text = JSON.stringify({ routes: [{ path: '/{job}' }], ...settings })
  const env = { FENCING_PROXY_UPSTREAM_URL: 'http://127.0.0.1:9000' }
  return loadConfig({ file: 'fencing.json', text, env, flags: {} })
}

const GET = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n'

test('maxHeaderSize limits the headers of a request', async (t) => {
  const proxy = await startProxy(t, (await startUpstream(t)).url, { maxHeaderBytes: 4_000 })
  const headers = { Cookie: 'c'.repeat(8_000) }
  assert.equal((await write(proxy.port, 1, { headers })).status, 431)
  await reload(proxy, { maxHeaderBytes: 9_000 })
  assert.equal((await write(proxy.port, 1, { headers })).status, 200)
})

test('idleTimeout closes an idle connection, and clientTimeout does not', async (t) => {
  const proxy = await startProxy(t, (await startUpstream(t)).url, { idleTimeoutMs: 75_000 })
  const [patient, other] = [await connect(t, proxy.port), await connect(t, proxy.port)]
  patient.send(GET)
  await until(() => patient.received.endsWith('done'))
  assert.match(patient.received, /Keep-Alive: timeout=75\r/)
  await reload(proxy, { idleTimeoutMs: 500 })
  other.send(GET)
  await until(() => other.received.endsWith('done'))
  await reload(proxy, { clientTimeoutMs: 100 })
  await until(() => other.ended)
  assert.equal(patient.ended, false)
})

test('the default idleTimeout is at least clientTimeout', () => {
  const loaded = load({ clientTimeout: '10m' })
  assert.equal(loaded.ok && loaded.config.idleTimeoutMs, 600_000)
})

test('upstream.host replaces Host in writes, reads and WebSocket handshakes', async (t) => {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url)
  await reload(proxy, { upstream: { host: 'api.example:81' } })
  const headers = { Host: 'front' }
  await write(proxy.port, 1, { headers })
  await request(proxy.port, { path: 'http://front/' })
  await request(proxy.port, {
    path: '/jobs/17',
    token: 1,
    headers: { ...headers, Connection: 'Upgrade', Upgrade: 'websocket' },
  })
  assert.deepEqual(
    upstream.seen.map((seen) => [seen.headers.host, seen.headers['x-forwarded-host']]),
    Array(3).fill(['api.example:81', 'front']),
  )
})

test('upstream.host must be a host, and gets a warning beside a scope with {host}', () => {
  for (const host of ['http://api', 'api/v1', 'api\r\nX: 1'])
    assert.equal(load({ upstream: { host } }).ok, false, host)
  const loaded = load({
    upstream: { host: 'api' },
    routes: [{ path: '/{job}', scope: '/{host}/{job}' }],
  })
  assert.ok(loaded.ok)
  assert.match(configWarnings(loaded.config).join(), /upstream\.host replaces it/)
})

test(
  'with upstream.maxConnectionAge, steady writes follow a DNS change',
  { skip: process.platform !== 'linux' },
  async (t) => {
    asInFlood(t)
    const { port } = await startUpstream(t)
    const next = createServer((_, res) => res.end('moved')).listen(port, '127.0.0.2')
    t.after(() => next.close())
    await once(next, 'listening')
    const proxy = await startProxy(t, `http://localhost:${port}`)
    await reload(proxy, { upstream: { maxConnectionAgeMs: 200, keepAliveMs: 60_000 } })
    let address = '127.0.0.1'
    const { lookup } = dns
    t.mock.method(dns, 'lookup', (_: string, options: dns.LookupOptions, done: () => void) =>
      lookup(address, options, done),
    )
    assert.equal((await write(proxy.port, 1)).body, 'done')
    address = '127.0.0.2'
    await until(async () => {
      const { status, body } = await write(proxy.port, 1)
      assert.equal(status, 200)
      return body === 'moved'
    })
  },
)

test('upstream.readTimeout limits reads, and responseTimeout writes', async (t) => {
  const upstream = await startUpstream(t, () => undefined)
  const proxy = await startProxy(t, upstream.url)
  const [get, put] = [() => request(proxy.port, {}), () => write(proxy.port, 1)]
  for (const [limits, long, short] of [
    [{ readTimeoutMs: 60_000, responseTimeoutMs: 1_000 }, get, put],
    [{ readTimeoutMs: 100, responseTimeoutMs: 60_000 }, put, get],
  ] as const) {
    await reload(proxy, { upstream: limits })
    upstream.seen.length = 0
    const waiting = long()
    await until(() => upstream.seen.length === 1)
    assert.equal((await short()).status, 504)
    upstream.seen[0]?.res.end()
    assert.equal((await waiting).status, 200)
  }
})

test('log.access logs each request once, at any level, and no secret', async (t) => {
  const proxy = await startProxy(t, (await startUpstream(t)).url, { leases: {} })
  const { port } = proxy
  await request(port, { path: '/unlogged' })
  await reload(proxy, { leases: {}, log: { access: true, level: 'error' } })
  const headers = {
    'Content-Type': 'application/json',
    Authorization: 'secret',
    'Fencing-Key': 'secret',
  }
  const granted = await request(port, {
    method: 'POST',
    path: '/_fencing/leases',
    headers,
    body: '{"scope":"/jobs/17"}',
  })
  const { lease, token } = JSON.parse(granted.body) as { lease: string; token: string }
  const written = await write(port, token, { path: '/jobs/17?secret', headers })
  await request(port, { method: 'PUT', path: '/jobs/17' })
  await request(port, { path: '/jobs?secret' })
  await request(port, { method: 'POST', path: `/_fencing/leases/${lease}/renew` })
  await request(port, { method: 'DELETE', path: `/_fencing/lease/${lease}` })
  await proxy.close()
  const lines = proxy.events('access')
  assert.deepEqual(
    lines.map(({ method, path, status, result }) => [method, path, status, result]),
    [
      ['POST', '/_fencing/leases', 201, 'lease'],
      ['PUT', '/jobs/17', 200, 'accepted'],
      ['PUT', '/jobs/17', 428, 'missing'],
      ['GET', '/jobs', 200, 'read'],
      ['POST', '/_fencing/leases/…/renew', 200, 'lease'],
      ['DELETE', '/_fencing/lease/…', 404, 'lease'],
    ],
  )
  const [number, seal = ''] = token.split('~')
  const requestId = written.headers['x-request-id']
  assert.deepEqual(lines[1], {
    ...lines[1],
    scope: '/jobs/17',
    token: number,
    requestId,
    remote: '127.0.0.1',
  })
  assert.ok(
    lines.every(({ bytesSent, durationMs }) => Number(bytesSent) > 0 && Number(durationMs) > 0),
  )
  for (const secret of ['secret', lease, seal])
    assert.ok(!JSON.stringify(lines).includes(secret), secret)
})
