import assert from 'node:assert/strict'
import http from 'node:http'
import { test } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { createForwarder } from '../../../src/core/proxy/upstream/http1/forward.ts'
import type { Builders } from '../../../src/server/builders.ts'
import { StoreError } from '../../../src/core/store/store.ts'
import {
  LARGE,
  SETTLE_MS,
  SMALL,
  holding,
  inFlight,
  settlesBefore42,
  waiting,
} from './upstream/exchange-cases.ts'
import { replicasOf } from '../../support/replicas.ts'
import { beforeCommits } from '../../support/store.ts'
import { STREAMING, ROUTE, SHORT_TIMEOUT } from '../../support/config.ts'
import { gate } from '../../support/gate.ts'
import { until } from '../../support/poll.ts'
import { asInFlood } from '../../support/flood.ts'
import { startProxy } from '../../support/proxy.ts'
import { afterHalfClose, connect, head } from '../../support/raw-client.ts'
import { request, write } from '../../support/request.ts'
import { startUpstream, startRawUpstream } from '../../support/upstream.ts'
import { postponeHeadersTimeout, postponeTimeouts } from '../../support/timeouts.ts'

/**
 * Every way in which a write can end. The next owner's write must begin at the upstream only after
 * that. The upstream is real, and notes when each write began to arrive. `endings.test.ts` has the
 * cases that every transport shares.
 */

test('a newer write begins only after the older one got its response', async (t) => {
  const { proxy, begun, release } = await holding(t)
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  const newer = write(proxy.port, 42)
  await until(waiting(proxy, 1))
  assert.deepEqual(
    begun.map(({ token }) => token),
    ['41'],
  )
  release()
  assert.equal((await old).body, 'done at last')
  assert.equal((await newer).status, 200)
  assert.deepEqual(
    begun.map(({ token }) => token),
    ['41', '42'],
  )
  assert.equal((await write(proxy.port, 41)).status, 409)
})

test('takeoverTimeout: 0s does not limit commits: first writes and takeovers of free scopes pass', async (t) => {
  // A commit then has only a second.
  postponeTimeouts(t)
  const upstream = await startUpstream(t)
  const slowly = beforeCommits(() => delay(20))
  const overrides = { fence: { takeoverTimeoutMs: 0 } }
  const proxy = await startProxy(t, upstream.url, overrides, slowly)
  for (const token of [41, 42]) {
    const responses = await Promise.all(
      Array.from({ length: 100 }, (_, i) => write(proxy.port, token, { path: `/jobs/${i}/x` })),
    )
    assert.deepEqual(new Set(responses.map(({ status }) => status)), new Set([200]))
  }
})

test('after an unexpected error the outcome of a write is unknown: it settles, and then a newer one passes', async (t) => {
  const upstream = await startUpstream(t)
  const forwarder: Builders['forwarder'] = (settings) => {
    const real = createForwarder(settings)
    let failed = false
    return {
      close: () => real.close(),
      send(outgoing) {
        if (failed) return real.send(outgoing)
        failed = true
        throw new Error('nobody foresaw this')
      },
    }
  }
  const proxy = await startProxy(t, upstream.url, SHORT_TIMEOUT, { forwarder })
  const sentAt = performance.now()
  await assert.rejects(write(proxy.port, 41))
  await until(() => proxy.events('request_failed').length === 1)
  assert.equal(await proxy.metric('fencing_in_flight'), 0)
  assert.equal((await write(proxy.port, 42)).status, 200)
  assert.ok(performance.now() - sentAt >= proxy.config.fence.settleMs, 'it waited')
})

test('writes of the same token run together, other scopes do not wait, reads pass', async (t) => {
  const { proxy, begun, release } = await holding(t)
  const first = write(proxy.port, 41)
  const second = write(proxy.port, 41)
  await until(() => begun.length === 2)
  const newer = write(proxy.port, 42)
  await until(waiting(proxy, 1))
  assert.equal((await write(proxy.port, 42, { path: '/jobs/18' })).status, 200)
  const read = await request(proxy.port, { path: '/jobs/17/state' })
  assert.equal(read.status, 200)
  assert.equal(read.headers['fencing-result'], undefined)
  release()
  await Promise.all([first, second, newer])
})

