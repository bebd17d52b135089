import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { inspect } from 'node:util'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import {
  FencingClient,
  LeaseHeldError,
  LeaseLostError,
  LeaseRequestError,
  LeaseUnavailableError,
  type Lease,
  type LossReason,
} from '../../src/client/client.ts'
import { API_ERRORS, respondWithError } from '../support/forwarded.ts'
import { freePort } from '../support/free-port.ts'
import { ROUTE, SHORT_TIMEOUT } from '../support/config.ts'
import { gate } from '../support/gate.ts'
import { until } from '../support/poll.ts'
import { startProxy, type TestProxy } from '../support/proxy.ts'
import { request, write } from '../support/request.ts'
import { startUpstream, type Upstream, type Seen } from '../support/upstream.ts'
import { numberOf } from '../support/lease/asks.ts'
import { startRelay, type Relay } from './relay.ts'

/** The client library against the real service, over a network that the test can disturb. */

const SCOPE = '/jobs/17'

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc') as () => void

interface Site {
  readonly upstream: Upstream
  readonly proxy: TestProxy
  readonly relay: Relay
  /** Through the relay. */
  readonly client: FencingClient
  /** Straight to the sidecar. */
  readonly other: FencingClient
}

async function startSite(
  t: TestContext,
  response?: Parameters<typeof startUpstream>[1],
  // An upstream that does not respond stays silent for longer than a test may take.
  upstream = { responseTimeoutMs: 120_000 },
): Promise<Site> {
  const upstreamServer = await startUpstream(t, response)
  const proxy = await startProxy(t, upstreamServer.url, { leases: {}, upstream })
  const relay = await startRelay(t, proxy.port)
  const client = new FencingClient(relay.url)
  const other = new FencingClient(`http://127.0.0.1:${proxy.port}`)
  return { upstream: upstreamServer, proxy, relay, client, other }
}

async function isHeld(port: number): Promise<boolean> {
  const { status } = await request(port, { path: `/_fencing/leases?scope=${SCOPE}` })
  return status === 200
}

/** Ends the lease at the service, as if it had expired there. The client is not told. */
async function revoke({ relay, proxy }: Site): Promise<void> {
  await until(() => relay.requests.some((line) => line.endsWith('/renew')), 'a renewal')
  const [, id = ''] = /leases\/([^/]+)\/renew/.exec(relay.requests.join('\n')) ?? []
  const { status } = await request(proxy.port, {
    method: 'DELETE',
    path: `/_fencing/leases/${id}`,
  })
  assert.equal(status, 204)
}

/** The body with which a service issues a lease. */
function grant(scope: string, ttl: string): Record<string, string> {
  return { lease: 'l', token: '7', scope, ttl }
}

function grantOf(scope: string, ttl: string): string {
  return JSON.stringify(grant(scope, ttl))
}

/** A lease from a service that grants every request and leaves all others to `respond`. */
async function grantedBy(
  t: TestContext,
  scope: string,
  respond: (seen: Seen) => void,
): Promise<Lease> {
  let lease: Lease | undefined
  t.after(() => lease?.release())
  const upstream = await startUpstream(t, (seen) => {
    if (seen.method === 'DELETE') seen.res.writeHead(204).end()
    else if (seen.url.startsWith('/_fencing')) seen.res.writeHead(201).end(grantOf(scope, '1h'))
    else respond(seen)
  })
  return (lease = await new FencingClient(upstream.url).acquire({ scope }))
}

/** Endless spaces, which JSON allows. */
function endless(): Readable {
  const blanks = Buffer.alloc(16_384, ' ')
  return new Readable({
    read() {
      this.push(blanks)
    },
  })
}

function isNoResponse(error: unknown): error is LeaseUnavailableError {
  assert.ok(error instanceof LeaseUnavailableError, String(error))
  return true
}

function lost(why: LossReason): (error: unknown) => true {
  return (error) => {
    assert.ok(error instanceof LeaseLostError, String(error))
    assert.equal(error.why, why)
    return true
  }
}

/** Resolves to the loss of the lease. Fails if it is not lost soon. */
async function loss(lease: Lease): Promise<LeaseLostError> {
  const { signal } = lease
  if (!signal.aborted) await once(signal, 'abort')
  assert.ok(signal.reason instanceof LeaseLostError)
  return signal.reason
}

