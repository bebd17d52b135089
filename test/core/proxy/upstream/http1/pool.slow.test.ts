import assert from 'node:assert/strict'
import https from 'node:https'
import net, { type Socket } from 'node:net'
import { test } from 'node:test'
import { selfSigned } from '../../../../support/certificate.ts'
import { asInFlood } from '../../../../support/flood.ts'
import { temporaryFolder } from '../../../../support/folder.ts'
import { gate } from '../../../../support/gate.ts'
import { listenOn } from '../../../../support/listen.ts'
import { until } from '../../../../support/poll.ts'
import { startProxy } from '../../../../support/proxy.ts'
import { afterHalfClose, connect, head } from '../../../../support/raw-client.ts'
import { problem, request, write } from '../../../../support/request.ts'
import { startUpstream, startRawUpstream } from '../../../../support/upstream.ts'
import { postponeTimeouts } from '../../../../support/timeouts.ts'
import { inFlight } from '../exchange-cases.ts'

/** How connections to the upstream are shared, and how long they are kept. */

const stream = 'GET /events HTTP/1.1\r\nHost: api\r\n\r\n'

test('event streams can take every connection for reads, but none for writes', async (t) => {
  const upstreamServer = await startUpstream(t, ({ url, res }) => {
    if (url !== '/events') return void res.end('done')
    const events = setInterval(() => res.write('data: 1\n\n'), 50)
    res.on('close', () => clearInterval(events))
  })
  const upstream = { maxReads: 3, responseTimeoutMs: 1_000 }
  const proxy = await startProxy(t, upstreamServer.url, { upstream })
  const streams = await Promise.all([1, 2, 3].map(() => connect(t, proxy.port)))
  for (const client of streams) client.send(stream)
  await until(() => streams.every(({ received }) => received.includes('\r\n\r\n')))
  assert.equal((await write(proxy.port, 41)).status, 200)
  const refused = await request(proxy.port, { path: '/jobs/17' })
  assert.equal(refused.status, 503)
  assert.match(String(problem(refused)['detail']), /No connection to the upstream was free/)
  streams[0]?.socket.destroy()
  await until(async () => (await request(proxy.port, { path: '/jobs/17' })).status === 200)
})

test('a write for which no connection is free in time: 503 busy, not sent, nothing settles', async (t) => {
  const responded = gate()
  const upstreamServer = await startUpstream(
    t,
    ({ res }) => void responded.promise.then(() => res.end()),
  )
  const upstream = { maxConnections: 1, responseTimeoutMs: 1_000 }
  const proxy = await startProxy(t, upstreamServer.url, { upstream, fence: { settleMs: 3_000 } })
  const uploads = await connect(t, proxy.port)
  // It drips, so that it never times out.
  uploads.send(
    head(1, 'Incremental: ?1', 'Transfer-Encoding: chunked').replace('/17/', '/18/') + '1\r\nx\r\n',
  )
  const drip = setInterval(() => uploads.send('1\r\nx\r\n'), 50)
  t.after(() => clearInterval(drip))
  await until(() => upstreamServer.seen.length === 1)
  const response = await write(proxy.port, 41)
  assert.equal(response.status, 503)
  assert.equal(response.headers['fencing-result'], 'busy')
  assert.match(String(problem(response)['detail']), /No connection to the upstream was free/)
  assert.equal(upstreamServer.seen.length, 1)
  assert.equal(await proxy.metric('fencing_settling_scopes'), 0)
  responded.open()
})

test('clients that disconnect while a connection is opening cost one connection in all, not one each', async (t) => {
  // The connect timeout must not end the first attempt.
  postponeTimeouts(t)
  // The kernel accepts connections, but TLS never begins, so for the proxy they stay half open.
  const sockets: Socket[] = []
  const silent = net.createServer(
    (socket) => void sockets.push(socket.on('error', () => undefined)),
  )
  const port = await listenOn(silent)
  t.after(() => {
    for (const socket of sockets) socket.destroy()
    silent.close()
  })
  const proxy = await startProxy(t, `https://127.0.0.1:${port}`, {
    shutdownTimeoutMs: 100,
  })
  for (let i = 0; i < 20; i++) {
    const client = await connect(t, proxy.port)
    client.send(head(41, 'Content-Length: 0'))
    await until(inFlight(proxy, 1))
    client.socket.resetAndDestroy()
    await until(inFlight(proxy, 0))
  }
  assert.equal(sockets.length, 1)
})