test('after a client disconnects in mid-body the outcome is unknown: newer owners wait until it has settled', async (t) => {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { ...STREAMING, ...SHORT_TIMEOUT })
  const client = await connect(t, proxy.port)
  client.send(head(41, LARGE) + 'only this')
  await until(() => upstream.seen[0]?.body === 'only this')
  const endedAt = performance.now()
  client.socket.destroy()
  await until(inFlight(proxy, 0))
  await until(() => upstream.seen[0]?.broken === true)
  assert.equal(upstream.seen[0]?.complete, false)
  await settlesBefore42(proxy, endedAt, () => upstream.seen)
  assert.equal(await proxy.metric('fencing_unknown_outcomes_total', { reason: 'left' }), 1)
})

test('a client that disconnects before its small body is complete: never sent, the next owner does not wait', async (t) => {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { fence: { settleMs: 60_000 } })
  const client = await connect(t, proxy.port)
  client.send(head(41, SMALL) + 'only this')
  await until(inFlight(proxy, 1))
  client.socket.destroy()
  await until(inFlight(proxy, 0))
  assert.equal((await write(proxy.port, 42)).status, 200)
  assert.deepEqual(
    upstream.seen.map(({ headers }) => headers['fencing-token']),
    ['42'],
  )
  assert.equal(await proxy.metric('fencing_unknown_outcomes_total'), 0)
  assert.equal(await proxy.metric('fencing_settling_scopes'), 0)
})

test('a newer owner overtakes a write whose small body is not whole: 409 superseded, nothing settles', async (t) => {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { fence: { settleMs: 60_000 } })
  const client = await connect(t, proxy.port)
  client.send(head(41, SMALL) + 'only this')
  await until(inFlight(proxy, 1))
  assert.equal((await write(proxy.port, 42)).status, 200)
  await until(() => client.received.includes('\r\n\r\n'))
  assert.match(client.received, /^HTTP\/1\.1 409 [^]*Fencing-Result: superseded/)
  // The rest of the body is read and dropped. After it comes the next request.
  client.send('x'.repeat(91) + head(42, 'Content-Length: 0'))
  await until(() => client.received.includes('HTTP/1.1 200'))
  assert.deepEqual(
    upstream.seen.map(({ headers }) => headers['fencing-token']),
    ['42', '42'],
  )
  assert.equal(await proxy.metric('fencing_unknown_outcomes_total'), 0)
})

test('a client that stops sending before its small body is complete: 408 after clientTimeout, nothing settles', async (t) => {
  const upstream = await startUpstream(t)
  const overrides = { clientTimeoutMs: 2_000, fence: { settleMs: 60_000 } }
  const proxy = await startProxy(t, upstream.url, overrides)
  const client = await connect(t, proxy.port)
  const started = performance.now()
  client.send(head(41, SMALL) + 'only')
  await delay(250)
  // clientTimeout applies between two reads, not to the whole body.
  client.send(' this')
  await until(() => client.received.includes('\r\n\r\n'))
  assert.ok(performance.now() - started >= 2_200)
  assert.match(
    client.received,
    /^HTTP\/1\.1 408 [^]*Fencing-Result: incomplete\r[^]*Nothing was forwarded/,
  )
  assert.equal((await write(proxy.port, 42)).status, 200)
  assert.equal(upstream.seen.length, 1)
  assert.equal(await proxy.metric('fencing_unknown_outcomes_total'), 0)
})

test('a small body that arrives in chunks reaches the upstream once, in one piece with its head', async (t) => {
  const received: string[] = []
  const { url } = await startRawUpstream(t, (socket) =>
    socket.on('data', (bytes: Buffer) => {
      received.push(bytes.toString())
      socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok')
    }),
  )
  const proxy = await startProxy(t, url)
  const client = await connect(t, proxy.port)
  client.send(head(41, 'Content-Length: 9') + 'one')
  await until(inFlight(proxy, 1))
  client.send('two')
  client.send('six' + head(41, 'Content-Length: 3') + 'ten')
  await until(() => client.received.match(/HTTP\/1\.1 200/g)?.length === 2)
  assert.equal(received.length, 2)
  assert.match(received[0] ?? '', /\r\ncontent-length: 9\r\n(?:[^]*\n)?\r\nonetwosix$/i)
  assert.match(received[1] ?? '', /\r\ncontent-length: 3\r\n(?:[^]*\n)?\r\nten$/i)
})