describe('a lease that is held', { timeout: 600_000 }, () => {
  test('writes carry its token, relative targets go to the sidecar, and the end of the work releases it', async (t) => {
    const { client, upstream, proxy } = await startSite(t)
    const token = await client.withLease({ scope: SCOPE, ttl: '5s' }, async (lease) => {
      assert.equal(lease.scope, SCOPE)
      const response = await lease.fetch('/jobs/17/state', { method: 'PUT', body: 'done' })
      assert.equal(response.status, 200)
      assert.equal(response.headers.get('Fencing-Result'), 'accepted')
      assert.equal(await response.text(), 'done')
      assert.ok(await isHeld(proxy.port))
      return lease.token
    })
    assert.match(token, /^\d+~/)
    assert.deepEqual(
      upstream.seen.map(({ method, url, headers, body }) => [
        method,
        url,
        headers['fencing-token'],
        body,
      ]),
      [['PUT', '/jobs/17/state', numberOf(token), 'done']],
    )
    assert.equal(await isHeld(proxy.port), false)
  })

  test('it lives for many TTLs, by renewals at about a third of one', async (t) => {
    const { client, proxy, relay, upstream } = await startSite(t)
    const began = performance.now()
    const lease = await client.acquire({ scope: SCOPE, ttl: '2s' })
    await until(() => relay.requests.filter((line) => line.endsWith('/renew')).length >= 8)
    // One is due every 533 to 667 ms.
    assert.ok(performance.now() - began > 8 * 500)
    assert.equal(lease.signal.aborted, false)
    assert.ok(await isHeld(proxy.port))
    await lease.fetch('/jobs/17', { method: 'POST' })
    assert.equal(upstream.seen[0]?.headers['fencing-token'], numberOf(lease.token))
    await lease.release()
  })

  test('release is idempotent, aborts requests in flight, and nothing starts after it', async (t) => {
    const { client, upstream, proxy, relay } = await startSite(t, () => undefined)
    const lease = await client.acquire({ scope: SCOPE })
    const writing = lease.fetch('/jobs/17', { method: 'PUT', body: 'x' })
    const rejected = assert.rejects(writing, lost('released'))
    await until(() => upstream.seen.length === 1)
    await Promise.all([lease.release(), lease.release()])
    await lease.release()
    await rejected
    assert.equal((await loss(lease)).why, 'released')
    await assert.rejects(lease.fetch('/jobs/17', { method: 'PUT' }), lost('released'))
    assert.equal(upstream.seen.length, 1)
    assert.equal(relay.requests.filter((line) => line.startsWith('DELETE')).length, 1)
    assert.equal(await isHeld(proxy.port), false)
  })

  test('it is released when the function throws, and the error is the function’s', async (t) => {
    const { client, proxy } = await startSite(t)
    const error = new Error('of the work')
    await assert.rejects(
      client.withLease({ scope: SCOPE }, () => {
        throw error
      }),
      error,
    )
    assert.equal(await isHeld(proxy.port), false)
  })

  test('a release that fails hides neither the result nor the error of the function', async (t) => {
    const { client, proxy, relay } = await startSite(t)
    const error = new Error('of the work')
    const terms = { scope: SCOPE, ttl: '1s', wait: '3s' }
    const result = client.withLease(terms, () => {
      relay.loses = () => true
      return 'result'
    })
    assert.equal(await result, 'result')
    relay.loses = () => false
    const failing = client.withLease(terms, async () => {
      await proxy.close()
      throw error
    })
    await assert.rejects(failing, error)
  })

  test('an explicit release without a response fails with its own type of error', async (t) => {
    const { client, proxy } = await startSite(t)
    const lease = await client.acquire({ scope: SCOPE, ttl: '400ms' })
    await proxy.close()
    await assert.rejects(lease.release(), LeaseUnavailableError)
  })

  test('"await using" releases it', async (t) => {
    const { client, proxy } = await startSite(t)
    {
      await using lease = await client.acquire({ scope: SCOPE })
      assert.ok(await isHeld(proxy.port))
      assert.equal(lease.signal.aborted, false)
    }
    assert.equal(await isHeld(proxy.port), false)
  })
})

