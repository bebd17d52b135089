import assert from 'node:assert/strict'
import { fork } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import http, { ServerResponse, type IncomingMessage } from 'node:http'
import https from 'node:https'
import type { Socket } from 'node:net'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { connectorTo } from '../../../../src/core/proxy/upstream/connect.ts'
import type { Exchange } from '../../../../src/core/proxy/upstream/exchange.ts'
import { createForwarder } from '../../../../src/core/proxy/upstream/http1/forward.ts'
import { createTunnel } from '../../../../src/core/proxy/upstream/http1/tunnel.ts'
import type { Builders } from '../../../../src/server/builders.ts'
import { selfSigned } from '../../../support/certificate.ts'
import { STREAMING, configFor, SHORT_TIMEOUT, type Overrides } from '../../../support/config.ts'
import { asInFlood } from '../../../support/flood.ts'
import { temporaryFolder } from '../../../support/folder.ts'
import { listenOn } from '../../../support/listen.ts'
import { until } from '../../../support/poll.ts'
import { startProxy } from '../../../support/proxy.ts'
import { connect, head } from '../../../support/raw-client.ts'
import { write } from '../../../support/request.ts'
import { startUpstream, startRawUpstream } from '../../../support/upstream.ts'
import { pause } from '../../../support/pause.ts'
import { through } from './transports.ts'
import { LARGE, SMALL, endings, holding, inFlight, settlesBefore42 } from './exchange-cases.ts'

/**
 * A proxy that shares its store with others must stop its writes when it can no longer say that they
 * are in order. Nothing may complete one of them afterwards.
 */

const UPLOADER = fileURLToPath(new URL('./paused-uploader.js', import.meta.url))

/**
 * What the proxy knows: whether its writes are in order, and which it has sent. `socket` is its last
 * connection to the upstream.
 */
function watched() {
  const state = {
    inOrder: true,
    exchanges: [] as Exchange[],
    socket: undefined as Socket | undefined,
  }
  const forwarder: Builders['forwarder'] = (settings) => {
    const connect = connectorTo(settings)
    const real = createForwarder(settings, (done) =>
      connect((...outcome) => {
        state.socket = outcome[1] ?? undefined
        done(...outcome)
      }),
    )
    return {
      close: () => real.close(),
      send(outgoing) {
        const exchange = real.send({ ...outgoing, mayContinue: () => state.inOrder })
        state.exchanges.push(exchange)
        return exchange
      },
    }
  }
  const start = (t: TestContext, url: string, overrides?: Overrides) =>
    startProxy(t, url, overrides, { forwarder })
  return { state, start }
}

