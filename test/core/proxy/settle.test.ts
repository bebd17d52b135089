import assert from 'node:assert/strict'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import type { ScopeView } from '../../../src/explain/views.ts'
import { STREAMING, ROUTE, type Overrides } from '../../support/config.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { until } from '../../support/poll.ts'
import { startProxy, type TestProxy } from '../../support/proxy.ts'
import { connect, head } from '../../support/raw-client.ts'
import { request, write } from '../../support/request.ts'
import { startRawUpstream, startUpstream } from '../../support/upstream.ts'
import { acquire, isProblem, leased, release } from '../../support/lease/asks.ts'

const HOUR_MS = 3_600_000

/** Newer owners give up quickly, so a 503 shows that they had to wait. */
const LONG = { settleMs: HOUR_MS, takeoverTimeoutMs: 50 }

/** The upstream responds with the status at the end of the path, or with 200. */
async function start(t: TestContext, overrides: Overrides, folder?: string) {
  const upstream = await startUpstream(t, ({ url, res }) => {
    if (url.endsWith('/reset')) res.destroy()
    else if (!url.endsWith('/held'))
      res.writeHead(Number(/\d{3}$/.exec(url)?.[0] ?? 200)).end('text')
  })
  return { ...(await startProxy(t, upstream.url, overrides, {}, folder)), upstream }
}

async function resultOf({ port }: TestProxy, token: number, path = '/jobs/17/state') {
  return (await write(port, token, { path })).headers['fencing-result']
}

async function settlingMinutes({ adminPort }: TestProxy, scope: string): Promise<number> {
  const { body } = await request(adminPort, { path: `/scopes/${encodeURIComponent(scope)}` })
  const { settlingUntil } = JSON.parse(body) as ScopeView
  return settlingUntil === null ? 0 : Math.round((Date.parse(settlingUntil) - Date.now()) / 60_000)
}

describe('settleAfter', () => {
  for (const status of [202, 408, 500, 502, 503, 504, 520]) {
    test(`a ${status} reaches the client, the owner goes on, and a newer owner waits`, async (t) => {
      // A stop would wait until a quick 500 has settled.
      const proxy = await start(t, { fence: LONG, shutdownTimeoutMs: 0 })
      const response = await write(proxy.port, 41, { path: `/jobs/17/${status}` })
      assert.deepEqual(
        [response.status, response.body, response.headers['fencing-result']],
        [status, 'text', 'accepted'],
      )
      assert.equal(await resultOf(proxy, 41), 'accepted')
      assert.equal(await resultOf(proxy, 42), 'busy')
      assert.equal(proxy.upstream.seen.length, 2)
    })
  }

  test('a lease is not granted while the last holder’s 202 settles', async (t) => {
    const { port } = await start(t, { fence: LONG, leases: {} })
    const { lease, token } = await leased(port, { scope: '/jobs/17' })
    await write(port, token, { path: '/jobs/17/202' })
    await release(port, lease)
    isProblem(await acquire(port, { scope: '/jobs/17' }), 503, 'lease-busy')
  })

  test('fence and a route add statuses, and a route overrides the time', async (t) => {
    const routes = [
      { ...ROUTE, path: '/final/{job}/**', settle: 0 },
      { ...ROUTE, path: '/queue/{job}/**', settleAfter: [200], settle: 2 * HOUR_MS },
      ROUTE,
    ]
    const proxy = await start(t, { fence: { ...LONG, settleAfter: [201] }, routes })
    const minutes = []
    for (const path of [
      '/final/1/202',
      '/queue/2/200',
      '/queue/3/202',
      '/queue/6/201',
      '/jobs/7/201',
      '/jobs/8/200',
      '/jobs/4/404',
      '/jobs/5/202',
      '/jobs/2/202',
    ]) {
      await resultOf(proxy, 41, path)
      minutes.push(await settlingMinutes(proxy, `/jobs/${path.split('/')[2] ?? ''}`))
    }
    assert.deepEqual(minutes, [0, 120, 120, 120, 60, 0, 0, 60, 120])
  })

  test('a reload changes the settle time of a write that is in progress', async (t) => {
    const proxy = await start(t, {})
    const held = resultOf(proxy, 41, '/jobs/17/held')
    await until(() => proxy.upstream.seen.length === 1)
    await proxy.running.reload({ ...proxy.config, routes: [{ ...ROUTE, settle: HOUR_MS }] })
    proxy.upstream.seen[0]?.res.writeHead(504).end()
    await held
    // With responseTimeout.
    assert.equal(await settlingMinutes(proxy, '/jobs/17'), 61)
  })
})