describe('a lease that is lost', { timeout: 600_000 }, () => {
  test('410 on renewal: the signal and requests in flight are aborted', async (t) => {
    const site = await startSite(t, () => undefined)
    const lease = await site.client.acquire({ scope: SCOPE, ttl: '1500ms' })
    const writing = assert.rejects(lease.fetch('/jobs/17', { method: 'PUT' }), lost('over'))
    await revoke(site)
    const error = await loss(lease)
    assert.equal(error.why, 'over')
    assert.equal(error.scope, SCOPE)
    assert.equal(error.token, numberOf(lease.token), 'errors are logged, so it has no seal')
    assert.ok(!inspect(error).includes('~'))
    await writing
    await assert.rejects(lease.fetch('/jobs/17', { method: 'PUT' }), lost('over'))
    assert.equal(site.upstream.seen.length, 1)
  })

  test('a write that is refused as stale loses the lease, and the error has the explanation of the sidecar', async (t) => {
    const site = await startSite(t)
    const lease = await site.client.acquire({ scope: SCOPE, ttl: '3s' })
    await revoke(site)
    const next = await site.other.acquire({ scope: SCOPE })
    await assert.rejects(lease.fetch('/jobs/17', { method: 'PUT', body: 'late' }), (error) => {
      assert.ok(error instanceof LeaseLostError)
      assert.equal(error.why, 'stale')
      assert.match(error.problem?.detail ?? '', /newer owner/)
      return true
    })
    assert.equal((await loss(lease)).why, 'stale')
    await assert.rejects(lease.fetch('/jobs/17', { method: 'PUT', body: 'again' }), lost('stale'))
    assert.equal(site.relay.requests.filter((line) => line.startsWith('PUT')).length, 1)
    assert.equal(site.upstream.seen.length, 0)
    await next.release()
  })

  test('a write that is overtaken during its upload loses the lease as superseded', async (t) => {
    const site = await startSite(t, undefined, SHORT_TIMEOUT.upstream)
    const lease = await site.client.acquire({ scope: SCOPE, ttl: '3s' })
    const body = new ReadableStream({ start: (to) => to.enqueue(new TextEncoder().encode('part')) })
    const writing = lease.fetch('/jobs/17', {
      method: 'PUT',
      body,
      headers: { Incremental: '?1' },
      duplex: 'half',
    })
    const rejected = assert.rejects(writing, lost('superseded'))
    await until(() => site.upstream.seen.length === 1)
    await revoke(site)
    const next = await site.other.acquire({ scope: SCOPE })
    const write = await next.fetch('/jobs/17', { method: 'PUT', body: 'new' })
    assert.equal(write.status, 200)
    await rejected
    assert.equal((await loss(lease)).why, 'superseded')
    await next.release()
  })

  test('other 409s, and refusals that do not mean a newer owner, are ordinary responses', async (t) => {
    const { client } = await startSite(t, ({ res }) => {
      res.writeHead(409, { 'Fencing-Result': 'stale' }).end('conflict')
    })
    const lease = await client.acquire({ scope: SCOPE })
    const conflict = await lease.fetch('/jobs/17', { method: 'PUT' })
    assert.equal(conflict.status, 409)
    assert.equal(await conflict.text(), 'conflict')
    const elsewhere = await lease.fetch('/jobs/18', { method: 'PUT' })
    assert.equal(elsewhere.status, 403)
    assert.equal(lease.signal.aborted, false)
    await lease.release()
  })

  test("the API's error for a write that looks stale is returned whole, and the lease lasts", async (t) => {
    const api = await startUpstream(t, respondWithError)
    const { port } = await startProxy(t, api.url, {
      leases: {},
      routes: [{ ...ROUTE, mode: 'observe' }],
    })
    const client = new FencingClient(`http://127.0.0.1:${port}`)
    const earlier = await client.withLease({ scope: SCOPE }, ({ token }) => token)
    await using lease = await new FencingClient(`http://127.0.0.1:${port}`, {
      fetch(url, init) {
        if (init?.method === 'PUT') (init.headers as Headers).set('Fencing-Token', earlier)
        return fetch(url, init)
      },
    }).acquire({ scope: SCOPE })
    for (const [name, [status, , body]] of Object.entries(API_ERRORS)) {
      const response = await lease.fetch(`${SCOPE}/${name}`, { method: 'PUT' })
      assert.equal(response.headers.get('Fencing-Result'), 'stale')
      await delay(0)
      collectGarbage()
      await delay(0)
      assert.deepEqual([response.status, await response.text()], [status, body])
    }
    assert.equal(lease.signal.aborted, false)
  })

  for (const cacheControl of ['no-store', 'private']) {
    test(`if a problem's body stalls, its head decides: ${cacheControl}`, async (t) => {
      const lease = await grantedBy(t, SCOPE, ({ res }) => {
        res.writeHead(409, {
          'Content-Type': 'application/problem+json',
          'Cache-Control': cacheControl,
          'X-Request-Id': '1',
          'Fencing-Result': 'stale',
          'Fencing-Scope': SCOPE,
        })
        res.write('{')
      })
      const writing = lease.fetch('/', { method: 'PUT' })
      if (cacheControl === 'no-store') return assert.rejects(writing, lost('stale'))
      const reading = assert.rejects((await writing).text())
      collectGarbage()
      await lease.release()
      await reading
    })
  }

  test('a write to another scope is refused, does not affect this lease, and the response is returned', async (t) => {
    const { client, proxy } = await startSite(t)
    const lease = await client.acquire({ scope: SCOPE })
    const elsewhere = await lease.fetch('/jobs/18', { method: 'PUT' })
    assert.equal(elsewhere.headers.get('Fencing-Result'), 'unissued')
    const { scope } = (await elsewhere.json()) as { scope: string }
    assert.equal(scope, '/jobs/18')
    assert.equal(lease.signal.aborted, false)
    await lease.fetch('/jobs/17', { method: 'PUT' })
    assert.ok(await isHeld(proxy.port))
    await lease.release()
  })

  test('the scope of a refusal is compared decoded', async (t) => {
    const headers = { 'Fencing-Result': 'stale', 'Fencing-Scope': '' }
    const lease = await grantedBy(
      t,
      '/jobs/ä b',
      ({ res }) => void res.writeHead(409, headers).end(),
    )
    for (const other of ['', '/jobs/%', '/jobs/%C3%A4', '/jobs/%25C3%25A4%2520b', '%ff']) {
      headers['Fencing-Scope'] = other
      assert.equal((await lease.fetch('/', { method: 'PUT' })).status, 409)
      assert.equal(lease.signal.aborted, false, other)
    }
    headers['Fencing-Scope'] = '/jobs/%C3%A4%20b'
    await assert.rejects(lease.fetch('/', { method: 'PUT' }), lost('stale'))
  })

  const BODIES: Readonly<Record<string, (res: ServerResponse) => void>> = {
    stalls: (res) => void res.write('{"detail":'),
    breaks: (res) => {
      res.write('{"detail":')
      setImmediate(() => res.destroy())
    },
    'never ends': (res) => void endless().pipe(res),
    'is no JSON': (res) => void res.end('late'),
  }
  for (const [name, response] of Object.entries(BODIES)) {
    test(`the head of a refusal is enough: the lease is lost even if the body ${name}`, async (t) => {
      const lease = await grantedBy(t, SCOPE, ({ url, res }) => {
        if (url === '/slow') return
        res.writeHead(409, { 'Fencing-Result': 'superseded', 'Fencing-Scope': SCOPE })
        res.flushHeaders()
        response(res)
      })
      const slow = assert.rejects(lease.fetch('/slow', { method: 'PUT' }), lost('superseded'))
      const refused = assert.rejects(lease.fetch('/', { method: 'PUT' }), lost('superseded'))
      await slow
      assert.ok(lease.signal.aborted)
      // The loss aborts other requests at once, without waiting for the explanation.
      if (name === 'stalls') assert.equal(await Promise.race([refused, delay(0, 'waits')]), 'waits')
      await refused
    })
  }

  test('after a lost response the renewal is tried again, and the lease lives on', async (t) => {
    const { client, relay, proxy } = await startSite(t)
    const lease = await client.acquire({ scope: SCOPE, ttl: '2s' })
    await until(() => relay.requests.length > 1, 'the first renewal')
    const heard = relay.requests.length
    relay.loses = () => relay.requests.length === heard + 1
    await until(() => relay.requests.length > heard + 1, 'the next renewal, and a second try of it')
    await until(() => relay.requests.length > heard + 5, 'renewals for more than a TTL')
    assert.equal(lease.signal.aborted, false)
    assert.ok(await isHeld(proxy.port))
    await lease.release()
  })

  test('if no response arrives, the client’s own clock ends the lease, though the service still counts it as held', async (t) => {
    const { relay, proxy } = await startSite(t, () => undefined)
    const client = new FencingClient(relay.url, { releaseOnExpiry: false })
    const acquiring = performance.now()
    const lease = await client.acquire({ scope: SCOPE, ttl: '1200ms' })
    relay.loses = () => true
    const writing = assert.rejects(lease.fetch('/jobs/17', { method: 'PUT' }), lost('expired'))
    const error = await loss(lease)
    const heldMs = performance.now() - acquiring
    assert.equal(error.why, 'expired')
    assert.ok(error.cause instanceof LeaseUnavailableError, 'it says why no renewal succeeded')
    assert.ok(heldMs >= 1_195, `${heldMs} ms`)
    assert.ok(await isHeld(proxy.port), 'renewed there by requests whose responses were lost')
    await writing
  })

  test('a response after the end does not bring the lease back', async (t) => {
    const held = gate()
    const upstream = await startUpstream(t)
    const proxy = await startProxy(t, upstream.url, { leases: {} })
    let renewals = 0
    // After a slow grant, `acquire` itself renews the lease.
    let isAcquired = false
    const slow: typeof fetch = async (...args) => {
      const response = await fetch(...args)
      if (!isAcquired || !response.url.endsWith('/renew')) return response
      renewals++
      // The response is already complete, so no signal can abort it.
      const whole = Response.json(await response.json())
      await held.promise
      return whole
    }
    const client = new FencingClient(`http://127.0.0.1:${proxy.port}`, { fetch: slow })
    const lease = await client.acquire({ scope: SCOPE, ttl: '1s' })
    isAcquired = true
    assert.equal((await loss(lease)).why, 'expired')
    held.open()
    await delay(600) // longer than from one renewal to the next
    assert.equal(renewals, 1)
    assert.equal((await loss(lease)).why, 'expired')
    await lease.release()
  })

  test('a response from something other than the service does not prolong a lease', async (t) => {
    const proxied = await startSite(t)
    // On a busy machine, `acquire` itself renews.
    let isAcquired = false
    const elsewhere: typeof fetch = async (input, init) => {
      const response = await fetch(input, init)
      if (!isAcquired || !response.url.endsWith('/renew')) return response
      return Response.json({ lease: 'another', token: '1', scope: SCOPE, ttl: '1h' })
    }
    const client = new FencingClient(proxied.relay.url, { fetch: elsewhere })
    const lease = await client.acquire({ scope: SCOPE, ttl: '1s' })
    isAcquired = true
    assert.equal((await loss(lease)).why, 'expired')
  })
})

