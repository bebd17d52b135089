/** With SQLite and leases, a stop keeps the port open while earlier uploads and downloads last. */
import assert from 'node:assert/strict'
import { describe, test, type TestContext } from 'node:test'
import { acquire, leased, renew } from '../lease/asks.ts'
import { startPair } from '../lease/pair.ts'
import {
  connect,
  head,
  request,
  ROUTE,
  startProxy,
  startUpstream,
  until,
  write,
  type Overrides,
  type TestProxy,
} from '../support/harness.ts'

const HOUR_MS = 3_600_000
const PATIENT = {
  shutdownTimeoutMs: HOUR_MS,
  clientTimeoutMs: HOUR_MS,
  upstream: { responseTimeoutMs: HOUR_MS },
}

/** Longer than a body that the proxy collects before it forwards the request. */
const HALF = 'a'.repeat(100_000)

/** The API responds to writes at once, and the test responds to reads. */
async function start(t: TestContext, overrides: Overrides = {}) {
  const api = await startUpstream(t, ({ method, res }) => {
    if (method !== 'GET') res.end('done')
  })
  const proxy = await startProxy(t, api.url, { ...PATIENT, leases: {}, ...overrides })
  /** Resolves when the API has the request. */
  const get = async (path: string, ...lines: string[]) => {
    const client = await connect(t, proxy.port)
    client.send([`GET ${path} HTTP/1.1`, 'Host: api', ...lines, '', ''].join('\r\n'))
    const find = () => api.seen.find(({ url }) => url === path)
    await until(() => find() !== undefined)
    return { client, res: find()?.res ?? assert.fail() }
  }
  return { api, proxy, get }
}

/** Sends half of a body. `finish` sends the rest, and waits for the response. */
async function beginUpload(t: TestContext, proxy: TestProxy, token: string) {
  const before = await proxy.metric('fencing_in_flight')
  const client = await connect(t, proxy.port)
  client.send(head(token, `Content-Length: ${2 * HALF.length}`) + HALF)
  await until(async () => (await proxy.metric('fencing_in_flight')) > before)
  const finish = async () => {
    client.send(HALF)
    await until(() => client.received.includes('done'))
  }
  return { client, finish }
}

const tokenFor = async ({ port }: TestProxy) => (await leased(port, { scope: '/jobs/17' })).token
const readiness = async ({ adminPort }: TestProxy) =>
  (await request(adminPort, { path: '/readyz' })).status
const isOpen = ({ port }: TestProxy) =>
  renew(port, 'none').then(
    ({ status }) => status === 410,
    () => false,
  )

/** A new holder renews and writes steadily, for longer than the grace period of a stop. */
async function work(proxy: TestProxy): Promise<void> {
  const { lease, token } = await leased(proxy.port, { scope: '/jobs/1' })
  const end = performance.now() + 2_000
  await until(async () => {
    assert.equal((await renew(proxy.port, lease)).status, 200)
    assert.equal((await write(proxy.port, token, { path: '/jobs/1' })).status, 200)
    return performance.now() > end
  })
  assert.equal(await readiness(proxy), 200)
}

describe('a stop serves holders, and stays ready,', () => {
  for (const [name, bufferBytes] of [
    ['an upload', 0],
    ['a buffered upload', 1e6],
  ] as const) {
    test(`during ${name}`, async (t) => {
      const { proxy } = await start(t, { fence: { bufferBytes } })
      const upload = await beginUpload(t, proxy, await tokenFor(proxy))
      const stopped = proxy.close()
      await work(proxy).finally(upload.finish)
      assert.equal((await stopped).clean, true)
    })
  }

  test('during a download whose response begins after the signal', async (t) => {
    const { proxy, get } = await start(t)
    const { client, res } = await get('/export')
    const stopped = proxy.close()
    res.writeHead(200, { 'Content-Length': 4 }).write('do')
    await work(proxy).finally(() => res.end('ne'))
    await until(() => client.received.endsWith('done'))
    assert.equal((await stopped).clean, true)
  })

  test('until a long poll has had its time, which it gets only once', async (t) => {
    const { proxy, get } = await start(t)
    const { client } = await get('/poll')
    const stopped = proxy.close()
    await work(proxy)
    const later = await get('/later')
    await until(() => client.received.startsWith('HTTP/1.1 503'))
    later.res.end('done')
    await until(() => later.client.received.includes('done'))
    assert.equal((await stopped).clean, true)
  })
})