test('a small body that is aborted on a route with repeat: once: nothing was sent, so the token can be used again', async (t) => {
  const upstream = await startUpstream(t)
  const routes = [{ ...ROUTE, repeat: 'once' as const }]
  const proxy = await startProxy(t, upstream.url, { routes })
  const client = await connect(t, proxy.port)
  client.send(head(41, SMALL) + 'only this')
  await until(inFlight(proxy, 1))
  client.socket.destroy()
  await until(inFlight(proxy, 0))
  assert.equal((await write(proxy.port, 41)).headers['fencing-result'], 'accepted')
})

for (const side of ['client', 'upstream']) {
  test(`with repeat: once, a token stays spent if the ${side} disconnects after 2 of 9 MB`, async (t) => {
    const upstream = await startUpstream(t)
    const routes = [{ ...ROUTE, repeat: 'once' as const, buffer: 0 }]
    const proxy = await startProxy(t, upstream.url, { routes })
    const client = await connect(t, proxy.port)
    client.send(head(41, 'Content-Length: 9000000') + 'x'.repeat(2_000_000))
    await until(() => upstream.seen[0]?.body.length === 2_000_000)
    if (side === 'client') client.socket.destroy()
    else upstream.server.closeAllConnections()
    await until(inFlight(proxy, 0))
    assert.equal((await write(proxy.port, 41)).headers['fencing-result'], 'repeated')
    assert.equal(upstream.seen.length, 1)
  })
}

test('a stop waits for small bodies that are not whole: they arrive or time out, and the stop is clean', async (t) => {
  postponeHeadersTimeout(t)
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { clientTimeoutMs: 400 })
  const [whole, stalled] = [await connect(t, proxy.port), await connect(t, proxy.port)]
  whole.send(head(41, SMALL) + 'only this')
  stalled.send(head(41, SMALL) + 'only this')
  await until(inFlight(proxy, 2))
  const stopped = proxy.close()
  whole.send('x'.repeat(91))
  await until(() => whole.received.includes('HTTP/1.1 200'))
  assert.deepEqual(await stopped, { clean: true })
  assert.match(stalled.received, /^HTTP\/1\.1 408 /)
  assert.equal(upstream.seen.length, 1)
})

test('a client that disconnects in the middle of a chunked body, however small: unknown, settles', async (t) => {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { ...STREAMING, ...SHORT_TIMEOUT })
  const client = await connect(t, proxy.port)
  client.send(head(41, 'Transfer-Encoding: chunked') + '9\r\nonly this\r\n')
  await until(() => upstream.seen[0]?.body === 'only this')
  const endedAt = performance.now()
  client.socket.destroy()
  await until(inFlight(proxy, 0))
  await settlesBefore42(proxy, endedAt, () => upstream.seen)
})

test('a client that disconnects while its write waits at the barrier: never sent', async (t) => {
  const { proxy, begun, release } = await holding(t)
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  const client = await connect(t, proxy.port)
  client.send(head(42, 'Content-Length: 4') + 'body')
  await until(waiting(proxy, 1))
  await afterHalfClose()
  client.socket.destroy()
  await until(waiting(proxy, 0))
  release()
  await old
  assert.equal((await write(proxy.port, 42, { path: '/jobs/17/later' })).status, 200)
  assert.deepEqual(
    begun.map(({ token }) => token),
    ['41', '42'],
  )
})