describe('asking for a lease', { timeout: 600_000 }, () => {
  test('while it is held: refused with the holder and a time; with a wait: in turn', async (t) => {
    const { client, other } = await startSite(t)
    const first = await client.acquire({ scope: SCOPE, ttl: '3s', holder: 'worker A' })
    await assert.rejects(other.acquire({ scope: SCOPE }), (error) => {
      assert.ok(error instanceof LeaseHeldError, String(error))
      assert.match(error.detail, /worker A/)
      assert.match(error.message, /\/jobs\/17.*worker A/)
      assert.equal(error.scope, SCOPE)
      assert.equal(error.retryAfterMs, 3_000)
      return true
    })
    await assert.rejects(other.acquire({ scope: SCOPE, wait: '50ms' }), LeaseHeldError)
    const second = other.acquire({ scope: SCOPE, wait: '10s' })
    await first.release()
    assert.ok(BigInt(numberOf((await second).token)) > BigInt(numberOf(first.token)))
    await (await second).release()
  })

  test('after a wait longer than the TTL the lease is renewed at once, so that it begins fresh', async (t) => {
    const { client, other, relay, proxy } = await startSite(t)
    const first = await other.acquire({ scope: SCOPE, ttl: '3s' })
    const second = client.acquire({ scope: SCOPE, ttl: '1500ms', wait: '10s' })
    const began = performance.now()
    await until(
      () => relay.requests.length === 1 && performance.now() - began > 1_600,
      'a long wait',
    )
    await first.release()
    const lease = await second
    assert.equal(lease.signal.aborted, false)
    assert.equal(relay.requests.filter((line) => line.endsWith('/renew')).length, 1)
    assert.ok(await isHeld(proxy.port))
    await lease.release()
  })

  test('a signal ends the wait and gives up the place in the queue', async (t) => {
    const { client, other, proxy } = await startSite(t)
    const first = await other.acquire({ scope: SCOPE, ttl: '5s' })
    const leaving = new AbortController()
    const second = client.acquire({ scope: SCOPE, wait: '10s', signal: leaving.signal })
    const reason = new Error('changed its mind')
    const rejected = assert.rejects(second, reason)
    leaving.abort(reason)
    await rejected
    await first.release()
    await until(async () => !(await isHeld(proxy.port)), 'nobody holds it')
    await (await other.acquire({ scope: SCOPE })).release()
  })

  test('a signal while the grant is on its way back releases it', async (t) => {
    const { client, other, relay, proxy } = await startSite(t)
    relay.loses = (line) => line === 'POST /_fencing/leases'
    const leaving = new AbortController()
    const acquiring = client.acquire({ scope: SCOPE, ttl: '10m', signal: leaving.signal })
    await until(() => isHeld(proxy.port))
    leaving.abort()
    await assert.rejects(acquiring, { name: 'AbortError' })
    await until(async () => !(await isHeld(proxy.port)))
    assert.match(await other.withLease({ scope: SCOPE }, ({ token }) => token), /^2~/)
  })

  test('a signal during the renewal after a wait gives the lease back', async (t) => {
    const { client, other, relay, proxy } = await startSite(t)
    relay.loses = (line) => line.endsWith('/renew')
    const leaving = new AbortController()
    const first = await other.acquire({ scope: SCOPE, ttl: '3s' })
    const second = client.acquire({ scope: SCOPE, ttl: '2s', wait: '10s', signal: leaving.signal })
    const rejected = assert.rejects(second, { name: 'AbortError' })
    await until(() => relay.requests.length === 1)
    // After a wait of a third of its TTL, a lease is renewed before it is handed out.
    await delay(700)
    await first.release()
    await until(() => relay.requests.length > 1, 'its renewal')
    leaving.abort()
    await rejected
    await until(() => relay.requests.some((line) => line.startsWith('DELETE')), 'given back')
    await until(async () => !(await isHeld(proxy.port)), 'free')
  })

  test('a refused request carries the service’s message', async (t) => {
    const { client, proxy } = await startSite(t)
    await assert.rejects(client.acquire({ scope: SCOPE, ttl: '15' }), (error) => {
      assert.ok(error instanceof LeaseRequestError)
      assert.equal(error.status, 400)
      assert.match(error.message, /ttl must be a duration .*15s/)
      return true
    })
    const misplaced = new FencingClient(`http://127.0.0.1:${proxy.port}`, { prefix: '/leases' })
    await assert.rejects(misplaced.acquire({ scope: SCOPE }), LeaseRequestError)
  })

  test('a missing service, a failing one and something else are told apart', async (t) => {
    const nobody = new FencingClient(`http://127.0.0.1:${await freePort()}`)
    await assert.rejects(nobody.acquire({ scope: SCOPE }), (error) => {
      assert.ok(error instanceof LeaseUnavailableError)
      assert.equal(error.status, undefined)
      assert.equal(((error.cause as Error).cause as { code?: string }).code, 'ECONNREFUSED')
      return true
    })
    const failing = await startUpstream(t, ({ res, url }) => {
      res.writeHead(url.startsWith('/none') ? 200 : 503).end('{"detail":"Try again."}')
    })
    await assert.rejects(new FencingClient(failing.url).acquire({ scope: SCOPE }), (error) => {
      assert.ok(error instanceof LeaseUnavailableError)
      assert.equal(error.status, 503)
      assert.match(error.message, /Try again\./)
      return true
    })
    const none = new FencingClient(failing.url, { prefix: '/none' })
    await assert.rejects(none.acquire({ scope: SCOPE }), LeaseUnavailableError)
  })

  test('a wait of many minutes is split into several requests', async (t) => {
    const upstream = await startUpstream(t, ({ res }) => void res.writeHead(409).end())
    const client = new FencingClient(upstream.url)
    await assert.rejects(client.acquire({ scope: SCOPE, wait: '9m' }), LeaseHeldError)
    const waits = upstream.seen.map(({ body }) => (JSON.parse(body) as { wait: string }).wait)
    assert.deepEqual(
      waits.map((wait) => Math.round(Number.parseInt(wait) / 60_000)),
      [4, 4, 1],
    )
  })
})

