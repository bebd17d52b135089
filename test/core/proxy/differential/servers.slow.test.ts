/** Servers that behave in old or odd ways. What works for a direct client has to work through the proxy. */
import assert from 'node:assert/strict'
import type { Socket } from 'node:net'
import { describe, test, type TestContext } from 'node:test'
import { ROUTE } from '../../../support/config.ts'
import { asInFlood } from '../../../support/flood.ts'
import { until } from '../../../support/poll.ts'
import { startProxy } from '../../../support/proxy.ts'
import { afterHalfClose, connect, head } from '../../../support/raw-client.ts'
import { request, write, type Ask } from '../../../support/request.ts'
import { startRawUpstream, startUpstream } from '../../../support/upstream.ts'
import { through } from '../upstream/transports.ts'
import { inFlight } from '../upstream/exchange-cases.ts'
import { parse, statusOf, valuesOf } from './wire.ts'

const OK = 'HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok'
const HOUR_MS = 3_600_000

/** Nothing ends by a timeout. */
const PATIENT = { responseTimeoutMs: HOUR_MS, keepAliveMs: HOUR_MS }

const STARTS = { TCP: startProxy, TLS: through('TLS'), 'a Unix socket': through('a Unix socket') }

describe('a server that refuses an upload and closes', () => {
  // The body must not fit into the kernel's buffers.
  const body = Buffer.alloc(12_000_000)
  for (const [transport, start] of Object.entries(STARTS)) {
    for (const [name, response, settles] of [
      ['401', 'HTTP/1.1 401 No\r\nWWW-Authenticate: Basic\r\nContent-Length: 2\r\n\r\nno', 0],
      ['413', 'HTTP/1.1 413 No\r\nContent-Length: 2\r\n\r\nno', 1],
      ['413 without a length', 'HTTP/1.0 413 No\r\n\r\nno', 1],
    ] as const) {
      test(`every client gets its ${name} over ${transport}`, async (t) => {
        const { url } = await startRawUpstream(t, (socket) =>
          socket.once('data', () => socket.pause().end(response, () => socket.destroy())),
        )
        const proxy = await start(t, url, { fence: { settleMs: HOUR_MS } })
        for (let job = 1; job <= 10; job++) {
          const client = await connect(t, proxy.port)
          // Every second body streams. The proxy closes that connection, because it has not read all.
          const line = job % 2 === 0 ? 'Incremental: ?1' : 'Connection: close'
          client.send(head(41, `Content-Length: ${body.length}`, line).replace('17', String(job)))
          client.send(body)
          await until(() => client.ended || client.closed)
          const { message, rest } =
            parse(client.received, { toMethod: 'PUT', hasEnded: client.ended }) ?? assert.fail()
          assert.deepEqual([statusOf(message), message.body, rest], [parseInt(name), 'no', ''])
          client.socket.destroy()
        }
        assert.equal(await proxy.metric('fencing_settling_scopes'), 10 * settles)
      })
    }

    test(`without a response, the outcome is unknown over ${transport}`, async (t) => {
      const { url } = await startRawUpstream(t, (socket) =>
        socket.once('data', () => socket.destroy()),
      )
      const proxy = await start(t, url, { upstream: PATIENT })
      const client = await connect(t, proxy.port)
      client.send(head(41, `Content-Length: ${body.length}`))
      client.send(body)
      await until(() => client.received.includes('\r\n\r\n'))
      assert.match(client.received, /^HTTP\/1.1 502 [^]*Fencing-Result: unknown/)
    })
  }

  for (const [status, isComplete] of [
    [413, true],
    [200, false],
  ] as const) {
    test(`a later reset ${isComplete ? 'ends' : 'truncates'} a ${status} without a length, and the write settles`, async (t) => {
      const api = await startRawUpstream(t, (socket) =>
        socket.once('data', () => socket.write(`HTTP/1.0 ${status} X\r\n\r\nno`)),
      )
      const proxy = await startProxy(t, api.url, { fence: { settleMs: HOUR_MS } })
      const client = await connect(t, proxy.port)
      client.send(`${head(41, 'Content-Length: 1', 'Connection: close')}x`)
      await until(() => client.received.includes('\r\nno'))
      api.sockets[0]?.resetAndDestroy()
      await until(() => client.ended || client.closed)
      assert.equal(client.received.endsWith('0\r\n\r\n'), isComplete)
      assert.equal(await proxy.metric('fencing_settling_scopes'), 1)
    })
  }
})