describe('noSettleAfter', () => {
  const FINAL = { ...LONG, noSettleAfter: [202, 503] }

  test('a newer owner does not wait after a listed status, but after any other failure', async (t) => {
    const proxy = await start(t, { fence: FINAL, shutdownTimeoutMs: 0 })
    const results = []
    for (const [job, end] of ['202', '503', '504', 'reset'].entries()) {
      await resultOf(proxy, 41, `/jobs/${job}/${end}`)
      results.push(await resultOf(proxy, 42, `/jobs/${job}/state`))
    }
    assert.deepEqual(results, ['accepted', 'accepted', 'busy', 'busy'])
  })

  for (const [change, before, after] of [
    ['adds', LONG, FINAL],
    ['removes', FINAL, LONG],
  ] as const) {
    test(`a write settles if a reload ${change} its status meanwhile`, async (t) => {
      const proxy = await start(t, { fence: before, shutdownTimeoutMs: 0 })
      const held = resultOf(proxy, 41, '/jobs/17/held')
      await until(() => proxy.upstream.seen.length === 1)
      const fence = { ...proxy.config.fence, noSettleAfter: [], ...after }
      await proxy.running.reload({ ...proxy.config, fence })
      proxy.upstream.seen[0]?.res.writeHead(503).end()
      await held
      assert.equal(await resultOf(proxy, 42), 'busy')
    })
  }

  test('a listed status settles if its head came before the end of the upload', async (t) => {
    const { url, sockets } = await startRawUpstream(t, (socket) => {
      socket.once('data', () =>
        socket.pause().write('HTTP/1.1 503 No\r\nContent-Length: 2\r\n\r\n1'),
      )
      socket.on('data', (bytes) => bytes.includes('$') && socket.write('2'))
    })
    const proxy = await startProxy(t, url, { fence: FINAL, shutdownTimeoutMs: 0 })
    const client = await connect(t, proxy.port)
    // The kernel's buffers cannot hold this body.
    const body = '$'.padStart(32_000_000, 'x')
    client.send(head(41, `Content-Length: ${body.length}`) + body)
    await until(() => client.received.endsWith('\r\n1'))
    sockets[0]?.resume()
    await until(() => client.received.endsWith('12'))
    const { headers, body: refusal } = await write(proxy.port, 42)
    assert.equal(headers['fencing-result'], 'busy')
    assert.doesNotMatch(refusal, /noSettleAfter/)
  })

  test('it is advised after a 503 with its risk, and never after a 504', async (t) => {
    const { port } = await start(t, { fence: LONG, shutdownTimeoutMs: 0 })
    const refusalAfter = async (status: number) => {
      await write(port, 41, { path: `/jobs/${status}/${status}` })
      return (await write(port, 42, { path: `/jobs/${status}/state` })).body
    }
    assert.match(
      await refusalAfter(503),
      /add 503 to noSettleAfter .* timeout handler or a gateway/,
    )
    assert.doesNotMatch(await refusalAfter(504), /noSettleAfter/)
  })
})

/** Whether a write settles if the upstream sends `response` at its first byte, and closes. */
async function settles(
  t: TestContext,
  response: string,
  length: number,
  settleAfter: number[] = [],
) {
  const { url } = await startRawUpstream(t, (socket) =>
    socket.once('data', () => socket.end(response)),
  )
  const proxy = await startProxy(t, url, { ...STREAMING, fence: { ...LONG, settleAfter } })
  const client = await connect(t, proxy.port)
  client.send(`${head(41, `Content-Length: ${length}`, 'Connection: close')}x`)
  await until(() => client.ended || client.closed)
  return (await settlingMinutes(proxy, '/jobs/17')) > 0
}