describe('a lease that waits for older writes', { timeout: 600_000 }, () => {
  test('the client waits for the response as long as the service does', async (t) => {
    const responses: ServerResponse[] = []
    const upstream = await startUpstream(t, ({ res }) => void responses.push(res))
    const proxy = await startProxy(t, upstream.url, { leases: {} })
    const client = new FencingClient(`http://127.0.0.1:${proxy.port}`)
    const first = await client.acquire({ scope: SCOPE })
    const old = write(proxy.port, first.token)
    await until(() => responses.length === 1)
    await first.release()
    const next = client.acquire({ scope: SCOPE })
    // Longer than the client waits for any other response.
    await Promise.race([next, delay(10_500)])
    responses[0]?.end()
    await old
    await (await next).release()
  })

  test('in a wait of many minutes, a part that was too short for older writes is no end', async (t) => {
    const upstream = await startUpstream(t, ({ method, res }) => {
      if (method === 'DELETE') res.writeHead(204).end()
      else if (upstream.seen.length === 1) res.writeHead(503).end('{}')
      else res.writeHead(201).end(grantOf(SCOPE, '15s'))
    })
    const lease = await new FencingClient(upstream.url).acquire({ scope: SCOPE, wait: '9m' })
    assert.equal(upstream.seen.length, 2)
    await lease.release()
  })
})