test('a later upload does not keep the port open, and may still finish', async (t) => {
  const { proxy } = await start(t)
  const token = await tokenFor(proxy)
  const earlier = await beginUpload(t, proxy, token)
  const stopped = proxy.close()
  const later = await beginUpload(t, proxy, token).finally(earlier.finish)
  await until(async () => (await readiness(proxy)) === 503)
  await until(async () => !(await isOpen(proxy)))
  await later.finish()
  assert.equal((await stopped).clean, true)
})

test('reads do not get their time again after the port has closed', async (t) => {
  const { proxy, get } = await start(t)
  await get('/poll')
  const stopped = proxy.close()
  const poll = await get('/later')
  const stream = await get('/events')
  stream.res.writeHead(200, { 'Content-Type': 'text/event-stream' }).write(':\n\n')
  // With their full times, the long poll would outlast the event stream.
  await until(() => stream.res.closed)
  poll.res.end('done')
  await until(() => poll.client.received !== '')
  assert.match(poll.client.received, /^HTTP\/1.1 503/)
  assert.equal((await stopped).clean, true)
})

test('a reload applies while the port is open', async (t) => {
  const { proxy } = await start(t)
  const upload = await beginUpload(t, proxy, await tokenFor(proxy))
  const stopped = proxy.close()
  const other = { ...ROUTE, path: '/other/{id}', scope: '/other/{id}' }
  await proxy.running.reload({ ...proxy.config, routes: [...proxy.config.routes, other] })
  const { status } = await acquire(proxy.port, { scope: '/other/1' }).finally(upload.finish)
  assert.equal(status, 201)
  assert.equal((await stopped).clean, true)
})

test('the port closes before shutdownTimeout, which still ends the stop', async (t) => {
  const { proxy } = await start(t, { shutdownTimeoutMs: 5_500 })
  const { client } = await beginUpload(t, proxy, await tokenFor(proxy))
  const stopped = proxy.close()
  await until(async () => !(await isOpen(proxy)))
  assert.deepEqual([client.ended, client.reset, await readiness(proxy)], [false, false, 503])
  assert.equal((await stopped).clean, false)
})

describe('the port closes at once', () => {
  async function assertClosesDespiteUpload(t: TestContext, proxy: TestProxy, token: string) {
    const upload = await beginUpload(t, proxy, token)
    const stopped = proxy.close()
    assert.equal(await readiness(proxy).finally(upload.finish), 503)
    assert.equal((await stopped).clean, true)
  }

  test('without leases', async (t) => {
    const proxy = await startProxy(t, (await startUpstream(t)).url, PATIENT)
    await assertClosesDespiteUpload(t, proxy, '1')
  })

  test('with a shared store', async (t) => {
    const { follower } = await startPair(t, PATIENT)
    await assertClosesDespiteUpload(t, follower, await tokenFor(follower))
  })

  test('with a shutdownTimeout of five seconds', async (t) => {
    const { proxy } = await start(t, { shutdownTimeoutMs: 5_000 })
    await assertClosesDespiteUpload(t, proxy, await tokenFor(proxy))
  })

  test('beside an event stream, a WebSocket and a queued lease request', async (t) => {
    const { api, proxy, get } = await start(t)
    const token = await tokenFor(proxy)
    const queued = acquire(proxy.port, { scope: '/jobs/17', wait: '10m', holder: 'next-in-line' })
    const path = '/scopes/%2Fjobs%2F17'
    await until(async () =>
      (await request(proxy.adminPort, { path })).body.includes('next-in-line'),
    )
    const stream = await get('/events')
    stream.res.writeHead(200, { 'Content-Type': 'text/event-stream' }).write(':\n\n')
    const upgrade = 'Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n'
    api.server.on('upgrade', (_req, socket) => {
      t.after(() => socket.destroy())
      socket.on('error', () => undefined).write(`HTTP/1.1 101 OK\r\n${upgrade}`)
    })
    const tunnel = await connect(t, proxy.port)
    tunnel.send(`GET /jobs/17 HTTP/1.1\r\nHost: api\r\nFencing-Token: ${token}\r\n${upgrade}`)
    await until(() => tunnel.received.includes(' 101 ') && stream.client.received !== '')
    const stopped = proxy.close()
    assert.equal(await isOpen(proxy), false)
    assert.equal((await queued).status, 503)
    await stopped
  })
})