describe('a write that is aborted', () => {
  test('after it was fully sent: 502 unknown at once, and newer owners wait until it has settled', async (t) => {
    const { state, start } = watched()
    const { upstream, proxy, begun } = await holding(t, {}, start)
    const sentAt = performance.now()
    const old = write(proxy.port, 41)
    await until(() => begun.length === 1 && upstream.seen[0]?.complete === true)
    state.exchanges[0]?.abort()
    const response = await old
    assert.equal(response.status, 502)
    assert.equal(response.headers['fencing-result'], 'unknown')
    await until(() => upstream.seen[0]?.broken === true)
    assert.equal(await proxy.metric('fencing_unknown_outcomes_total', { reason: 'unavailable' }), 1)
    const { clock, config } = proxy
    const settledAt = sentAt + config.upstream.responseTimeoutMs + config.fence.settleMs
    clock.skip(settledAt - 1_000 - clock.now())
    assert.equal((await write(proxy.port, 42)).status, 200)
    assert.ok(clock.now() >= settledAt)
  })

  test('before anything was sent: 503 unavailable, never sent, nothing settles', async (t) => {
    const { state, start } = watched()
    const upstream = await startUpstream(t)
    const proxy = await start(t, upstream.url, { fence: { settleMs: 60_000 } })
    const client = await connect(t, proxy.port)
    client.send(head(41, SMALL) + 'only this')
    await until(inFlight(proxy, 1))
    state.exchanges[0]?.abort()
    await until(() => client.received.includes('\r\n\r\n'))
    assert.match(client.received, /^HTTP\/1\.1 503 [^]*Fencing-Result: unavailable/)
    assert.equal((await write(proxy.port, 42)).status, 200)
    assert.equal(upstream.seen.length, 1)
  })

  test('in the middle of its response: the response does not look complete', async (t) => {
    const { state, start } = watched()
    const upstream = await startUpstream(t, ({ res }) => void res.write('first half'))
    const proxy = await start(t, upstream.url)
    const client = await connect(t, proxy.port)
    client.send(head(41, 'Content-Length: 0'))
    await until(() => client.received.includes('first half'))
    state.exchanges[0]?.abort()
    await until(() => client.reset)
  })

  for (const transport of ['TCP', 'TLS'] as const) {
    test(`does not reach the upstream whole if the kernel still holds a part of it (${transport})`, async (t) => {
      const { state, start } = watched()
      const length = 2 * 1024 * 1024
      const { url, sockets } = await startRawUpstream(t, () => undefined)
      const proxy = await (transport === 'TLS' ? through(transport, start) : start)(t, url)
      const old = write(proxy.port, 41, { body: Buffer.alloc(length) })
      await until(() => (state.socket?.bytesWritten ?? 0) > length)
      state.exchanges[0]?.abort()
      assert.equal((await old).headers['fencing-result'], 'unknown')
      const [upstream] = sockets
      let bytes = 0
      upstream?.on('data', (chunk: Buffer) => (bytes += chunk.length))
      await until(() => upstream?.destroyed === true || upstream?.readableEnded === true)
      assert.ok(bytes < length, `${bytes} bytes arrived`)
    })
  }

  test('by an early refusal does not go on after it, though the kernel still holds a part of it', async (t) => {
    const { state, start } = watched()
    const { url, sockets } = await startRawUpstream(t, () => undefined)
    const proxy = await start(t, url)
    const old = write(proxy.port, 41, { body: Buffer.alloc(20 * 1024 * 1024) })
    await until(() => (state.socket?.bytesWritten ?? 0) > 2 * 1024 * 1024)
    const [upstream] = sockets
    upstream?.write('HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n')
    assert.equal((await old).headers['fencing-result'], 'accepted')
    let bytes = 0
    upstream?.on('data', (chunk: Buffer) => (bytes += chunk.length))
    await until(() => upstream?.destroyed === true || upstream?.readableEnded === true)
    assert.ok(bytes < 1024 * 1024, `${bytes} bytes arrived`)
  })
})

describe('a write of a proxy that no longer knows whether it is in order', () => {
  for (const [kind, body] of Object.entries({ short: 'body', long: Buffer.alloc(100_000) })) {
    test(`is not begun, and its connection serves the next one (${kind} body)`, async (t) => {
      const { state, start } = watched()
      const upstream = await startUpstream(t)
      const proxy = await start(t, upstream.url, {
        upstream: { maxConnections: 1 },
        fence: { settleMs: 60_000 },
      })
      assert.equal((await write(proxy.port, 41, { body })).status, 200)
      state.inOrder = false
      const response = await write(proxy.port, 41, { body })
      assert.equal(response.status, 503)
      assert.equal(response.headers['fencing-result'], 'unavailable')
      state.inOrder = true
      assert.equal((await write(proxy.port, 42, { body })).status, 200)
      assert.equal(upstream.seen.length, 2)
    })
  }

  test('ends with the chunk that was sent last: 502 unknown, settles', async (t) => {
    const { state, start } = watched()
    const upstream = await startUpstream(t)
    const proxy = await start(t, upstream.url, { ...STREAMING, ...SHORT_TIMEOUT })
    const client = await connect(t, proxy.port)
    client.send(head(41, LARGE) + 'only this')
    await until(() => upstream.seen[0]?.body === 'only this')
    state.inOrder = false
    const endedAt = performance.now()
    client.send(', not that')
    await until(() => client.received.includes('\r\n\r\n'))
    assert.match(client.received, /^HTTP\/1\.1 502 [^]*Fencing-Result: unknown/)
    await until(() => upstream.seen[0]?.broken === true)
    assert.equal(upstream.seen[0]?.body, 'only this')
    state.inOrder = true
    await settlesBefore42(proxy, endedAt, () => upstream.seen)
  })
})