test('a client that disconnects while a closed connection opens again: never sent', async (t) => {
  asInFlood(t)
  process.env['NODE_TLS_REJECT_UNAUTHORIZED'] = '0'
  t.after(() => Reflect.deleteProperty(process.env, 'NODE_TLS_REJECT_UNAUTHORIZED'))
  const seen: unknown[] = []
  const certificate = await selfSigned(await temporaryFolder(t), 'DNS:localhost')
  const secure = https.createServer(certificate, ({ headers }, res) => {
    seen.push(headers['x-request-id'])
    res.end('done')
  })
  // Only the first connection gets its handshake at once.
  const sockets: Socket[] = []
  const upstream = net.createServer((socket) => {
    sockets.push(socket.on('error', () => undefined))
    if (sockets.length === 1) secure.emit('connection', socket)
  })
  const port = await listenOn(upstream)
  t.after(() => {
    for (const socket of sockets) socket.destroy()
    upstream.close()
  })
  // The connect timeout must not end the write.
  postponeTimeouts(t)
  const proxy = await startProxy(t, `https://localhost:${port}`)
  const client = await connect(t, proxy.port)
  client.send(head(41, 'Content-Length: 0', 'X-Request-Id: first'))
  await until(() => client.received.endsWith('done'))
  // The proxy reads both at once: the request, and that the connection has closed.
  client.send(head(41, 'Content-Length: 0', 'X-Request-Id: left'))
  sockets[0]?.destroy()
  await until(() => sockets.length === 2)
  await afterHalfClose()
  client.socket.end()
  await until(inFlight(proxy, 0), 'the client has disconnected')
  secure.emit('connection', sockets[1])
  const last = await write(proxy.port, 41, { headers: { 'X-Request-Id': 'last' } })
  assert.equal(last.status, 200)
  assert.deepEqual(seen, ['first', 'last'])
})

test('a response that comes before anything was sent is not the response', async (t) => {
  asInFlood(t)
  const { url, sockets } = await startRawUpstream(t, (socket) => {
    socket.on('data', () => socket.write('HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n'))
  })
  const proxy = await startProxy(t, url, { upstream: { keepAliveMs: 600_000 } })
  assert.equal((await write(proxy.port, 41)).status, 200)
  sockets[0]?.write('HTTP/1.1 408 Request Timeout\r\nContent-Length: 0\r\n\r\n')
  await until(() => sockets[0]?.readableEnded === true)
  assert.equal((await write(proxy.port, 41)).status, 200)
})

test('a body that follows a 204 is not the response to the next write', async (t) => {
  asInFlood(t)
  const respond = (body: string) =>
    `HTTP/1.1 200 OK\r\nContent-Length: ${body.length}\r\n\r\n${body}`
  const body = respond('to nobody')
  const { url } = await startRawUpstream(t, (socket) => {
    let late = ''
    socket.on('data', (request) => {
      if (request.includes('/jobs/1/')) {
        socket.write(`HTTP/1.1 204 No Content\r\nContent-Length: ${body.length}\r\n\r\n`)
        late = body
      } else socket.write(late + respond('to the second'))
    })
  })
  const proxy = await startProxy(t, url)
  assert.equal((await write(proxy.port, 41, { path: '/jobs/1/state', body: '' })).status, 204)
  const second = await write(proxy.port, 41, { path: '/jobs/2/state', body: '' })
  assert.equal(second.body, 'to the second')
})

for (const [hint, header] of [
  ['says nothing', ''],
  ['would keep it for longer', 'Keep-Alive: timeout=3600\r\n'],
]) {
  test(`a connection that was idle for keepAlive is closed, if the upstream ${hint}`, async (t) => {
    asInFlood(t)
    const response = `HTTP/1.1 200 OK\r\n${header}Content-Length: 4\r\n\r\ndone`
    const { url, sockets } = await startRawUpstream(t, (socket) =>
      socket.on('data', () => socket.write(response)),
    )
    const proxy = await startProxy(t, url, {
      upstream: { keepAliveMs: 1_000, maxConnectionAgeMs: 3_600_000 },
    })
    await write(proxy.port, 41, { body: '' })
    await write(proxy.port, 41, { body: '' })
    assert.equal(sockets.length, 1)
    await until(() => sockets[0]?.readableEnded === true, 'it is closed')
    assert.equal((await write(proxy.port, 41, { body: '' })).status, 200)
    assert.equal(sockets.length, 2)
  })
}