for (const [name, framing, wrap] of [
  ['of a known length', 'Content-Length: 500000', (body: string) => body],
  ['in chunks', 'Transfer-Encoding: chunked', (body: string) => `7a120\r\n${body}\r\n0\r\n\r\n`],
] as const) {
  test(`a client that disconnects while its write with a large body ${name} waits at the barrier: never sent`, async (t) => {
    const { proxy, begun, release } = await holding(t)
    const old = write(proxy.port, 41)
    await until(() => begun.length === 1)
    // First buffered, then streamed.
    for (const streams of [[], ['Incremental: ?1']]) {
      const [leaves, closes] = await Promise.all([connect(t, proxy.port), connect(t, proxy.port)])
      for (const client of [leaves, closes])
        client.send(head(42, framing, ...streams) + wrap('x'.repeat(500_000)))
      await until(waiting(proxy, 2))
      await until(() => [leaves, closes].every(({ socket }) => socket.writableLength === 0))
      await afterHalfClose()
      leaves.socket.end()
      closes.socket.resetAndDestroy()
      await until(waiting(proxy, 0))
    }
    release()
    await old
    const body = Buffer.alloc(500_000, 'y')
    assert.equal((await write(proxy.port, 42, { body })).status, 200)
    assert.deepEqual(
      begun.map(({ token }) => token),
      ['41', '42'],
    )
  })
}

test('bodies that were read ahead for clients that left are forgotten: later departures are noticed, too', async (t) => {
  const { proxy, begun, release } = await holding(t, {
    ...STREAMING,
    // No timeout may end a wait.
    clientTimeoutMs: 3_600_000,
    upstream: { responseTimeoutMs: 3_600_000 },
    fence: { takeoverTimeoutMs: 3_600_000 },
  })
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  // Together more than the proxy reads ahead.
  for (let i = 0; i < 34; i++) {
    const client = await connect(t, proxy.port)
    client.send(head(42, 'Content-Length: 1000000') + 'x'.repeat(1_000_000))
    await until(waiting(proxy, 1))
    await until(() => client.socket.writableLength === 0)
    await afterHalfClose()
    client.socket.end()
    await until(waiting(proxy, 0), `client ${i} has disconnected`)
  }
  release()
  await old
  assert.equal(begun.length, 1)
})

test('a client that ends its side while its write waits, and never closes: the proxy closes the connection', async (t) => {
  const { proxy, begun, release } = await holding(t)
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  const client = await connect(t, proxy.port)
  client.send(head(42, 'Content-Length: 4') + 'body')
  await until(waiting(proxy, 1))
  await afterHalfClose()
  client.socket.end()
  await until(() => client.ended || client.closed)
  release()
  await old
  assert.equal(begun.length, 1)
})

test('a large body that was read while its write waited arrives whole, as it was framed', async (t) => {
  const { proxy, upstream, begun, release } = await holding(t)
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  const body = Buffer.alloc(3 * 1024 * 1024, 'abc')
  const newer = write(proxy.port, 42, { body })
  await until(waiting(proxy, 1))
  release()
  await old
  assert.equal((await newer).status, 200)
  assert.equal(upstream.seen[1]?.body, body.toString())
  assert.equal(upstream.seen[1]?.headers['content-length'], String(body.length))
})

test('a client that half-closes after its request still gets its response', async (t) => {
  const { proxy, begun, release } = await holding(t)
  const client = await connect(t, proxy.port)
  client.send(head(41, 'Content-Length: 4') + 'body')
  client.socket.end()
  await until(() => begun.length === 1)
  release()
  await until(() => client.ended)
  assert.match(client.received, /^HTTP\/1\.1 200 [^]*done at last/)
})

test('an upstream that refuses the connection: 502 unreachable, nothing unknown, no settling', async (t) => {
  const { url } = await startRawUpstream(t, () => undefined)
  const dead = await startUpstream(t)
  const proxy = await startProxy(t, url.replace(/\d+$/, '1'), { fence: { settleMs: 60_000 } })
  const response = await write(proxy.port, 41)
  assert.equal(response.status, 502)
  assert.equal(response.headers['fencing-result'], 'unreachable')
  assert.equal((await write(proxy.port, 42)).headers['fencing-result'], 'unreachable')
  assert.equal(await proxy.metric('fencing_settling_scopes'), 0)
  assert.equal(dead.seen.length, 0)
})