describe('an early response', () => {
  const CHALLENGE = 'WWW-Authenticate: Basic\r\n'
  for (const [name, status, lines, expected, settleAfter] of [
    ['a 401 with a challenge', 401, `${CHALLENGE}Content-Length: 0`, false],
    ['a 401 with a challenge that ends with its connection', 401, 'www-authenticate: Basic', false],
    ['a 401 without a challenge', 401, 'Content-Length: 0', true],
    ['a truncated 401', 401, `${CHALLENGE}Content-Length: 1`, true],
    ['a 401 in settleAfter', 401, `${CHALLENGE}Content-Length: 0`, true, [401]],
    ['a 403 with a challenge', 403, `${CHALLENGE}Content-Length: 0`, true],
  ] as [string, number, string, boolean, number[]?][]) {
    test(`${name} ${expected ? 'settles' : 'ends the write'}`, async (t) => {
      const response = `HTTP/1.1 ${status} No\r\n${lines}\r\n\r\n`
      assert.equal(await settles(t, response, 100_000, settleAfter), expected)
    })
  }
})

describe('grpc-status', () => {
  const inHeader = (code: string, status = 200) =>
    `HTTP/1.1 ${status} OK\r\nGrpc-Status: ${code}\r\nContent-Length: 0\r\n\r\n`
  const inTrailer = (code: string) =>
    `HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n0\r\ngrpc-status: ${code}\r\n\r\n`
  for (const [name, response, expected] of [
    ['4 in a header', inHeader('4'), true],
    ['14 in the header of a 500', inHeader('14 ', 500), true],
    ['4 in a trailer', inTrailer('4'), true],
    [
      '14 in a trailer, after 0 in a header',
      inTrailer('14').replace('\r\n', '\r\ngrpc-status: 0\r\n'),
      true,
    ],
    ['0', inTrailer('0'), false],
    ['5', inHeader('5'), false],
  ] as const) {
    test(`${name} ${expected ? 'settles' : 'ends the write'}`, async (t) => {
      assert.equal(await settles(t, response, 1), expected)
    })
  }

  test('2 settles as a 500 does', async (t) => {
    assert.equal(await settles(t, inHeader('2'), 1, [500]), true)
  })
})

describe('without a configured settle', () => {
  const overrides = {
    fence: { settleMs: 60_000, isSettleConfigured: false },
    upstream: { responseTimeoutMs: HOUR_MS },
  }

  test('an unknown outcome, a 202, a 408 and a 5xx settle for responseTimeout', async (t) => {
    const proxy = await start(t, overrides)
    const minutes = []
    for (const end of ['reset', '202', '408', '502', '520']) {
      await resultOf(proxy, 41, `/jobs/${end}/${end}`)
      minutes.push(await settlingMinutes(proxy, `/jobs/${end}`))
    }
    assert.deepEqual(minutes, [60, 60, 60, 60, 60])
  })

  test('a 500 settles for responseTimeout if it comes over a second after the first byte', async (t) => {
    const proxy = await start(t, overrides)
    const held = resultOf(proxy, 41, '/jobs/17/held')
    await until(() => proxy.upstream.seen.length === 1)
    await delay(1_100)
    proxy.upstream.seen[0]?.res.writeHead(500).end()
    await held
    assert.equal(await settlingMinutes(proxy, '/jobs/17'), 60)
  })

  test('a gRPC server error settles for responseTimeout if its trailer is late', async (t) => {
    const proxy = await start(t, overrides)
    const held = resultOf(proxy, 41, '/jobs/17/held')
    await until(() => proxy.upstream.seen.length === 1)
    const res = proxy.upstream.seen[0]?.res
    res?.write('message')
    await delay(1_100)
    res?.addTrailers({ 'grpc-status': '13' })
    res?.end()
    await held
    assert.equal(await settlingMinutes(proxy, '/jobs/17'), 60)
  })

  for (const [name, isEarly] of [
    ['comes at once after a slow upload', false],
    ['begins before the upload ends', true],
  ] as const) {
    test(`a 500 settles for responseTimeout if it ${name}`, async (t) => {
      const begin = 'HTTP/1.1 500 No\r\nContent-Length: 2\r\n\r\na'
      let hasBegun = false
      const { url } = await startRawUpstream(t, (socket) =>
        socket.on('data', (bytes: Buffer) => {
          if (isEarly && !hasBegun) socket.write(begin)
          hasBegun = true
          if (String(bytes).endsWith('0\r\n\r\n')) socket.write(isEarly ? 'b' : `${begin}b`)
        }),
      )
      const proxy = await startProxy(t, url, { ...overrides, ...STREAMING })
      const client = await connect(t, proxy.port)
      client.send(`${head(41, 'Transfer-Encoding: chunked')}1\r\nx\r\n`)
      await until(() => (isEarly ? client.received.endsWith('a') : hasBegun))
      if (!isEarly) await delay(1_100)
      client.send('0\r\n\r\n')
      await until(() => client.received.endsWith('ab'))
      assert.equal(await settlingMinutes(proxy, '/jobs/17'), 60)
    })
  }

  test('the first 202 of a route is logged, unless the route has a settle', async (t) => {
    const routes = [{ ...ROUTE, path: '/queue/{job}/**', settle: HOUR_MS }, ROUTE]
    const proxy = await start(t, { ...overrides, routes })
    for (const top of ['queue', 'jobs', 'jobs'])
      for (const status of [504, 202]) await resultOf(proxy, 1, `/${top}/1/${status}`)
    const lines = proxy.events('settle_not_configured')
    assert.deepEqual(
      lines.map(({ route }) => route),
      [ROUTE.path],
    )
    assert.match(
      String(lines[0]?.['msg']),
      /responded 202.* set settle .*noSettleAfter if every 202 is final/,
    )
  })
})