describe(
  'a response of which only the head is complete',
  { timeout: 600_000, concurrency: true },
  () => {
    const BODIES: Readonly<Record<string, (res: ServerResponse) => void>> = {
      stalls: (res) => void res.write('{"lease":'),
      'never ends': (res) => void endless().pipe(res),
      drips: (res) => {
        const drip = setInterval(() => res.write(' '), 50)
        res.on('close', () => clearInterval(drip))
      },
    }
    for (const [name, response] of Object.entries(BODIES)) {
      test(`a body that ${name}: acquire, renewal and release end, and so does the connection`, async (t) => {
        let isWell = false
        // Also on a busy machine, a renewal must have failed before the lease is over.
        const ttl = '6s'
        const upstream = await startUpstream(t, ({ res }) => {
          if (isWell) return void res.writeHead(201).end(grantOf(SCOPE, ttl))
          // The repeated acquire need not take as long again.
          if (upstream.seen.length === 2) return void res.writeHead(500).end()
          res.writeHead(200)
          res.flushHeaders()
          response(res)
          // Collect weakly referenced objects while the client waits, as happens within minutes in a real program.
          setTimeout(collectGarbage, 200)
        })
        const client = new FencingClient(upstream.url, { takeoverTimeout: '0s' })
        const areBroken = () =>
          upstream.seen.every(({ res, broken }) => res.writableEnded || broken)
        await assert.rejects(client.acquire({ scope: SCOPE }), isNoResponse)
        await until(areBroken, 'aborted')
        isWell = true
        const lease = await client.acquire({ scope: SCOPE, ttl })
        isWell = false
        const { why, cause } = await loss(lease)
        assert.equal(why, 'expired')
        assert.ok(isNoResponse(cause))
        if (name === 'never ends') assert.ok(cause.cause instanceof RangeError, 'by its size')
        await assert.rejects(lease.release(), isNoResponse)
        isWell = true
        await until(areBroken, 'aborted')
      })
    }
  },
)