test('an upstream that resets before it responds: 502 unknown, one attempt, settles', async (t) => {
  let endedAt = 0
  const upstream = await startUpstream(t, ({ headers, url, req, res }) => {
    if (headers['fencing-token'] !== '41' || !url.endsWith('state')) return void res.end('done')
    endedAt = performance.now()
    req.socket.resetAndDestroy()
  })
  const proxy = await startProxy(t, upstream.url, SHORT_TIMEOUT)
  const response = await write(proxy.port, 41)
  assert.equal(response.status, 502)
  assert.equal(response.headers['fencing-result'], 'unknown')
  assert.equal(upstream.seen.length, 1)
  await settlesBefore42(proxy, endedAt, () => upstream.seen)
})

test('an upstream that resets a kept-alive connection: also exactly one attempt', async (t) => {
  asInFlood(t)
  const upstream = await startUpstream(t, ({ url, req, res }) => {
    if (url.endsWith('reset')) req.socket.resetAndDestroy()
    else res.end('done')
  })
  const proxy = await startProxy(t, upstream.url, { upstream: { maxConnections: 1 } })
  assert.equal((await write(proxy.port, 41)).status, 200)
  const response = await write(proxy.port, 41, { path: '/jobs/17/reset' })
  assert.equal(upstream.connections, 1, 'the connection was reused')
  assert.equal(response.headers['fencing-result'], 'unknown')
  assert.equal((await write(proxy.port, 41, { path: '/jobs/17/after' })).status, 200)
  assert.deepEqual(
    upstream.seen.map(({ url }) => url),
    ['/jobs/17/state', '/jobs/17/reset', '/jobs/17/after'],
  )
})

test('an upstream that closes a kept-alive connection just as a request arrives: one attempt', async (t) => {
  asInFlood(t)
  let requests = 0
  const { url } = await startRawUpstream(t, (socket) =>
    socket.on('data', () => {
      requests++
      if (requests === 1) socket.write('HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok')
      else socket.end()
    }),
  )
  const proxy = await startProxy(t, url)
  assert.equal((await write(proxy.port, 41)).status, 200)
  const response = await write(proxy.port, 41)
  assert.equal(response.headers['fencing-result'], 'unknown')
  assert.equal(requests, 2)
})

test('a 103 before the 200: the 200 arrives intact', async (t) => {
  const { url } = await startRawUpstream(t, (socket) =>
    socket.once('data', () =>
      socket.write(
        'HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok',
      ),
    ),
  )
  const proxy = await startProxy(t, url)
  const response = await write(proxy.port, 41)
  assert.equal(response.status, 200)
  assert.equal(response.body, 'ok')
})

test('a silent upstream: 504 unknown at responseTimeout, settles after ten times that', async (t) => {
  const { upstream, proxy } = await holding(t, { upstream: { responseTimeoutMs: 200 } })
  const endedAt = performance.now() + 10 * 200
  const response = await write(proxy.port, 41)
  assert.equal(response.status, 504)
  assert.equal(response.headers['fencing-result'], 'unknown')
  const newer = await write(proxy.port, 42)
  assert.equal(newer.status, 200)
  assert.ok(performance.now() - endedAt >= SETTLE_MS)
  assert.equal(upstream.seen.length, 2)
})

for (const [name, length] of Object.entries({ small: SMALL, large: LARGE })) {
  test(`a silent upstream: 504 at responseTimeout, however long a ${name} body was waited for`, async (t) => {
    const upstream = await startUpstream(t, () => undefined)
    const responseTimeoutMs = 200
    const proxy = await startProxy(t, upstream.url, {
      clientTimeoutMs: 60_000,
      upstream: { responseTimeoutMs },
    })
    const client = await connect(t, proxy.port)
    client.send(head(41, length))
    await until(inFlight(proxy, 1))
    await delay(2 * responseTimeoutMs)
    assert.equal(client.received, '', 'the client has clientTimeout')
    client.send('x'.repeat(Number(/\d+/.exec(length))))
    await until(() => client.received.includes('\r\n\r\n'))
    assert.match(client.received, /^HTTP\/1\.1 504 [^]*Fencing-Result: unknown/)
    assert.equal(upstream.seen[0]?.complete, true)
  })
}

