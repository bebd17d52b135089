/** An upload takes its upstream connection only when the first bytes of its body are ready. */
import assert from 'node:assert/strict'
import type { Socket } from 'node:net'
import { describe, test, type TestContext } from 'node:test'
import { connectorTo } from '../../../../src/core/proxy/upstream/connect.ts'
import { createForwarder } from '../../../../src/core/proxy/upstream/http1/forward.ts'
import type { Builders } from '../../../../src/server/builders.ts'
import { STREAMING, type Overrides } from '../../../support/config.ts'
import { asInFlood } from '../../../support/flood.ts'
import { gate } from '../../../support/gate.ts'
import { until } from '../../../support/poll.ts'
import { startProxy } from '../../../support/proxy.ts'
import { afterHalfClose, connect, head, type RawClient } from '../../../support/raw-client.ts'
import { write } from '../../../support/request.ts'
import { startUpstream } from '../../../support/upstream.ts'
import { postponeHeadersTimeout } from '../../../support/timeouts.ts'

const CHUNKED = 'Transfer-Encoding: chunked'
const LONG = 'x'.repeat(20_000)

const responded = (client: RawClient, pattern: RegExp) =>
  until(() => pattern.test(client.received), `${pattern}`)

/**
 * After one write, the same client sends only the head of another, whose body streams. A write that settles would
 * block for an hour.
 */
async function begin(t: TestContext, text: string, overrides: Overrides = {}, first = head(41)) {
  const api = await startUpstream(t)
  const proxy = await startProxy(t, api.url, {
    clientTimeoutMs: 60_000,
    upstream: { keepAliveMs: 60_000, maxConnections: 1 },
    fence: { settleMs: 3_600_000 },
    ...STREAMING,
    ...overrides,
  })
  const client = await connect(t, proxy.port)
  client.send(first)
  await responded(client, /done$/)
  client.send(text.replace(/\r\n$/, 'Expect: 100-continue\r\n\r\n'))
  await responded(client, /100 Continue/)
  return { api, proxy, client }
}

const BODIES: Record<string, [headers: string[], sent: string, body: string]> = {
  chunked: [[CHUNKED], '4\r\ndata\r\n0\r\n\r\n', 'data'],
  empty: [[CHUNKED], '0\r\n\r\n', ''],
  long: [[`Content-Length: ${LONG.length}`], LONG, LONG],
  pinned: [[CHUNKED, 'Authorization: NTLM x'], '4\r\ndata\r\n0\r\n\r\n', 'data'],
}

for (const [name, [headers, sent, body]] of Object.entries(BODIES)) {
  test(`a late body (${name}) arrives although the API has closed the idle connection`, async (t) => {
    const { api, client } = await begin(t, head(41, ...headers), {}, head(41, ...headers.slice(1)))
    // The socket closes when the proxy has closed its side too.
    const idle = api.seen[0]?.req.socket.end()
    await until(() => idle?.closed === true)
    client.send(sent)
    await responded(client, /Continue\r\n\r\nHTTP\/1.1 200/)
    assert.deepEqual(
      api.seen.map((seen) => seen.body),
      ['', body],
    )
  })
}

test('a late body keeps its pinned connection', async (t) => {
  const { api, client } = await begin(t, head(41, CHUNKED), {}, head(41, 'Authorization: NTLM x'))
  client.send('0\r\n\r\n')
  await responded(client, /done[^]*done/)
  assert.equal(api.connections, 1)
})

test('a late body that waits for a connection is read ahead, so its disconnect is noticed', async (t) => {
  const { api, proxy, client } = await begin(t, head(41, 'Content-Length: 1000000'))
  const other = await connect(t, proxy.port)
  other.send(`${head(41, CHUNKED)}1\r\na\r\n`)
  await until(() => api.seen.length === 2)
  client.socket.end(Buffer.alloc(500_000))
  await until(async () => (await proxy.metric('fencing_in_flight')) === 1)
  other.send('0\r\n\r\n')
  assert.equal((await write(proxy.port, 41)).status, 200)
  assert.equal(await proxy.metric('fencing_requests_total', { result: 'left' }), 1)
})

describe('a client that ends its side while its connection opens', () => {
  /** The body arrives `lateMs` after its head. The FIN follows after 2 seconds, and only then the connection opens. */
  async function endWhileOpening(t: TestContext, lateMs: number) {
    const opened = gate()
    const state = { isOpening: false, socket: undefined as Socket | undefined }
    const forwarder: Builders['forwarder'] = (settings) => {
      const connectTo = connectorTo(settings)
      const real = createForwarder(settings, (done) => {
        state.isOpening = true
        return connectTo((...outcome) => void opened.promise.then(() => done(...outcome)))
      })
      return {
        close: () => real.close(),
        send(outgoing) {
          state.socket = outgoing.req.socket
          return real.send(outgoing)
        },
      }
    }
    const api = await startUpstream(t)
    const overrides = { clientTimeoutMs: 60_000, upstream: { responseTimeoutMs: 60_000 } }
    const proxy = await startProxy(t, api.url, overrides, { forwarder })
    const client = await connect(t, proxy.port)
    const body = '4\r\ndata\r\n0\r\n\r\n'
    client.send(head(41, CHUNKED) + (lateMs === 0 ? body : ''))
    await until(() => state.socket !== undefined)
    const now = performance.now.bind(performance)
    let skippedMs = lateMs
    t.mock.method(performance, 'now', () => now() + skippedMs)
    if (lateMs > 0) client.send(body)
    await until(() => state.isOpening)
    skippedMs += 2_000
    await afterHalfClose()
    client.socket.end()
    await until(() => state.socket?.readableEnded === true)
    opened.open()
    await until(() => client.ended || client.closed)
    return { api, client }
  }

  test('gets its response if its body was late', async (t) => {
    const { client } = await endWhileOpening(t, 20_000)
    assert.match(client.received, /^HTTP\/1.1 200/)
  })

  test('has disconnected otherwise, and nothing is sent', async (t) => {
    const { api, client } = await endWhileOpening(t, 0)
    assert.deepEqual([client.received, api.seen.length], ['', 0])
  })
})

describe('an upload whose body has not begun', () => {
  test('leaves the connection to other writes', async (t) => {
    const { proxy } = await begin(t, head(41, CHUNKED), { shutdownTimeoutMs: 0 })
    assert.equal((await write(proxy.port, 41)).status, 200)
  })

  test('ends at once at a takeover', async (t) => {
    asInFlood(t)
    const { api, proxy, client } = await begin(t, head(41, CHUNKED))
    assert.equal((await write(proxy.port, 42)).status, 200)
    await responded(client, /HTTP\/1.1 409[^]*superseded/)
    assert.deepEqual([api.seen.length, api.connections], [2, 1])
  })

  test('gets 408 after clientTimeout, and does not settle', async (t) => {
    postponeHeadersTimeout(t)
    const { proxy, client } = await begin(t, head(41, CHUNKED), { clientTimeoutMs: 500 })
    await responded(client, /HTTP\/1.1 408/)
    assert.equal((await write(proxy.port, 42)).status, 200)
  })

  test('ends when its client disconnects', async (t) => {
    const { proxy, client } = await begin(t, head(41, CHUNKED))
    client.socket.destroy()
    await until(async () => (await proxy.metric('fencing_in_flight')) === 0)
    assert.equal((await write(proxy.port, 42)).status, 200)
  })
})