describe('a clean stop during a long settle', () => {
  test('is recorded, and holds up only newer owners of that scope, over two restarts', async (t) => {
    const folder = await temporaryFolder(t)
    const first = await start(t, { fence: LONG, shutdownTimeoutMs: HOUR_MS }, folder)
    await resultOf(first, 41, '/jobs/17/504')
    await resultOf(first, 41, '/jobs/18/200')
    assert.deepEqual(await first.close(), { clean: true })
    const fence = { settleMs: 0, takeoverTimeoutMs: 50 }
    await (await start(t, { fence }, folder)).close()

    const third = await start(t, { fence }, folder)
    assert.equal(await resultOf(third, 42, '/jobs/18/200'), 'accepted')
    assert.equal(await resultOf(third, 41), 'accepted')
    assert.equal(await resultOf(third, 42), 'busy')
    assert.equal(third.events('settle_resumed').length, 1)
    assert.deepEqual(third.events('unclean_start'), [])
  })

  test('leaves only the remaining time, not the longest settle of any route', async (t) => {
    const folder = await temporaryFolder(t)
    const routes = [
      { ...ROUTE, settle: 1_000 },
      { ...ROUTE, path: '/queue/{job}', settle: HOUR_MS },
    ]
    const first = await start(t, { routes, shutdownTimeoutMs: 0 }, folder)
    const sentAt = performance.now()
    await resultOf(first, 41, '/jobs/17/202')
    await first.close()
    assert.equal(await resultOf(await start(t, { routes }, folder), 42), 'accepted')
    assert.ok(performance.now() - sentAt >= 1_000)
  })

  test('leaves the longest remaining time, not that of the last write', async (t) => {
    const folder = await temporaryFolder(t)
    const overrides = {
      fence: LONG,
      routes: [ROUTE, { ...ROUTE, path: '/quick/{job}/**', settle: 1 }],
    }
    const first = await start(t, overrides, folder)
    await resultOf(first, 41, '/jobs/17/202')
    await resultOf(first, 41, '/quick/18/202')
    assert.deepEqual(await first.close(), { clean: true })
    assert.equal(await resultOf(await start(t, overrides, folder), 42), 'busy')
  })

  test('does not make the owner wait for a predecessor whose write has ended', async (t) => {
    const folder = await temporaryFolder(t)
    const first = await start(t, { fence: LONG }, folder)
    const held = resultOf(first, 41, '/jobs/17/held')
    await until(() => first.upstream.seen.length === 1)
    assert.equal(await resultOf(first, 42), 'busy')
    first.upstream.seen[0]?.res.end()
    await held
    await resultOf(first, 42, '/jobs/17/202')
    await first.close()
    assert.equal(await resultOf(await start(t, { fence: LONG }, folder), 42), 'accepted')
  })

  test('refuses a write that waits for it', async (t) => {
    const fence = { settleMs: HOUR_MS, takeoverTimeoutMs: HOUR_MS }
    const proxy = await start(t, { fence, shutdownTimeoutMs: HOUR_MS })
    await resultOf(proxy, 41, '/jobs/17/504')
    const waiting = resultOf(proxy, 42)
    await until(() => proxy.events('takeover').length === 1)
    assert.deepEqual(await proxy.close(), { clean: true })
    assert.equal(await waiting, 'unavailable')
  })
})