describe('a server that closes an idle connection as a request arrives', () => {
  /** Returns the status, and the number of times that the server got the request. */
  async function meet(
    t: TestContext,
    ask: Ask,
    { close = (socket: Socket): unknown => socket.end(), closesNew = false } = {},
  ) {
    asInFlood(t)
    const used = new Set<Socket>()
    const api = await startUpstream(t, ({ req: { socket }, res, url }) => {
      if (url === '/warm') {
        // Two connections become idle.
        if (used.add(socket).size === 2) for (const seen of api.seen) seen.res.end()
      } else if (used.has(socket) || closesNew) close(socket)
      else res.end()
    })
    const routes = [
      { ...ROUTE, methods: ['GET', 'PUT'] },
      { ...ROUTE, path: '/passed/{job}', methods: ['GET', 'POST'], mode: 'pass' as const },
    ]
    const { port } = await startProxy(t, api.url, {
      upstream: PATIENT,
      routes,
      unmatchedWrites: 'pass',
    })
    await Promise.all([1, 2].map(() => request(port, { path: '/warm' })))
    const { status } = await request(port, ask)
    return [status, api.seen.length - 2]
  }

  for (const method of ['GET', 'HEAD', 'OPTIONS']) {
    test(`a ${method} is sent once more, on a new connection`, async (t) => {
      assert.deepEqual(await meet(t, { method }), [200, 2])
      assert.deepEqual(
        await meet(t, { method }, { close: (socket) => socket.resetAndDestroy() }),
        [200, 2],
      )
      assert.deepEqual(await meet(t, { method }, { closesNew: true }), [502, 2])
    })
  }

  for (const [name, ask] of Object.entries<Ask>({
    'a TRACE': { method: 'TRACE' },
    'a GET with a body': { body: 'x', headers: { 'Content-Length': 1 } },
    'a GET with chunks': { body: 'x', headers: { 'Transfer-Encoding': 'chunked' } },
    'a GET with a method override': { headers: { 'X-HTTP-Method-Override': 'HEAD' } },
    'a GET with _method': { path: '/?_method=delete' },
    'a GET that a route passes': { path: '/passed/1' },
    'a POST that a route passes': { method: 'POST', path: '/passed/1' },
  })) {
    test(`${name} is not repeated`, async (t) => {
      assert.deepEqual(await meet(t, ask), [502, 1])
    })
  }

  test('a GET is not repeated after a byte of the response', async (t) => {
    assert.deepEqual(await meet(t, {}, { close: (socket) => socket.end('H') }), [502, 1])
  })

  for (const [name, headers] of [
    ['that a route fences', 'GET /jobs/17 HTTP/1.1\r\nFencing-Token: 1'],
    ['on a pinned connection', 'GET / HTTP/1.1\r\nAuthorization: NTLM x'],
  ]) {
    test(`a GET ${name} is not repeated`, async (t) => {
      asInFlood(t)
      const api = await startUpstream(t, ({ res }, { seen }) => {
        if (seen.length === 2) res.destroy()
        else res.end()
      })
      const proxy = await startProxy(t, api.url, {
        upstream: PATIENT,
        routes: [{ ...ROUTE, methods: ['GET'] }],
      })
      const client = await connect(t, proxy.port)
      client.send(`${headers}\r\nHost: a\r\n\r\n${headers}\r\nHost: a\r\nConnection: close\r\n\r\n`)
      await until(() => client.ended)
      assert.match(client.received, /^HTTP\/1.1 200 [^]*HTTP\/1.1 502 /)
      assert.deepEqual([api.seen.length, api.connections], [2, 1])
    })
  }
})