describe('odd responses', { timeout: 600_000 }, () => {
  test('a signal ends a request even while its body stalls', async (t) => {
    const upstream = await startUpstream(t, ({ res }) => void res.writeHead(200).write(' '))
    const leaving = new AbortController()
    const { signal } = leaving
    const rejected = assert.rejects(
      new FencingClient(upstream.url).acquire({ scope: SCOPE, signal }),
      { name: 'AbortError' },
    )
    await until(() => upstream.seen.length === 1 && upstream.seen[0]?.res.headersSent === true)
    leaving.abort()
    await rejected
  })

  test('a Retry-After that is not a number of seconds counts as one second', async (t) => {
    let header = ''
    const upstream = await startUpstream(t, ({ res }) => {
      res.writeHead(409, { 'Retry-After': header }).end('{}')
    })
    const client = new FencingClient(upstream.url)
    for (const [said, ms] of Object.entries({
      '7': 7_000,
      '0': 0,
      soon: 1_000,
      '-1': 1_000,
      '1e9': 1_000,
      '': 1_000,
      'Wed, 21 Oct 2026 07:28:00 GMT': 1_000,
    })) {
      header = said
      await assert.rejects(client.acquire({ scope: SCOPE }), (error) => {
        assert.ok(error instanceof LeaseHeldError, String(error))
        assert.equal(error.retryAfterMs, ms, said)
        return true
      })
    }
  })

  test('a lease id stays one segment of the path, whatever it contains', async (t) => {
    const id = '../a?b#c/é'
    const upstream = await startUpstream(t, ({ method, res }) => {
      if (method === 'DELETE') res.writeHead(204).end()
      else res.writeHead(200).end(JSON.stringify({ ...grant(SCOPE, '300ms'), lease: id }))
    })
    const lease = await new FencingClient(upstream.url).acquire({ scope: SCOPE, ttl: '300ms' })
    await until(() => upstream.seen.length > 1, 'a renewal')
    await lease.release()
    const path = `/_fencing/leases/${encodeURIComponent(id)}`
    assert.equal(upstream.seen[1]?.url, `${path}/renew`)
    assert.equal(upstream.seen.at(-1)?.url, path)
  })

  test('a token is sent exactly as it was issued; without a token there is no lease', async (t) => {
    let token = ''
    const upstream = await startUpstream(t, ({ method, res }) => {
      if (method === 'PUT') res.end()
      else res.writeHead(201).end(JSON.stringify({ ...grant(SCOPE, '1s'), token }))
    })
    const client = new FencingClient(upstream.url)
    await assert.rejects(client.acquire({ scope: SCOPE }), isNoResponse)
    for (token of ['7', '2.7', '43~mB0xT-_q9', '007']) {
      const lease = await client.acquire({ scope: SCOPE })
      assert.equal(lease.token, token)
      await lease.fetch('/jobs/17', { method: 'PUT' })
      const sent = upstream.seen.findLast(({ method }) => method === 'PUT')
      assert.equal(sent?.headers['fencing-token'], token)
      await lease.release().catch(() => undefined)
    }
  })

  test('a release that keeps failing is given up after some seconds, however long the TTL is', async (t) => {
    const upstream = await startUpstream(t, ({ method, res }) => {
      if (method === 'DELETE') res.writeHead(503).end()
      else res.writeHead(201).end(grantOf(SCOPE, '24h'))
    })
    const lease = await new FencingClient(upstream.url).acquire({ scope: SCOPE })
    const began = performance.now()
    await assert.rejects(lease.release(), LeaseUnavailableError)
    const ms = performance.now() - began
    assert.ok(ms > 2_900, `${ms} ms`)
  })
})