test('a newer owner aborts an upload that is not fully sent: 409 superseded, then settles', async (t) => {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { ...STREAMING, ...SHORT_TIMEOUT })
  const client = await connect(t, proxy.port)
  const sentAt = performance.now()
  client.send(head(41, LARGE) + 'only this')
  await until(() => upstream.seen[0]?.body === 'only this')
  const newer = write(proxy.port, 42)
  await until(() => client.received.includes('\r\n\r\n'))
  assert.match(client.received, /^HTTP\/1\.1 409 [^]*Fencing-Result: superseded/)
  await until(() => upstream.seen[0]?.broken === true)
  assert.equal((await newer).status, 200)
  assert.ok(
    performance.now() - sentAt >= SHORT_TIMEOUT.upstream.responseTimeoutMs + SETTLE_MS,
    'what the upstream had of it could still land',
  )
  assert.equal(proxy.events('superseded').length, 1)
})

test('a barrier that takes too long: 503 busy with Retry-After; the mark stays', async (t) => {
  const { proxy, begun, release } = await holding(t, { fence: { takeoverTimeoutMs: 150 } })
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  const response = await write(proxy.port, 42)
  assert.equal(response.status, 503)
  assert.equal(response.headers['fencing-result'], 'busy')
  assert.equal(response.headers['retry-after'], '1')
  assert.equal((await write(proxy.port, 41)).headers['fencing-result'], 'stale')
  release()
  await old
  assert.equal((await write(proxy.port, 42)).status, 200)
  assert.equal(proxy.events('barrier_timeout').length, 1)
})

test('at most maxWaiting wait per scope, the next is busy', async (t) => {
  const { proxy, begun, release } = await holding(t, { fence: { maxWaiting: 2 } })
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  const first = write(proxy.port, 42)
  // Once it is recorded, it waits at the barrier.
  await until(async () => (await proxy.metric('fencing_takeovers_total')) === 1)
  const second = write(proxy.port, 42)
  await until(waiting(proxy, 2))
  assert.equal((await write(proxy.port, 42)).headers['fencing-result'], 'busy')
  release()
  await old
  assert.deepEqual([(await first).status, (await second).status], [200, 200])
})

test('if too many wait for the disk, the next is unavailable: its token is not recorded', async (t) => {
  const { promise: responding, open } = gate()
  const slow = beforeCommits(({ raises }) => (raises.length > 0 ? responding : undefined))
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { fence: { maxWaiting: 1 } }, slow)
  const first = write(proxy.port, 41)
  await until(waiting(proxy, 1))
  assert.equal((await write(proxy.port, 42)).headers['fencing-result'], 'unavailable')
  open()
  assert.equal((await first).status, 200)
  assert.equal((await write(proxy.port, 41)).headers['fencing-result'], 'accepted')
})

test('after a raise whose responses were lost, the old token is stale: the raise may have applied', async (t) => {
  const { store, join } = replicasOf(t, (await startUpstream(t)).url)
  const here = await join({}, async (commit) => {
    if (!commit.raises.some(({ to }) => to === 42n)) return
    await store.commit(commit)
    throw new StoreError('the response was lost')
  })
  const elsewhere = await join()
  assert.equal((await write(here.port, 41)).status, 200)
  assert.equal((await write(here.port, 42)).headers['fencing-result'], 'unavailable')
  assert.equal((await write(elsewhere.port, 42)).status, 200)
  assert.equal((await write(here.port, 41)).headers['fencing-result'], 'stale')
})

test('a write that waits and is overtaken: 409 stale, never sent', async (t) => {
  const { proxy, begun, release } = await holding(t)
  const old = write(proxy.port, 41)
  await until(() => begun.length === 1)
  const overtaken = write(proxy.port, 42)
  await until(waiting(proxy, 1))
  const newest = write(proxy.port, 43)
  const response = await overtaken
  assert.equal(response.status, 409)
  assert.equal(response.headers['fencing-result'], 'stale')
  const [{ token, highest } = {}] = proxy.events('stale_write')
  assert.deepEqual([token, highest], ['42', '43'])
  assert.equal(await proxy.metric('fencing_stale_writes_total'), 1)
  release()
  await Promise.all([old, newest])
  assert.deepEqual(
    begun.map(({ token }) => token),
    ['41', '43'],
  )
})