test('with keepAlive 0, a server that serves one connection at a time is not blocked', async (t) => {
  const asked: string[] = []
  let turn = Promise.resolve()
  const api = await startRawUpstream(t, (socket) => {
    // It ignores `Connection: close`.
    turn = turn.then(async () => {
      socket.on('data', (chunk: Buffer) => {
        asked.push(...valuesOf(parse(chunk.toString())?.message ?? assert.fail(), 'connection'))
        socket.write(OK)
      })
      await new Promise((resolve) => socket.on('end', resolve).on('close', resolve))
    })
  })
  const { port } = await startProxy(t, api.url, { upstream: { ...PATIENT, keepAliveMs: 0 } })
  for (let round = 0; round < 2; round++) {
    const responses = await Promise.all([
      write(port, 1),
      request(port, {}),
      write(port, 1),
      request(port, {}),
    ])
    assert.deepEqual(
      responses.map(({ body }) => body),
      Array(4).fill('ok'),
    )
  }
  assert.deepEqual(asked, Array(8).fill('close'))
  assert.equal(api.sockets.length, 8)
  assert.equal((await request(api.port, {})).body, 'ok')
})

describe('a server that holds a read', () => {
  const GET = 'GET /poll HTTP/1.1\r\nHost: a\r\n\r\n'
  const POST =
    'POST /poll HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nx\r\n0\r\n\r\n'

  async function start(t: TestContext) {
    const api = await startUpstream(t, () => undefined)
    const routes = [{ ...ROUTE, path: '/poll', scope: '/poll', mode: 'pass' as const }, ROUTE]
    const proxy = await startProxy(t, api.url, { upstream: PATIENT, routes })
    const open = async (send: (socket: Socket) => void, port = proxy.port) => {
      const client = await connect(t, port)
      const at = api.seen.length
      send(client.socket)
      await until(() => api.seen[at]?.complete === true)
      return { client, seen: api.seen[at] ?? assert.fail() }
    }
    return { api, proxy, open }
  }

  test('notices that the client has gone, but a half-closed client and a write go on', async (t) => {
    const { api, proxy, open } = await start(t)
    const halfClosed = await open((socket) => socket.end(GET))
    const written = await open((socket) => socket.write(head(41, 'Content-Length: 0')))
    const gone = [await open((socket) => socket.write(GET), api.port)]
    for (const text of [GET, POST, GET]) gone.push(await open((socket) => socket.write(text)))
    const stream = gone.at(-1) ?? assert.fail()
    stream.seen.res.write('data: 1\n\n')
    await until(() => stream.client.received.includes('data'))
    await afterHalfClose()
    for (const { client } of [written, ...gone]) client.socket.destroy()
    await until(() => gone.every(({ seen }) => seen.broken))

    assert.ok(await inFlight(proxy, 1)())
    for (const { seen } of [halfClosed, written]) seen.res.end('late')
    await until(() => halfClosed.client.ended)
    assert.match(halfClosed.client.received, /^HTTP\/1.1 200 [^]*late$/)
  })
})