describe('lease.fetch', { timeout: 600_000 }, () => {
  test('takes whatever fetch takes: URL objects, requests, and the caller’s own headers and signals', async (t) => {
    const { client, relay, upstream } = await startSite(t, ({ url, res }) => {
      if (!url.endsWith('/slow')) res.end('done')
    })
    const lease = await client.acquire({ scope: SCOPE })
    const url = new URL('/jobs/17/a?x=1', relay.url)
    await lease.fetch(url, { method: 'PUT', headers: { 'X-Own': 'a', 'Fencing-Token': '999' } })
    await lease.fetch(new Request(url, { method: 'POST', headers: { 'X-Own': 'b' }, body: 'b' }))
    assert.deepEqual(
      upstream.seen.map(({ method, url, headers, body }) => [
        method,
        url,
        headers['x-own'],
        headers['fencing-token'],
        body,
      ]),
      [
        ['PUT', '/jobs/17/a?x=1', 'a', numberOf(lease.token), ''],
        ['POST', '/jobs/17/a?x=1', 'b', numberOf(lease.token), 'b'],
      ],
    )
    for (const carry of ['init', 'request'] as const) {
      const leaving = new AbortController()
      const slow = { method: 'PUT', signal: leaving.signal }
      const writing =
        carry === 'init'
          ? lease.fetch('/jobs/17/slow', slow)
          : lease.fetch(new Request(new URL('/jobs/17/slow', relay.url), slow))
      const rejected = assert.rejects(writing, { name: 'AbortError' }, carry)
      leaving.abort()
      await rejected
    }
    assert.equal(lease.signal.aborted, false, 'the caller’s signal is not the lease’s')
    await lease.release()
  })

  test('the token is not sent to another origin, neither directly nor by a redirect', async (t) => {
    const elsewhere = await startUpstream(t)
    const { client } = await startSite(t, ({ res }) => {
      res.writeHead(307, { Location: `${elsewhere.url}/jobs/17` }).end()
    })
    const lease = await client.acquire({ scope: SCOPE })
    for (const target of [
      `${elsewhere.url}/jobs/17`,
      new URL(elsewhere.url),
      new Request(elsewhere.url),
      `//127.0.0.1:${elsewhere.port}/jobs/17`,
    ]) {
      await assert.rejects(lease.fetch(target, { method: 'PUT' }), TypeError)
    }
    const redirect = await lease.fetch('/jobs/17', { method: 'PUT', redirect: 'follow' })
    assert.equal(redirect.status, 307)
    assert.equal(elsewhere.seen.length, 0)
    await lease.release()
  })

  test('a base URL that is more than an origin is refused with an explanation', () => {
    for (const url of ['http://h/x', 'http://h/?x', 'http://h/#x', 'http://u:p@h/', 'file:///x']) {
      assert.throws(
        () => new FencingClient(url),
        (error) => {
          assert.ok(error instanceof TypeError)
          assert.match(error.message, /only a scheme, host and port/)
          assert.doesNotMatch(error.message, /u:p/)
          return true
        },
        url,
      )
    }
    for (const url of ['http://h', 'http://h/', 'HTTPS://H:443']) new FencingClient(url)
    assert.throws(() => new FencingClient('http://h', { takeoverTimeout: '30' }), TypeError)
  })

  test('the prefix, the token header and fetch can be replaced', async (t) => {
    const upstream = await startUpstream(t)
    const proxy = await startProxy(t, upstream.url, {
      leases: { prefix: '/own/leases' },
      token: { header: 'X-Token' },
    })
    const strict = function (this: unknown, ...args: Parameters<typeof fetch>) {
      // Browsers throw "Illegal invocation" here.
      assert.ok(this === undefined || this === globalThis)
      return fetch(...args)
    }
    const client = new FencingClient(`http://127.0.0.1:${proxy.port}`, {
      prefix: '/own/leases',
      tokenHeader: 'X-Token',
      fetch: strict,
    })
    const lease = await client.acquire({ scope: SCOPE })
    await lease.fetch('jobs/17', { method: 'PUT' })
    assert.equal(upstream.seen[0]?.headers['x-token'], numberOf(lease.token))
    await lease.release()
  })
})
