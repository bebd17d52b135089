import assert from 'node:assert/strict'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { monotonicClock } from '../../../src/base/clock.ts'
import type { Config } from '../../../src/config/config.ts'
import { Fence } from '../../../src/core/fence/fence.ts'
import { Barrier } from '../../../src/core/fence/barrier.ts'
import type { End } from '../../../src/core/lease/lease.ts'
import { Leases, type LeaseEvents } from '../../../src/core/lease/leases.ts'
import type { Endpoint } from '../../../src/http/endpoint.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { reportLeaseApi } from '../../../src/telemetry/lease/api-report.ts'
import { createLeaseEndpoint } from '../../../src/core/lease/endpoint.ts'
import { LeasableScopes } from '../../../src/core/routing/leasable.ts'
import { Routes } from '../../../src/core/routing/route.ts'
import { createLog } from '../../../src/base/log.ts'
import { createMetrics } from '../../../src/telemetry/metrics.ts'
import { ThrottledLog } from '../../../src/telemetry/throttled-log.ts'
import { Clients } from '../../../src/http/client.ts'
import { Replica } from '../../../src/core/fence/replica/replica.ts'
import { Seals } from '../../../src/core/fence/seal.ts'
import { StoreError } from '../../../src/core/store/store.ts'
import { beforeCommits, embeddedMemory, isGrant } from '../../support/store.ts'
import { ROUTE, type Overrides } from '../../support/config.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { gate } from '../../support/gate.ts'
import { listenOn } from '../../support/listen.ts'
import { until } from '../../support/poll.ts'
import { startProxy, type TestProxy } from '../../support/proxy.ts'
import { afterHalfClose, connect, type RawClient } from '../../support/raw-client.ts'
import { request, write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'
import {
  acquire,
  acquireBytes,
  isProblem,
  leased,
  lookUp,
  release,
  renew,
  type Leased,
} from '../../support/lease/asks.ts'
import { ManualClock, SILENT } from '../../support/simulation/world.ts'
import { postponeHeadersTimeout } from '../../support/timeouts.ts'

/** A proxy with leases, in front of an upstream that responds at once. */
async function start(t: TestContext, overrides: Overrides = {}, folder?: string) {
  const upstream = await startUpstream(t)
  const proxy = await startProxy(t, upstream.url, { leases: {}, ...overrides }, {}, folder)
  return { upstream, proxy, port: proxy.port }
}

/** A proxy whose leases expire only when the test advances `clock`. */
async function startWithClock(t: TestContext) {
  const clock = new ManualClock()
  const { url } = await startUpstream(t)
  // The proxy stops between these two hooks, and needs time to pass for that.
  let ticking: NodeJS.Timeout | undefined
  t.after(() => (ticking = setInterval(() => clock.advance(10), 10)))
  const proxy = await startProxy(t, url, { leases: {} }, { clock })
  t.after(() => clearInterval(ticking))
  return { clock, proxy, port: proxy.port }
}

/** A proxy whose commits wait for what `first` returns. */
async function startOver(
  t: TestContext,
  first: Parameters<typeof beforeCommits>[0],
  overrides: Overrides = {},
) {
  const upstream = await startUpstream(t)
  const settings = { leases: {}, ...overrides }
  const proxy = await startProxy(t, upstream.url, settings, beforeCommits(first))
  return { upstream, proxy, port: proxy.port }
}

function configured({ config }: TestProxy): NonNullable<Config['leases']> {
  assert.ok(config.leases !== undefined)
  return config.leases
}

/** Until so many were asked, which is when they wait or are being granted. */
function asked(proxy: TestProxy, count: number): Promise<void> {
  const counted = async () =>
    (await proxy.metric('fencing_requests_total', { result: 'lease' })) === count
  return until(counted, `${count} lease requests`)
}

const SCOPE = '/jobs/17'

describe('the interface of leases', () => {
  test('acquire: 201 with lease, scope, token and ttl, and where the lease is', async (t) => {
    const { port } = await start(t)
    const response = await acquire(port, { scope: SCOPE, ttl: '10s', holder: 'worker-1' })
    assert.equal(response.status, 201)
    assert.match(String(response.headers['content-type']), /^application\/json/)
    assert.equal(response.headers['cache-control'], 'no-store')
    assert.equal(response.headers['fencing-result'], undefined)
    const body = JSON.parse(response.body) as Leased
    assert.match(body.lease, /^[A-Za-z0-9_-]{24}$/)
    assert.match(body.token, /^1~[A-Za-z0-9_-]{22}$/)
    const { lease, token } = body
    assert.deepEqual(body, { lease, scope: SCOPE, token, number: '1', ttl: '10s', maxTtl: '1h' })
    assert.equal(response.headers['location'], `/_fencing/leases/${body.lease}`)
  })

  test('acquire: the scope alone is enough', async (t) => {
    const { port } = await start(t)
    const lease = await leased(port, { scope: SCOPE })
    assert.equal(lease.ttl, '10m', 'the default of this configuration')
    const found = JSON.parse((await lookUp(port, SCOPE)).body) as Record<string, unknown>
    assert.equal(found['holder'], '127.0.0.1', 'its address says who holds it')
  })

  test('acquire: 409 with the time to try again while another holds the scope', async (t) => {
    const { port } = await start(t)
    const since = performance.now()
    await leased(port, { scope: SCOPE, ttl: '90s', holder: 'worker-1' })
    const response = await acquire(port, { scope: SCOPE, holder: 'worker-2' })
    const { scope, holder, token, detail } = isProblem(response, 409, 'lease-held')
    assert.equal(holder, 'worker-1')
    assert.deepEqual([scope, token], [SCOPE, undefined], 'its token is for the holder alone')
    assert.match(String(detail), /^Held by worker-1 for another \d+ s/)
    const after = Number(response.headers['retry-after'])
    const passedS = (performance.now() - since) / 1000
    assert.ok(after >= 90 - passedS - 1 && after <= 90, `Retry-After: ${after}`)
  })

  test('acquire: 409 once the wait is over, and not before', async (t) => {
    const { port } = await start(t)
    await leased(port, { scope: SCOPE })
    const since = performance.now()
    isProblem(await acquire(port, { scope: SCOPE, wait: '150ms' }), 409, 'lease-held')
    assert.ok(performance.now() - since >= 149)
  })

  test('acquire: 503 when too many wait', async (t) => {
    const { port, proxy } = await start(t, { leases: { maxWaiting: 1 } })
    const { lease } = await leased(port, { scope: SCOPE })
    const waiting = acquire(port, { scope: SCOPE, wait: '1m' })
    await asked(proxy, 2)
    const response = await acquire(port, { scope: SCOPE, wait: '1m' })
    isProblem(response, 503, 'lease-full')
    assert.ok(Number(response.headers['retry-after']) >= 1)
    await release(port, lease)
    assert.equal((await waiting).status, 201)
  })

  test('renew: 200 with the same properties and the whole time again; 410 when it is over', async (t) => {
    const { port, clock } = await startWithClock(t)
    const lease = await leased(port, { scope: SCOPE, ttl: '300ms' })
    for (let i = 0; i < 3; i++) {
      clock.advance(299)
      const response = await renew(port, lease.lease)
      assert.equal(response.status, 200)
      assert.deepEqual(JSON.parse(response.body), lease)
    }
    clock.advance(300)
    await until(async () => (await lookUp(port, SCOPE)).status === 404, 'it expires')
    isProblem(await renew(port, lease.lease), 410, 'lease-over')
    isProblem(await renew(port, 'no-lease-at-all'), 410, 'lease-over')
  })

  test('renew and release need no body, and take an empty one as JSON, or none', async (t) => {
    const { port } = await start(t)
    const { lease } = await leased(port, { scope: SCOPE })
    const headers = { 'Content-Type': 'application/json' }
    assert.equal((await renew(port, lease, { headers })).status, 200)
    assert.equal((await renew(port, lease, { headers, body: '' })).status, 200)
    assert.equal((await renew(port, lease, { headers, body: '{}' })).status, 200)
    assert.equal((await release(port, lease, { headers })).status, 204)
  })

  test('release: 204 without a body; 410 when it was over; the next one has the scope at once', async (t) => {
    const { port } = await start(t)
    const { lease } = await leased(port, { scope: SCOPE })
    const response = await release(port, lease)
    assert.deepEqual([response.status, response.body], [204, ''])
    isProblem(await release(port, lease), 410, 'lease-over')
    isProblem(await renew(port, lease), 410, 'lease-over')
    assert.equal((await leased(port, { scope: SCOPE })).number, '2')
  })

  test('look up: holder, token and what is left, and never the lease id; 404 while nobody holds it', async (t) => {
    const { port } = await start(t)
    isProblem(await lookUp(port, SCOPE), 404, 'lease-none')
    const { lease } = await leased(port, { scope: SCOPE, ttl: '1h', holder: 'worker-1' })
    const response = await lookUp(port, SCOPE)
    assert.equal(response.status, 200)
    const { remaining, ...found } = JSON.parse(response.body) as Record<string, unknown>
    assert.deepEqual(found, { scope: SCOPE, holder: 'worker-1', token: '1' })
    assert.match(String(remaining), /^(1h|\d+(ms|s|m))$/)
    const others = [
      response,
      await acquire(port, { scope: SCOPE }),
      await lookUp(port, '/jobs/18'),
      await write(port, 2),
    ]
    for (const { body, rawHeaders } of others) {
      assert.ok(!`${body}${rawHeaders.join()}`.includes(lease), 'the id is its holder’s alone')
    }
  })

  test('two spellings of one Unicode text are one scope, as in the routes', async (t) => {
    const { port } = await start(t)
    const { token } = await leased(port, { scope: '/jobs/e\u0301' })
    assert.equal((await lookUp(port, '/jobs/e\u0301')).status, 200)
    assert.equal((await acquire(port, { scope: '/jobs/\u00e9' })).status, 409)
    const written = await write(port, token, { path: '/jobs/e%CC%81/state' })
    assert.equal(written.status, 200)
  })

  test('a scope that no route makes gets no lease, and a client that asks learns the one that was meant', async (t) => {
    const { port } = await start(t)
    for (const scope of ['/jobs/17/', 'jobs/17', '/jobs/17/state', 'http://api/jobs/17?x=1']) {
      const { detail } = isProblem(await acquire(port, { scope }), 400, 'lease-request')
      assert.match(String(detail), /Ask for \/jobs\/17\.$/, scope)
    }
    const { detail } = isProblem(await acquire(port, { scope: 'jobs' }), 400, 'lease-request')
    assert.match(String(detail), /scopes such as \/jobs\/\{job\}\.$/)
  })

  test('a lease of exactly the scope of the route opens it, and the token does not open its neighbour', async (t) => {
    const { port, upstream } = await start(t)
    const { token } = await leased(port, { scope: SCOPE })
    assert.equal((await write(port, token)).status, 200)
    assert.equal((await write(port, token, { path: '/jobs/18/state' })).status, 403)
    assert.equal(upstream.seen.length, 1)
  })

  test('an X-Request-Id is kept, or made, on every response', async (t) => {
    const { port } = await start(t)
    const headers = { 'Content-Type': 'application/json', 'X-Request-Id': 'mine' }
    const response = await acquire(port, { scope: SCOPE }, { headers })
    assert.equal(response.headers['x-request-id'], 'mine')
    const { requestId } = isProblem(await acquire(port, {}, { headers }), 400, 'lease-request')
    assert.equal(requestId, 'mine')
    assert.match(String((await lookUp(port, SCOPE)).headers['x-request-id']), /^[0-9a-f-]{36}$/)
  })
})

describe('where the service lies', () => {
  test('what is not there is an explained 404, whatever the method, and nothing of it reaches the upstream', async (t) => {
    const { port, upstream } = await start(t)
    const { lease } = await leased(port, { scope: SCOPE })
    const asks = [
      ['GET', '/_fencing'],
      ['GET', '/_fencing/'],
      ['GET', '/_fencing?x'],
      ['GET', '/_fencing/leases/'],
      ['GET', `/_fencing/leases/${lease}`],
      ['GET', `/_fencing/leases/${lease}/renew`],
      ['PUT', '/_fencing/leases'],
      ['DELETE', '/_fencing/leases'],
      ['POST', `/_fencing/leases/${lease}`],
      ['POST', '/_fencing/leases//renew'],
      ['POST', '/_fencing/Leases'],
      ['OPTIONS', '/_fencing/leases'],
      ['TRACE', '/_fencing/leases'],
      ['PROPFIND', '/_fencing/leases'],
      ['PUT', '/_fencing/../jobs/17/state'],
      ['GET', '/_fencing/../jobs/17/state'],
      ['GET', '/_fencing/%2e%2e/jobs/17'],
      ['PUT', '/_fencing//jobs/17'],
      ['POST', '/_fencing/leases;x'],
    ] as const
    for (const [method, path] of asks) {
      const { status, headers } = await request(port, { method, path, token: 1 })
      // Node handles no TRACE and no unknown method in the framework's router.
      assert.ok(status === 404 || status === 410, `${method} ${path}: ${status}`)
      assert.equal(headers['content-type'], 'application/problem+json', `${method} ${path}`)
    }
    const head = await request(port, { method: 'HEAD', path: '/_fencing/nowhere' })
    assert.deepEqual([head.status, head.body], [404, ''])
    assert.equal(upstream.seen.length, 0)
    assert.equal((await renew(port, lease)).status, 200, 'and the lease lives')
  })

  test('HEAD is handled like GET, without the body', async (t) => {
    const { port } = await start(t)
    const ask = { method: 'HEAD', path: `/_fencing/leases?scope=${SCOPE}` }
    assert.equal((await request(port, ask)).status, 404)
    await leased(port, { scope: SCOPE })
    const { status, body } = await request(port, ask)
    assert.deepEqual([status, body], [200, ''])
  })

  test('paths that only resemble the prefix belong to the upstream, as any other', async (t) => {
    const { port, upstream } = await start(t)
    for (const path of ['/_fencingx', '/_fencin', '/_Fencing/leases', '/x/_fencing/leases']) {
      const response = await request(port, { path })
      assert.equal(response.status, 200, path)
      assert.equal(upstream.seen.at(-1)?.url, path)
    }
    for (const path of ['/%5ffencing/leases', '/x/../_fencing/leases', '//_fencing/leases']) {
      const { status, headers } = await request(port, { method: 'POST', path, token: 1 })
      assert.ok(status === 400 || status === 403, `${path}: ${status}`)
      assert.notEqual(headers['fencing-result'], undefined, 'the fence has responded')
    }
    assert.equal((await lookUp(port, SCOPE)).status, 404)
  })

  test('the prefix is configurable; then /_fencing is the upstream’s', async (t) => {
    const { port, upstream } = await start(t, { leases: { prefix: '/locks/v1' } })
    const response = await acquire(port, { scope: SCOPE }, { path: '/locks/v1/leases' })
    assert.equal(response.status, 201)
    const { lease } = JSON.parse(response.body) as Leased
    assert.equal(response.headers['location'], `/locks/v1/leases/${lease}`)
    const renewed = await renew(port, lease, { path: `/locks/v1/leases/${lease}/renew` })
    assert.equal(renewed.status, 200)
    assert.equal((await request(port, { path: '/_fencing/leases?scope=x' })).body, 'done')
    assert.equal(upstream.seen.length, 1)
    const { detail } = isProblem(await request(port, { path: '/locks/v1/x' }), 404, 'lease-request')
    assert.match(String(detail), /POST and GET \/locks\/v1\/leases/)
  })

  test('without leases the prefix is the upstream’s and tokens come from elsewhere', async (t) => {
    const upstream = await startUpstream(t)
    const { port, metric } = await startProxy(t, upstream.url)
    assert.equal((await request(port, { path: '/_fencing/leases?scope=x' })).body, 'done')
    assert.equal((await write(port, 1000)).status, 200)
    assert.equal(await metric('fencing_leases_active'), 0)
  })

  test('an upgrade of a lease is refused', async (t) => {
    const { port } = await start(t)
    const client = await connect(t, port)
    client.send(
      'GET /_fencing/leases?scope=x HTTP/1.1\r\nHost: api\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
    )
    await until(() => client.received.includes('\r\n\r\n'))
    assert.match(client.received, /^HTTP\/1\.1 400 /)
  })
})

describe('on the wire', () => {
  test('Expect: 100-continue gets a response before the body is sent', async (t) => {
    const { port } = await start(t)
    const client = await connect(t, port)
    const bytes = acquireBytes({ scope: SCOPE }, 'Expect: 100-continue')
    const [head = '', body = ''] = bytes.split('\r\n\r\n')
    client.send(`${head}\r\n\r\n`)
    await until(() => client.received.startsWith('HTTP/1.1 100 Continue\r\n\r\n'))
    client.send(body)
    await until(() => client.received.includes('"number":"1"'))
  })

  test('an absolute-form target is the service’s, whatever host it names, and reaches no upstream', async (t) => {
    const { port, upstream } = await start(t)
    const origins = [upstream.url, 'http://example.org', 'HTTPS://[::1]:9']
    const ask = async (line: string, body = ''): Promise<[string, string]> => {
      const client = await connect(t, port)
      const type = body === '' ? '' : 'Content-Type: application/json\r\n'
      client.send(
        `${line} HTTP/1.1\r\nHost: api\r\nConnection: close\r\n${type}Content-Length: ${body.length}\r\n\r\n${body}`,
      )
      await until(() => client.ended)
      const [head = '', response = ''] = client.received.split('\r\n\r\n')
      return [head.split(' ')[1] ?? '', response]
    }
    for (const [i, origin] of origins.entries()) {
      const [status, response] = await ask(`POST ${origin}/_fencing/leases`, `{"scope":"${SCOPE}"}`)
      assert.equal(status, '201', `${origin}: ${response}`)
      const { lease, number } = JSON.parse(response) as Leased
      assert.equal(number, String(i + 1))
      const at = `${origin}/_fencing/leases`
      const [looked, found] = await ask(`GET ${at}?scope=${SCOPE}`)
      assert.deepEqual([looked, (JSON.parse(found) as Leased).token], ['200', number])
      assert.equal((await ask(`POST ${at}/${lease}/renew`))[0], '200')
      assert.equal((await ask(`DELETE ${at}/${lease}`))[0], '204')
      assert.equal((await ask(`PUT ${at}`))[0], '404')
    }
    assert.equal(upstream.seen.length, 0)
  })

  test('pipelined requests get their responses in order', async (t) => {
    const { port } = await start(t)
    const client = await connect(t, port)
    const lookup = `GET /_fencing/leases?scope=${SCOPE} HTTP/1.1\r\nHost: api\r\n\r\n`
    const asks = [acquireBytes({ scope: SCOPE }), lookup, acquireBytes({ scope: SCOPE }), lookup]
    client.send(asks.join(''))
    const statuses = () => [...client.received.matchAll(/HTTP\/1\.1 (\d+)/g)].map(([, s]) => s)
    await until(() => statuses().length === 4)
    assert.deepEqual(statuses(), ['201', '200', '409', '200'])
  })

  test('a connection is kept from request to request, refusals included', async (t) => {
    const { port } = await start(t)
    const client = await connect(t, port)
    for (const [scope, status] of [
      [SCOPE, 201],
      [SCOPE, 409],
      ['', 400],
      ['/jobs/b', 201],
    ] as const) {
      client.received = ''
      client.send(acquireBytes({ scope }))
      await until(() => client.received.includes(`HTTP/1.1 ${status} `))
      await until(() => client.received.trimEnd().endsWith('}'))
    }
    assert.equal(client.ended, false)
  })

  test('HTTP/1.0 is understood', async (t) => {
    const { port } = await start(t)
    const client = await connect(t, port)
    client.send(acquireBytes({ scope: SCOPE }).replace('HTTP/1.1', 'HTTP/1.0'))
    await until(() => client.ended)
    assert.match(client.received, /^HTTP\/1\.1 201 [^]*"number":"1"/)
  })

  test('a chunked body is a body', async (t) => {
    const { port } = await start(t)
    const headers = { 'Content-Type': 'application/json', 'Transfer-Encoding': 'chunked' }
    assert.equal((await acquire(port, { scope: SCOPE }, { headers })).status, 201)
  })
})

/** Asks on a connection of its own, and waits until the service has it. */
async function waitingClient(t: TestContext, proxy: TestProxy, body: object): Promise<RawClient> {
  const before = await proxy.metric('fencing_requests_total', { result: 'lease' })
  const client = await connect(t, proxy.port)
  client.send(acquireBytes({ scope: SCOPE, wait: '1m', ...body }))
  await asked(proxy, before + 1)
  return client
}

describe('the queue', () => {
  test('waiting clients get the scope in arrival order', async (t) => {
    const { port, proxy } = await start(t)
    let { lease } = await leased(port, { scope: SCOPE, holder: 'a' })
    const clients: RawClient[] = []
    for (const holder of ['b', 'c', 'd']) clients.push(await waitingClient(t, proxy, { holder }))
    for (const [i, client] of clients.entries()) {
      await release(port, lease)
      await until(() => client.received.endsWith('}'))
      assert.match(client.received, /^HTTP\/1\.1 201 /)
      const granted = JSON.parse(client.received.split('\r\n\r\n')[1] ?? '') as Leased
      assert.equal(granted.number, String(i + 2))
      assert.deepEqual(
        clients.slice(i + 1).map(({ received }) => received),
        clients.slice(i + 1).map(() => ''),
      )
      lease = granted.lease
    }
  })

  const DEPARTURES: Record<string, (client: RawClient) => void> = {
    'closes its connection': (client) => client.socket.destroy(),
    'resets its connection': (client) => client.socket.resetAndDestroy(),
    'ends its side': (client) => client.socket.end(),
  }
  for (const [how, leave] of Object.entries(DEPARTURES)) {
    test(`a client that waits and ${how} loses its place, and its connection is closed`, async (t) => {
      const { port, proxy } = await start(t)
      const { lease } = await leased(port, { scope: SCOPE, holder: 'a' })
      const gone = await waitingClient(t, proxy, { holder: 'gone' })
      const next = await waitingClient(t, proxy, { holder: 'next' })
      leave(gone)
      await until(() => gone.closed)
      // Its end arrives, for it is looked at before what is sent later on another connection.
      for (let i = 0; i < 5; i++) await lookUp(port, SCOPE)
      await release(port, lease)
      await until(() => next.received.endsWith('}'))
      assert.match(next.received, /"number":"2"/)
      assert.deepEqual(
        proxy.events('lease_granted').map(({ holder }) => holder),
        ['a', 'next'],
      )
      assert.equal(gone.received, '')
      assert.equal(proxy.events('lease_abandoned').length, 0)
    })
  }

  test('a client that half-closes right behind its request waits on, and gets its response', async (t) => {
    const { port, proxy } = await start(t)
    const { lease } = await leased(port, { scope: SCOPE })
    const client = await connect(t, port)
    client.socket.end(acquireBytes({ scope: SCOPE, wait: '1m' }))
    await asked(proxy, 2)
    await release(port, lease)
    await until(() => client.received.endsWith('}'))
    assert.match(client.received, /"number":"2"/)
  })

  test('a client that disconnects during the commit holds nothing: its lease ends as soon as it is there', async (t) => {
    const { promise, open } = gate()
    let grants = 0
    const { port, proxy } = await startOver(t, (commit) =>
      isGrant(commit) && grants++ === 0 ? promise : undefined,
    )
    const client = await connect(t, port)
    client.send(acquireBytes({ scope: SCOPE, holder: 'gone' }))
    await until(() => grants === 1)
    await afterHalfClose()
    client.socket.destroy()
    const next = acquire(port, { scope: SCOPE, wait: '1m', holder: 'next' })
    await asked(proxy, 2)
    open()
    const response = await next
    assert.equal((JSON.parse(response.body) as Leased).number, '2')
    const [abandoned] = proxy.events('lease_abandoned')
    assert.deepEqual([abandoned?.['token'], abandoned?.['holder']], ['1', 'gone'])
    await until(async () => (await proxy.metric('fencing_leases_active')) === 1)
  })

  test('a client that has disconnected before the service handles it holds up nothing, and takes nothing', async (t) => {
    const { service, store } = await startService(t, {})
    const handled = gate()
    const server = createServer((req, res) => {
      res.once('close', () => void handle(service, req, res).then(handled.open))
      req.socket.destroy()
    })
    t.after(() => server.close())
    const client = await connect(t, await listenOn(server))
    client.send(acquireBytes({ scope: SCOPE }))
    await handled.promise
    assert.equal(await store.count(), 0)
  })

  test('a client that disconnects between the grant and the response holds nothing: the lease is given back', async (t) => {
    const sockets: Socket[] = []
    const ends: End[] = []
    const { service, leases } = await startService(t, {
      granted(_scope, { holder }) {
        if (holder === 'gone') sockets[0]?.destroy()
      },
      ended: (_scope, _lease, why) => void ends.push(why),
    })
    const server = createServer((req, res) => void handle(service, req, res))
    server.on('connection', (socket) => sockets.push(socket))
    t.after(() => server.close())
    const port = await listenOn(server)
    const gone = await connect(t, port)
    gone.send(acquireBytes({ scope: SCOPE, holder: 'gone', ttl: '1h' }))
    await until(() => gone.ended && ends.length > 0)
    assert.deepEqual(ends, ['abandoned'])
    assert.equal(gone.received, '')
    assert.equal(leases.find(SCOPE), undefined)
    assert.equal((await leased(port, { scope: SCOPE })).number, '2')
  })

  test('a client that is gone before it reads its response holds the scope for its TTL, and no longer', async (t) => {
    const { port, proxy, clock } = await startWithClock(t)
    const gone = await connect(t, port)
    gone.socket.pause()
    gone.send(acquireBytes({ scope: SCOPE, holder: 'gone', ttl: '400ms' }))
    await until(() => proxy.events('lease_granted').length === 1)
    gone.socket.resetAndDestroy()
    clock.advance(399)
    isProblem(await acquire(port, { scope: SCOPE }), 409, 'lease-held')
    clock.advance(1)
    assert.equal((await leased(port, { scope: SCOPE, wait: '1m' })).number, '2')
    const [expired] = proxy.events('lease_expired')
    assert.deepEqual([expired?.['holder'], expired?.['token']], ['gone', '1'])
    assert.equal(expired?.['heldMs'], 400)
    assert.equal(proxy.events('lease_abandoned').length, 0)
  })
})

async function handle(service: Endpoint, req: IncomingMessage, res: ServerResponse) {
  const request = {
    req,
    res,
    id: 'id',
    headers: new RequestHeaders(req.rawHeaders),
    upgrade: undefined,
  }
  await service.handle(request, {
    count: () => undefined,
    reject: (problem) => assert.fail(problem),
  })
}

/** The service without a proxy before it. */
async function startService(t: TestContext, events: Partial<LeaseEvents>) {
  const { proxy } = await start(t)
  const store = embeddedMemory()
  const limits = { takeoverTimeoutMs: 1_000, commitTimeoutMs: 1_000, maxWaiting: 100 }
  const barrier = { ...limits, settleMs: 0 }
  const writeBarrier = new Barrier(() => barrier, monotonicClock)
  const ignore = () => undefined
  const session = { sessionTtlMs: Infinity, settleMs: 0 }
  const replica = new Replica(store, session, monotonicClock, SILENT)
  const fencing = { ...barrier, leases: true, cachedMarks: 2, idleMs: 60_000 }
  const fence = new Fence(replica, writeBarrier, () => fencing, monotonicClock, {
    takeover: ignore,
  })
  const ignored = { granted: ignore, ended: ignore }
  const reports = { disconnected: ignore, ...ignored, ...events }
  const leases = new Leases(
    fence,
    writeBarrier,
    replica,
    () => limits,
    monotonicClock,
    reports,
    () => undefined,
  )
  const log = createLog('silent', { write: ignore })
  const routes = new Routes({ routes: [ROUTE], tokenHeader: 'fencing-token' })
  const scopes = new LeasableScopes(() => routes)
  const seals = new Seals(store, monotonicClock, 1_000)
  const metrics = createMetrics(false)
  const holds = { of: () => undefined, ofReplica: () => undefined }
  const clients = new Clients(() => [])
  const apiEvents = reportLeaseApi({
    scopes,
    clients,
    metrics,
    log,
    refusals: new ThrottledLog(log),
    recorder: {
      recordValidLeaseRequest: ignore,
      recordRefusedLeaseRequest: ignore,
      recordInvalid: ignore,
      recordHeldGrant: ignore,
      countRefused: ignore,
    },
    history: { note: ignore, find: () => Promise.resolve([]), close: () => Promise.resolve() },
  })
  const service = createLeaseEndpoint(
    { leases, scopes, holds, seals, clients, clock: monotonicClock, log, events: apiEvents },
    () => ({ ...configured(proxy), clientTimeoutMs: 1_000, permissions: undefined }),
  )
  await replica.start(fence)
  await service.ready()
  t.after(() => service.close())
  t.after(() => fence.close())
  t.after(() => leases.stop())
  return { service, leases, store }
}

describe('a disk that is slow or fails', () => {
  test('503 for what could not be recorded; nothing is lost, and it goes on', async (t) => {
    let fails = false
    const { port, proxy } = await startOver(t, () => {
      if (fails) throw new StoreError('the disk said no')
    })
    const { lease, token } = await leased(port, { scope: SCOPE })
    fails = true
    for (const response of [
      await release(port, lease),
      await acquire(port, { scope: '/jobs/b' }),
    ]) {
      isProblem(response, 503, 'lease-unavailable')
      assert.ok(Number(response.headers['retry-after']) >= 1)
    }
    assert.equal((await renew(port, lease)).status, 200)
    assert.equal((await write(port, token)).status, 200)
    fails = false
    assert.equal((await release(port, lease)).status, 204)
    assert.equal((await leased(port, { scope: '/jobs/b' })).number, '1')
    assert.equal(await proxy.metric('fencing_leases_acquired_total'), 2)
  })

  test('a release that takes longer than a body may is not late', async (t) => {
    postponeHeadersTimeout(t)
    const { promise, open } = gate()
    const forgetting = gate()
    const { port } = await startOver(
      t,
      ({ leaseDeletes }) => {
        if (leaseDeletes.length === 0) return undefined
        forgetting.open()
        return promise
      },
      { clientTimeoutMs: 50 },
    )
    const { lease } = await leased(port, { scope: SCOPE })
    const response = release(port, lease)
    await forgetting.promise
    await delay(150) // three times clientTimeout
    assert.equal((await lookUp(port, SCOPE)).status, 200, 'held until its end is on disk')
    open()
    assert.equal((await response).status, 204)
  })

  test('a grant that does not reach the disk in time is a 503', async (t) => {
    const { promise, open } = gate()
    const { port, proxy } = await startOver(
      t,
      (commit) => (isGrant(commit) ? promise : undefined),
      { fence: { takeoverTimeoutMs: 100 } },
    )
    isProblem(await acquire(port, { scope: SCOPE }), 503, 'lease-unavailable')
    open()
    await until(() => proxy.events('lease_abandoned').length === 1)
    assert.equal((await leased(port, { scope: SCOPE })).number, '2')
  })
})

describe('a stop', () => {
  test('those who wait get a 503 and the end is clean; the leases outlive it', async (t) => {
    const folder = await temporaryFolder(t)
    const { port, proxy } = await start(t, {}, folder)
    const lease = await leased(port, { scope: SCOPE, ttl: '1h' })
    const waiting = [1, 2].map(() => acquire(port, { scope: SCOPE, wait: '1h' }))
    await asked(proxy, 3)
    const closing = proxy.close()
    for (const response of await Promise.all(waiting)) isProblem(response, 503, 'lease-unavailable')
    assert.equal((await closing).clean, true)

    const again = await start(t, {}, folder)
    const renewed = await renew(again.port, lease.lease)
    assert.deepEqual(JSON.parse(renewed.body), lease)
    assert.equal((await write(again.port, lease.token)).status, 200)
  })

  test('a request that comes on a kept connection while it stops gets a response, and closes it', async (t) => {
    const held = gate()
    const upstream = await startUpstream(
      t,
      (seen) => void held.promise.then(() => seen.res.end('x')),
    )
    const proxy = await startProxy(t, upstream.url, { leases: {} })
    const { token } = await leased(proxy.port, { scope: SCOPE })
    const idle = await connect(t, proxy.port)
    idle.send(`GET /_fencing/leases?scope=${SCOPE} HTTP/1.1\r\nHost: api\r\n`)
    const writing = write(proxy.port, token)
    await until(() => upstream.seen.length === 1)
    const closing = proxy.close()
    idle.send('\r\n')
    await until(() => idle.ended)
    assert.match(idle.received, /^HTTP\/1\.1 200 /)
    assert.match(idle.received, /\r\nConnection: close\r\n/i)
    held.open()
    assert.equal((await writing).status, 200)
    assert.equal((await closing).clean, true)
  })
})

describe('what is told of leases', () => {
  test('every metric, with its value', async (t) => {
    const { port, proxy } = await start(t)
    const value = (name: string, labels?: Record<string, string>) => proxy.metric(name, labels)
    const first = await leased(port, { scope: SCOPE })
    await leased(port, { scope: '/jobs/18' })
    await renew(port, first.lease)
    await renew(port, first.lease)
    await release(port, first.lease)
    await renew(port, first.lease)
    await leased(port, { scope: SCOPE })
    await acquire(port, { scope: SCOPE })
    await write(port, first.token)
    await write(port, 9)
    assert.equal(await value('fencing_leases_acquired_total'), 3)
    assert.equal(await value('fencing_tokens_issued_total'), 3)
    assert.equal(await value('fencing_lease_takeovers_total'), 1)
    assert.equal(await value('fencing_lease_renewals_total', { result: 'renewed' }), 2)
    assert.equal(await value('fencing_lease_renewals_total', { result: 'over' }), 1)
    assert.equal(await value('fencing_leases_active'), 2)
    const age = await value('fencing_lease_age_seconds')
    assert.ok(age > 0 && age < 30, `${age} s`)
    assert.equal(await value('fencing_stale_writes_total'), 1)
    assert.equal(await value('fencing_requests_total', { result: 'lease' }), 8)
    assert.equal(await value('fencing_requests_total', { result: 'unissued' }), 1)
    const { body } = await request(proxy.adminPort, { path: '/metrics' })
    assert.ok(!body.includes('/jobs/17'), 'no scope in a label')
  })

  test('the oldest lease counts, and none is no age', async (t) => {
    const { port, proxy } = await start(t)
    assert.equal(await proxy.metric('fencing_lease_age_seconds'), 0)
    const { lease } = await leased(port, { scope: SCOPE })
    await until(async () => (await proxy.metric('fencing_lease_age_seconds')) > 0.05)
    await leased(port, { scope: '/jobs/b' })
    assert.ok((await proxy.metric('fencing_lease_age_seconds')) > 0.05)
    await release(port, lease)
    const since = performance.now()
    const age = await proxy.metric('fencing_lease_age_seconds')
    assert.ok(age < (performance.now() - since) / 1000 + 30)
  })

  test('the log says who held what, when, and which token was refused by which mark', async (t) => {
    const { port, proxy } = await start(t)
    const headers = { 'Content-Type': 'application/json', 'X-Request-Id': 'first' }
    const response = await acquire(port, { scope: SCOPE, ttl: '100ms', holder: 'a' }, { headers })
    assert.equal(response.status, 201)
    await until(() => proxy.events('lease_expired').length === 1)
    const second = await leased(port, { scope: SCOPE, ttl: '1h', holder: 'b' })
    await write(port, (JSON.parse(response.body) as Leased).token)
    await write(port, 7)
    await write(port, second.token, { path: '/jobs/18/state?secret=1' })
    await release(port, second.lease)

    const told = (name: string) =>
      proxy.events(name).map((line) => {
        const { level, time, msg, requestId, ...rest } = line
        assert.ok(typeof time === 'string' && typeof msg === 'string' && msg !== '')
        const headers: Record<string, unknown> = rest
        return [level, headers, requestId] as const
      })
    const [[level, granted, requestId] = [], [, next] = []] = told('lease_granted')
    assert.deepEqual([level, requestId], ['info', 'first'])
    const { waitedMs, waitedForOlderMs, ...rest } = granted ?? {}
    assert.ok(Number.isInteger(waitedMs) && Number.isInteger(waitedForOlderMs))
    assert.deepEqual(rest, {
      event: 'lease_granted',
      scope: SCOPE,
      token: '1',
      holder: 'a',
      ttlMs: 100,
    })
    assert.deepEqual([next?.['token'], next?.['from'], next?.['holder']], ['2', '1', 'b'])

    const { heldMs, ...expired } = told('lease_expired')[0]?.[1] ?? {}
    assert.deepEqual(expired, { event: 'lease_expired', scope: SCOPE, token: '1', holder: 'a' })
    assert.ok(Number(heldMs) >= 100)
    const { heldMs: whole, ...released } = told('lease_released')[0]?.[1] ?? {}
    assert.deepEqual(released, { event: 'lease_released', scope: SCOPE, token: '2', holder: 'b' })
    assert.ok(Number.isInteger(whole))

    const [[staleLevel, stale] = []] = told('stale_write')
    assert.equal(staleLevel, 'warn')
    assert.deepEqual([stale?.['token'], stale?.['highest']], ['1', '2'])
    const [[unissuedLevel, bare] = [], [, borrowed] = []] = told('unissued_write')
    assert.equal(unissuedLevel, 'warn')
    const { reason, ...about } = bare ?? {}
    assert.match(String(reason), /only a number/)
    assert.match(String(borrowed?.['reason']), /belongs to another scope/)
    const route = '/jobs/{job}/**'
    assert.deepEqual(about, {
      event: 'unissued_write',
      mode: 'enforce',
      route,
      scope: SCOPE,
      token: '7',
      highest: '2',
      method: 'PUT',
      path: '/jobs/17/state',
      remote: '127.0.0.1',
    })
    const { scope, token, path } = borrowed ?? {}
    assert.deepEqual([scope, token, path], ['/jobs/18', '2', '/jobs/18/state'])
  })

  test('no lease id is ever logged, at the finest level too', async (t) => {
    const { port, proxy } = await start(t, { log: { level: 'trace' } })
    const ids: string[] = []
    const { lease } = await leased(port, { scope: SCOPE, ttl: '1h' })
    ids.push(lease)
    await renew(port, lease)
    await renew(port, `${lease}x`)
    await request(port, { path: `/_fencing/leases/${lease}` })
    await request(port, { method: 'PUT', path: `/_fencing/leases/${lease}/x`, token: 1 })
    await request(port, { method: 'POST', path: `//_fencing/leases/${lease}/renew` })
    await release(port, lease)
    await release(port, lease)
    await renew(port, lease)
    ids.push((await leased(port, { scope: SCOPE, ttl: '100ms' })).lease)
    await until(() => proxy.events('lease_expired').length === 1)
    const [failed] = proxy.events('lease_renewal_failed')
    assert.equal(failed?.['level'], 'warn')
    await proxy.close()
    const log = JSON.stringify(proxy.log)
    for (const id of ids) assert.ok(!log.includes(id))
  })
})