describe('a body whose chunks are checked', () => {
  for (const [name, run] of Object.entries(endings)) {
    if (/\bbody/.test(name)) test(name, (t) => run(t, watched().start))
  }

  for (const [framing, buffer] of [
    ['length', 'buffered'],
    ['length', 'streamed'],
    ['chunked', 'buffered'],
    ['chunked', 'streamed'],
  ]) {
    test(`arrives as it is, whatever its length (${framing}, ${buffer})`, async (t) => {
      asInFlood(t)
      const { start } = watched()
      const upstream = await startUpstream(t)
      const proxy = await start(t, upstream.url, {
        upstream: { maxConnections: 1, keepAliveMs: 60_000 },
        ...(buffer === 'streamed' && STREAMING),
      })
      for (const length of [0, 1, 2, 16_385, 65_537, 5_000_000]) {
        const body = randomBytes(length)
        const headers =
          framing === 'length' ? { 'Content-Length': length } : { 'Transfer-Encoding': 'chunked' }
        assert.equal((await write(proxy.port, 41, { body, headers })).status, 200)
        const came = upstream.seen.at(-1)?.body
        assert.ok(came === body.toString('latin1'), `${length} bytes`)
      }
      assert.equal(upstream.connections, 1)
    })
  }

  test('and whose end the upstream does not take: 504 after responseTimeout, never 408', async (t) => {
    const { start } = watched()
    const upstream = await startRawUpstream(t, () => undefined)
    const proxy = await start(t, upstream.url, {
      ...STREAMING,
      clientTimeoutMs: 1_000,
      upstream: { responseTimeoutMs: 2_000 },
    })
    // The kernel takes about 4 MiB. One of these bodies is a little longer than that.
    const body = Buffer.alloc(4_500_000)
    const lengths = Array.from({ length: 12 }, (_, i) => body.length - i * 32_768)
    const responses = await Promise.all(
      lengths.map((length) => write(proxy.port, 41, { body: body.subarray(0, length) })),
    )
    assert.deepEqual(new Set(responses.map(({ status }) => status)), new Set([504]))
  })
})

test('a body that was read ahead does not end while its last chunk is still queued', async (t) => {
  /** Writes to the upstream, and what they call when nothing of them is queued any more. */
  const written: string[] = []
  const leaving: (() => void)[] = []
  const forwarder: Builders['forwarder'] = (settings) => {
    const connectTo = connectorTo(settings)
    return createForwarder(settings, (done) =>
      connectTo((error, socket) => {
        if (error !== null) {
          done(error, null)
          return
        }
        const send = socket.write.bind(socket) as (
          chunk: string | Buffer,
          encoding?: string,
        ) => boolean
        const write = (chunk: string | Buffer, ...rest: (string | (() => void) | undefined)[]) => {
          written.push(chunk.toString('latin1'))
          const next = rest.at(-1)
          if (typeof next === 'function') leaving.push(next)
          return send(chunk, 'latin1')
        }
        done(null, Object.assign(socket, { write }))
      }),
    )
  }
  const { proxy, release } = await holding(t, {}, (test, url, overrides) =>
    startProxy(test, url, overrides, { forwarder }),
  )
  const older = write(proxy.port, 41)
  await until(inFlight(proxy, 1))
  const body = 'x'.repeat(20_000)
  const client = await connect(t, proxy.port)
  client.send(
    `${head(42, 'Transfer-Encoding: chunked')}${body.length.toString(16)}\r\n${body}\r\n0\r\n\r\n`,
  )
  await until(() => proxy.events('takeover').length === 1)
  // What has arrived is read before these are served.
  for (let i = 0; i < 10; i++) await proxy.metric('fencing_waiting')
  release()
  await older
  await until(() => leaving.length === 1)
  for (let i = 0; i < 10; i++) await proxy.metric('fencing_waiting')
  assert.deepEqual(written.slice(-2), [body, '\r\n'])
  leaving[0]?.()
  await until(() => client.received.includes('HTTP/1.1 200 '))
  assert.equal(written.at(-1), '0\r\n\r\n')
})