test('an upstream that is killed during many writes: each is counted once, in flight returns to 0', async (t) => {
  const upstream = await startUpstream(t, () => undefined)
  const proxy = await startProxy(t, upstream.url)
  const many = Array.from({ length: 40 }, (_, i) => write(proxy.port, 41, { path: `/jobs/${i}` }))
  await until(() => upstream.seen.length === 40)
  for (const { req } of upstream.seen) req.socket.destroy()
  const responses = await Promise.all(many)
  assert.ok(responses.every(({ headers }) => headers['fencing-result'] === 'unknown'))
  assert.equal(await proxy.metric('fencing_in_flight'), 0)
  assert.equal(await proxy.metric('fencing_unknown_outcomes_total'), 40)
  assert.equal(await proxy.metric('fencing_requests_total', { result: 'unknown' }), 40)
})

test('a route that takes each token once: the second is repeated, unless nothing of the first was sent', async (t) => {
  const upstream = await startUpstream(t)
  const routes = [{ ...ROUTE, repeat: 'once' as const }]
  const proxy = await startProxy(t, upstream.url, { routes })
  const both = await Promise.all([write(proxy.port, 41), write(proxy.port, 41)])
  assert.deepEqual(both.map(({ headers }) => headers['fencing-result']).sort(), [
    'accepted',
    'repeated',
  ])
  assert.equal(upstream.seen.length, 1)

  const dead = await startProxy(t, 'http://127.0.0.1:1', { routes })
  assert.equal((await write(dead.port, 41)).headers['fencing-result'], 'unreachable')
  assert.equal((await write(dead.port, 41)).headers['fencing-result'], 'unreachable')
})

for (const second of [
  'CONNECT api:80 HTTP/1.1\r\nHost: api:80\r\n\r\n',
  'GET /jobs/17/x HTTP/1.1\r\nHost: api\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
]) {
  test(`a ${second.slice(0, 7)} pipelined behind a pending request does not take its response, and ends the connection`, async (t) => {
    const { proxy, begun, release } = await holding(t)
    const client = await connect(t, proxy.port)
    client.send(head(41, 'Content-Length: 0') + second)
    await until(() => begun.length === 1)
    release()
    await until(() => client.closed || client.ended)
    assert.match(client.received, /^HTTP\/1\.1 200 /)
    assert.equal((await write(proxy.port, 42)).status, 200)
  })
}

test('a connection may pipeline a hundred requests, not a hundred thousand', async (t) => {
  const { proxy, release } = await holding(t)
  const read = 'GET / HTTP/1.1\r\nHost: a\r\n\r\n'
  const modest = await connect(t, proxy.port)
  modest.send(head(41, 'Content-Length: 0') + read.repeat(100))
  const greedy = await connect(t, proxy.port)
  greedy.send(head(41, 'Content-Length: 0') + read.repeat(2_000))
  await until(() => greedy.closed || greedy.ended)
  release()
  await until(() => (modest.received.match(/HTTP\/1\.1 200/g) ?? []).length === 101)
  assert.equal((await proxy.close()).clean, true)
})

test('pipelined writes are handled one after the other and served in order', async (t) => {
  const { proxy, begun, release } = await holding(t)
  const client = await connect(t, proxy.port)
  client.send(head(41, 'Content-Length: 2') + 'ab' + head(42, 'Content-Length: 2') + 'cd')
  await until(() => begun.length === 1)
  const probe = await request(proxy.port, { path: '/read' })
  assert.equal(probe.status, 200)
  release()
  await until(() => client.received.match(/HTTP\/1\.1 200/g)?.length === 2)
  assert.deepEqual(
    begun.map(({ token }) => token).filter((token) => token !== 'undefined'),
    ['41', '42'],
  )
})

test('a kept-alive client connection can still be used after refused requests with a body', async (t) => {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url)
  const agent = new http.Agent({ keepAlive: true, maxSockets: 1 })
  t.after(() => agent.destroy())
  await write(proxy.port, 42, { agent })
  for (let i = 0; i < 20; i++) {
    assert.equal((await write(proxy.port, 41, { agent, body: 'x'.repeat(1000) })).status, 409)
  }
  assert.equal((await write(proxy.port, 42, { agent })).status, 200)
  assert.equal(upstream.seen.length, 2)
})
