/** An explicit `takeoverTimeout` is one deadline for a whole acquisition. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { isBusy } from '../../src/client/acquire.ts'
import { FencingClient, LeaseUnavailableError } from '../../src/client/client.ts'
import type { Overrides } from '../support/config.ts'
import { lookUp } from '../support/lease/asks.ts'
import { blockScope, startFailingUpstream } from '../support/lease/blocked.ts'
import { until } from '../support/poll.ts'
import { startProxy } from '../support/proxy.ts'
import { startRelay } from './relay.ts'

const scope = '/jobs/17'

async function start(t: TestContext, takeoverTimeout?: string, overrides: Overrides = {}) {
  const proxy = await startProxy(t, await startFailingUpstream(t), { leases: {}, ...overrides })
  await blockScope(proxy.port, scope)
  const relay = await startRelay(t, proxy.port)
  /** The `Prefer` of each request for a lease. */
  const preferred: (string | null)[] = []
  const client = new FencingClient(relay.url, {
    takeoverTimeout,
    fetch(url, init) {
      if (init?.body !== undefined) preferred.push(new Headers(init.headers).get('Prefer'))
      return fetch(url, init)
    },
  })
  return { proxy, relay, client, preferred }
}

test('with 0s, a worker skips a blocked scope after one request, and gets a free one', async (t) => {
  const { relay, client, preferred } = await start(t, '0s')
  await assert.rejects(client.acquire({ scope }), isBusy)
  assert.match(String(relay.requests.at(-1)), /^DELETE/)
  assert.deepEqual(preferred, ['wait=0'])
  await client.withLease({ scope: '/jobs/18' }, () => undefined)
})

test('the scopes of a group share the deadline', async (t) => {
  const { proxy, client, preferred } = await start(t, '1m')
  const working = client.withLeases({ scopes: [scope, '/jobs/18'] }, () => undefined)
  await delay(1_000)
  proxy.clock.skip(61_000)
  await working
  assert.equal(preferred[0], 'wait=60')
  assert.match(String(preferred.at(-1)), /^wait=[1-5]\d$/)
})

test('a group does not wait beyond its deadline for a silent proxy to confirm its releases', async (t) => {
  const { proxy, relay } = await start(t)
  const releases: AbortSignal[] = []
  const client = new FencingClient(relay.url, {
    takeoverTimeout: '0s',
    fetch(url, { signal = null, ...init } = {}) {
      if (init.method === 'DELETE' && signal !== null) releases.push(signal)
      return fetch(url, { ...init, signal })
    },
  })
  relay.loses = () => relay.requests.length > 1
  const acquiring = client.acquireLeases({ scopes: ['/jobs/18', '/jobs/19'], ttl: '1h' })
  await assert.rejects(acquiring, LeaseUnavailableError)
  // The first DELETE cancels the second request. The next releases the first scope.
  assert.equal(releases[1]?.aborted, false)
  await until(async () => (await lookUp(proxy.port, '/jobs/18')).status === 404)
})

test('a longer wait wins', async (t) => {
  const { proxy, client, preferred } = await start(t, '0s')
  const working = client.withLease({ scope, wait: '1m', onWait: () => undefined }, () => undefined)
  await until(() => preferred.length > 0)
  proxy.clock.skip(61_000)
  await working
  assert.deepEqual(preferred, ['wait=60'])
})

test("the client asks again if the proxy's takeoverTimeout ends before its own", async (t) => {
  const { proxy, client, preferred } = await start(t, '1h', { fence: { takeoverTimeoutMs: 0 } })
  const working = client.withLease({ scope, ttl: '1h' }, () => undefined)
  await until(() => proxy.events('lease_abandoned').length > 0 || preferred.length > 1)
  proxy.clock.skip(61_000)
  await working
  assert.deepEqual(new Set(preferred), new Set(['wait=240']))
})

test('a request whose response is lost is not repeated after the deadline, and leaves no lease', async (t) => {
  const { proxy, relay, client, preferred } = await start(t, '0s')
  relay.loses = (line) => line.startsWith('POST')
  await assert.rejects(client.acquire({ scope: '/jobs/18', ttl: '1h' }), LeaseUnavailableError)
  assert.equal(preferred.length, 1)
  await until(async () => (await lookUp(proxy.port, '/jobs/18')).status === 404)
})

test('without the option, the proxy decides how long a request waits', async (t) => {
  const { proxy, client, preferred } = await start(t)
  const working = client.withLease({ scope }, () => undefined)
  await until(() => preferred.length > 0)
  proxy.clock.skip(61_000)
  await working
  assert.deepEqual(preferred, [null])
})