describe('a server whose framing is ambiguous', () => {
  const chunks = '2\r\nok\r\n0\r\n\r\n'
  const coded = (codings: string, body = chunks) =>
    `HTTP/1.1 200 OK\nTransfer-Encoding: ${codings}\n\n${body}`
  for (const [name, response] of Object.entries({
    'a tab after chunked': coded('chunked\t').replace(/(?<!\r)\n/g, '\r\n'),
    'a comma after chunked': coded('chunked,'),
    'a no-break space after chunked': coded('chunked\xa0'),
    'identity after chunked': coded('chunked, identity'),
    'identity in a second header': coded('chunked\nTransfer-Encoding: identity'),
    'a length beside chunks': coded('chunked\nContent-Length: 2'),
    'two lengths': 'HTTP/1.1 200 OK\r\nContent-Length: 2\nContent-Length: 1\r\n\r\nok',
    'a bare LF after a chunk size': coded('chunked', '2\nok\r\n0\r\n\r\n'),
    'a bare LF after a chunk': coded('chunked', '2\r\nok\n0\r\n\r\n'),
    'a bare LF after the last chunk': coded('chunked', '2\r\nok\r\n0\r\n\n'),
    'a bare CR in the head': 'HTTP/1.1 200 OK\nX-A: 1\rContent-Length: 2\n\nok',
  })) {
    test(`${name}: 502, and the write settles`, async (t) => {
      const { url } = await startRawUpstream(t, (socket) =>
        socket.once('data', () => socket.end(response, 'latin1')),
      )
      const proxy = await startProxy(t, url, { fence: { settleMs: HOUR_MS } })
      assert.equal((await write(proxy.port, 41)).status, 502)
      assert.equal(await proxy.metric('fencing_settling_scopes'), 1)
    })
  }

  for (const [name, response] of Object.entries({
    'a tab after chunked': `HTTP/1.1 404 No\r\nTransfer-Encoding: chunked\t\r\n\r\n${chunks}`,
    'an unrequested coding': `HTTP/1.1 404 No\r\nTransfer-Encoding: gzip, chunked\r\n\r\n${chunks}`,
    'a bare LF in a refusal': 'HTTP/1.1 404 No\nContent-Length: 0\n\n',
    'a bare LF in a 101': 'HTTP/1.1 101 Yes\nConnection: Upgrade\nUpgrade: websocket\n\n',
  })) {
    test(`${name}: a WebSocket handshake gets 502`, async (t) => {
      const { url } = await startRawUpstream(t, (socket) =>
        socket.once('data', () => socket.end(response)),
      )
      const client = await connect(t, (await startProxy(t, url)).port)
      client.send(head(41, 'Connection: Upgrade', 'Upgrade: websocket').replace('PUT', 'GET'))
      await until(() => client.ended)
      const { message, rest } =
        parse(client.received, { toMethod: 'GET', hasEnded: true }) ?? assert.fail()
      assert.deepEqual([statusOf(message), rest], [502, ''])
    })
  }

  /** Returns the response, and the bytes that the API has received. */
  async function sendRaw(t: TestContext, text: string) {
    let forwarded = ''
    const { url } = await startRawUpstream(t, (socket) =>
      socket.on('data', (data) => {
        forwarded += data.toString('latin1')
        if (parse(forwarded)?.rest !== undefined) socket.end(OK)
      }),
    )
    const client = await connect(t, (await startProxy(t, url)).port)
    client.send(text)
    await until(() => client.ended || client.closed)
    return { response: client.received, forwarded }
  }

  test('a request with a bare LF is not forwarded', async (t) => {
    const { forwarded } = await sendRaw(t, head(41, 'Content-Length: 0').replaceAll('\r\n', '\n'))
    assert.equal(forwarded, '')
  })

  // RFC 9110 allows that tab. Node 24.24 accepts it, and earlier versions do not.
  test('a request with a tab after chunked is forwarded without the tab, or not at all', async (t) => {
    const text = head(41, 'Connection: close', 'Transfer-Encoding: chunked\t') + chunks
    const { response, forwarded } = await sendRaw(t, text)
    if (response.startsWith('HTTP/1.1 200')) {
      assert.match(forwarded, /\r\nTransfer-Encoding: chunked\r\n/)
      assert.equal(parse(forwarded)?.message.body, 'ok')
    } else {
      assert.equal(forwarded, '')
    }
  })
})