describe('a proxy that was paused for too long', () => {
  for (const [framing, secure] of [
    ['length', false],
    ['chunked', false],
    ['chunked', true],
  ] as const) {
    test(`does not complete an upload when it wakes (${framing}${secure ? ', TLS' : ''})`, async (t) => {
      const folder = await temporaryFolder(t)
      const { file, ...certificate } = await selfSigned(folder, 'IP:127.0.0.1')
      const uploads: IncomingMessage[] = []
      const server = secure ? https.createServer(certificate) : http.createServer()
      // Reads nothing for now.
      server.on('request', (req: IncomingMessage, res: ServerResponse) => {
        uploads.push(req)
        req.on('error', () => undefined).on('end', () => res.end())
      })
      const url = `${secure ? 'https' : 'http'}://127.0.0.1:${await listenOn(server)}`
      t.after(() => {
        server.closeAllConnections()
        server.close()
      })
      const child = fork(UPLOADER, [url, folder, framing], {
        env: { ...process.env, NODE_EXTRA_CA_CERTS: file },
      })
      t.after(() => child.kill('SIGKILL'))
      const failed = once(child, 'exit').then(() => assert.fail('the upload did not get stuck'))
      const [validMs] = (await Promise.race([once(child, 'message'), failed])) as [number]
      await pause(child)
      const upload = uploads.at(-1)
      assert.ok(upload !== undefined)
      upload.resume()
      // A timer may fire up to a millisecond early.
      await sleep(validMs + 1)
      assert.equal(upload.complete, false)
      child.kill('SIGCONT')
      await until(() => upload.closed)
      assert.equal(upload.complete, false)
    })
  }
})

describe('an upgraded connection', () => {
  /** A tunnel for one client, to an upstream that keeps what arrives behind the handshake. */
  async function setUp(t: TestContext, inOrder = true) {
    const upstream = { asked: false, heard: '', closed: false }
    const { url } = await startRawUpstream(t, (socket) => {
      socket.once('data', () => {
        upstream.asked = true
        socket.on('data', (chunk: Buffer) => (upstream.heard += chunk.toString()))
        socket.write(
          'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
        )
      })
      socket.on('close', () => (upstream.closed = true)).on('end', () => socket.end())
    })
    const tunnel = createTunnel({ ...configFor(url, '').upstream, clientTimeoutMs: 5_000 })
    const state = { inOrder, exchange: undefined as Exchange | undefined }
    const server = http.createServer()
    server.on('upgrade', (req: IncomingMessage, socket: Socket, rest: Buffer) => {
      const res = new ServerResponse(req)
      res.assignSocket(socket)
      state.exchange = tunnel.send({
        req,
        res,
        path: '/feed',
        framing: { kind: 'none' },
        upload: undefined,
        headers: ['Host', 'api'],
        responseHeaders: [],
        traffic: 'fenced write',
        upgrade: { socket, head: rest },
        mayContinue: () => state.inOrder,
      })
    })
    const client = await connect(t, await listenOn(server))
    t.after(() => {
      void tunnel.close()
      server.close()
    })
    client.send(head(41, 'Connection: Upgrade', 'Upgrade: websocket').replace('PUT', 'GET'))
    await until(() => state.exchange !== undefined)
    const ended = state.exchange?.ended.then(({ sent, endedBy }) => ({ sent, endedBy }))
    return { upstream, client, state, ended }
  }

  test('reports when the last bytes of its client were sent', async (t) => {
    const { upstream, client, state } = await setUp(t)
    await until(() => client.received.includes('101'))
    const openedAt = performance.now()
    client.send('one')
    await until(() => upstream.heard === 'one')
    const heardAt = performance.now()
    state.exchange?.abort()
    const { sent, lastSentAt = 0 } = (await state.exchange?.ended) ?? {}
    assert.equal(sent, 'messages')
    assert.ok(openedAt < lastSentAt && lastSentAt < heardAt)
  })

  test('that is aborted is closed at both ends', async (t) => {
    const { upstream, client, state, ended } = await setUp(t)
    await until(() => client.received.includes('101'))
    client.send('one')
    await until(() => upstream.heard === 'one')
    state.exchange?.abort()
    assert.deepEqual(await ended, { sent: 'messages', endedBy: 'unavailable' })
    await until(() => client.ended && upstream.closed)
  })

  test('passes nothing on once its proxy no longer knows whether it is in order', async (t) => {
    const { upstream, client, state, ended } = await setUp(t)
    await until(() => client.received.includes('101'))
    client.send('one')
    await until(() => upstream.heard === 'one')
    state.inOrder = false
    client.send('two')
    assert.deepEqual(await ended, { sent: 'messages', endedBy: 'unavailable' })
    await until(() => client.ended && upstream.closed)
    assert.equal(upstream.heard, 'one')
  })

  test('is not asked for by a proxy that does not know whether that is in order', async (t) => {
    const { upstream, ended } = await setUp(t, false)
    assert.deepEqual(await ended, { sent: 'nothing', endedBy: 'unavailable' })
    await until(() => upstream.closed)
    assert.equal(upstream.asked, false)
  })
})
