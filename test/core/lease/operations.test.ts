/** What the leader decides about a valid request, without a server: its terms, its scope's name, and its response. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Token } from '../../../src/model/token.ts'
import { Write } from '../../../src/core/fence/write.ts'
import type {
  LeaseEndpointDependencies,
  LeaseEndpointSettings,
} from '../../../src/core/lease/dependencies.ts'
import { NotLeader } from '../../../src/core/lease/leases.ts'
import {
  acquire,
  lookUp,
  release,
  renew,
  type ByLease,
  type ByScope,
} from '../../../src/core/lease/operations.ts'
import {
  ACQUIRE,
  LOOK_UP,
  RELEASE,
  RENEW,
  type AcquireBody,
} from '../../../src/core/lease/schemas.ts'
import { quoteDurations, termsOf } from '../../../src/core/lease/terms.ts'
import { MAX_SCOPE_BYTES } from '../../../src/core/routing/scope.ts'
import { embeddedMemory } from '../../support/store.ts'
import { Exchange, partial } from './exchange.ts'
import { calm, FENCE, LIMITS, Service } from './service.ts'

const SETTINGS: LeaseEndpointSettings = {
  prefix: '/_fencing',
  minTtlMs: 100,
  maxTtlMs: 60_000,
  defaultTtlMs: 15_000,
  clientTimeoutMs: 1_000,
  permissions: undefined,
}

describe('the terms of a request', () => {
  const read = (body: Partial<AcquireBody>, holder = 'h') =>
    termsOf({ scope: '/a', ...body }, holder, SETTINGS)
  const isRefused = (body: Partial<AcquireBody>, holder?: string) => 'error' in read(body, holder)

  test('a request gets what it asks for, or the defaults', () => {
    const defaults = { scope: '/a', holder: 'h', ttlMs: 15_000, waitMs: 0, retrySecret: undefined }
    assert.deepEqual(read({ ttl: null, wait: null, retrySecret: null }), defaults)
    assert.deepEqual(read({ ttl: '2s', wait: '3s', retrySecret: 's' }), {
      ...defaults,
      ttlMs: 2_000,
      waitMs: 3_000,
      retrySecret: 's',
    })
  })

  test('no TTL and no wait is outside its limits', () => {
    const refused = (key: string, texts: string[]) =>
      texts.filter((text) => isRefused({ [key]: text }))
    assert.deepEqual(refused('ttl', ['99ms', '100ms', '1m', '60001ms', 'ever']), [
      '99ms',
      '60001ms',
      'ever',
    ])
    assert.deepEqual(refused('wait', ['0s', '1m', '60001ms']), ['60001ms'])
  })

  test('a number needs a unit, unless it is a wait of 0', () => {
    const body: object = { ttl: 15, wait: 0 }
    quoteDurations(body)
    assert.deepEqual(body, { ttl: '15', wait: '0' })
    assert.deepEqual(read(body), {
      error: 'ttl must be a duration such as 15s, with a unit. Write "15s".',
    })
    for (const other of [null, undefined, 'text', { ttl: null }]) quoteDurations(other)
  })

  test('a scope has one spelling, which a store can keep', () => {
    assert.deepEqual(read({ scope: '/e\u0301' }), read({ scope: '/\u00e9' }))
    assert.ok(!isRefused({ scope: 'a'.repeat(MAX_SCOPE_BYTES) }))
    assert.ok(isRefused({ scope: 'a'.repeat(MAX_SCOPE_BYTES + 1) }))
    for (const text of ['/\ud800', '/\0']) {
      assert.ok(isRefused({ scope: text }))
      assert.ok(isRefused({ holder: text }))
      assert.ok(isRefused({}, text))
    }
  })
})

describe('the operations', () => {
  /** A leader whose routes make the scope `/a`, which a client may also spell `/A`. */
  async function startLeader(limits = LIMITS) {
    const service = await new Service(embeddedMemory(), limits).start()
    const state = { hasRoute: true, isNamed: true, key: 'key' }
    const dependencies = partial<LeaseEndpointDependencies>({
      leases: service.leases,
      clock: service.clock,
      scopes: {
        find: (text: string) => (text.toLowerCase() === '/a' ? '/a' : undefined),
        someRouteOf: (scope: string, test: () => boolean) =>
          scope === '/a' && state.hasRoute && test(),
        explain: () => '',
      },
      holds: { of: () => (state.isNamed ? undefined : { cause: 'disputed', detail: '' }) },
      seals: {
        async sealer() {
          const { key } = state
          return (scope: string, token: Token) => `${token}~${key}${scope}`
        },
      },
      clients: { holder: (_: unknown, name = 'address') => name },
      events: { held: () => undefined, timedOut: () => undefined, renewalEnded: () => undefined },
    })
    return {
      service,
      state,
      ask(body: Partial<AcquireBody> = {}) {
        const exchange = new Exchange<{ Body: AcquireBody }>(ACQUIRE, {
          body: { scope: '/a', ...body },
        })
        const result = acquire(dependencies, SETTINGS, exchange.request, exchange.reply)
        const problem = () => result.then(() => exchange.problem)
        return { exchange, grant: result, problem }
      },
      async renew(lease: string, body = {}) {
        const exchange = new Exchange<ByLease>(RENEW, { params: { lease }, body })
        const result = await renew(dependencies, SETTINGS, exchange.request, exchange.reply)
        return exchange.problem ?? result
      },
      async release(lease: string, query = {}) {
        const exchange = new Exchange<ByLease>(RELEASE, { params: { lease }, query })
        await release(dependencies, exchange.request, exchange.reply)
        return exchange.status
      },
      lookUp(scope: string) {
        const exchange = new Exchange<ByScope>(LOOK_UP, { query: { scope } })
        void lookUp(dependencies, exchange.request, exchange.reply)
        return exchange
      },
    }
  }

  test('all spellings of a scope share one lease, whose token is sealed for the name that writes have', async () => {
    const leader = await startLeader()
    const { exchange, grant } = leader.ask({ scope: '/A', holder: 'first' })
    const { lease, ...rest } = await grant
    assert.deepEqual(rest, { scope: '/a', token: '1~key/a', number: '1', ttl: '15s', maxTtl: '1m' })
    assert.deepEqual(
      [exchange.status, exchange.headers],
      [201, { location: `/_fencing/leases/${lease}` }],
    )
    exchange.finish()
    const rival = leader.ask()
    assert.equal(await rival.problem(), 'lease-held')
    assert.equal(rival.exchange.headers['retry-after'], '15')
    assert.doesNotMatch(JSON.stringify(rival.exchange.body), /"token"/)
    assert.deepEqual(leader.lookUp('/A').body, {
      scope: '/a',
      holder: 'first',
      token: '1',
      remaining: '15s',
    })
  })

  test('a request raises no mark if it is invalid, if its name is unknown or in doubt, or if its client is gone', async () => {
    const leader = await startLeader()
    assert.equal(await leader.ask({ ttl: 'ever' }).problem(), 'lease-request')
    assert.equal(await leader.ask({ scope: '/b' }).problem(), 'lease-request')
    const gone = leader.ask()
    gone.exchange.disconnect()
    await gone.grant
    leader.state.isNamed = false
    assert.equal(await leader.ask().problem(), 'lease-busy')
    assert.deepEqual([leader.service.granted, leader.service.ended], [[], []])
  })

  test('a client that disconnects loses its place, or the lease that has not reached it', async () => {
    const leader = await startLeader()
    const first = leader.ask()
    await first.grant
    const second = leader.ask({ wait: '1m' })
    await calm()
    second.exchange.disconnect()
    assert.deepEqual(leader.service.leases.asking('/a'), [])
    first.exchange.disconnect()
    await calm()
    assert.equal(leader.service.leases.active, 0)
  })

  test('after a wait, the routes and the key of that moment count', async () => {
    const leader = await startLeader()
    const first = await leader.ask().grant
    const [second, third] = [leader.ask({ wait: '1m' }), leader.ask({ wait: '1m' })]
    await calm()
    leader.state.key = 'new'
    await leader.release(first.lease)
    const { lease, token } = await second.grant
    assert.equal(token, '2~new/a')
    leader.state.hasRoute = false
    await leader.release(lease)
    assert.equal(await third.problem(), 'lease-request')
    assert.equal(leader.service.leases.active, 0)
  })

  test('each failure has its own refusal, and a request that the leader hands over has none', async () => {
    const leader = await startLeader({ ...LIMITS, maxWaiting: 1 })
    const { clock, leases } = leader.service
    leader.service.isNamed = false
    const busy = leader.ask()
    await calm()
    assert.equal(await leader.ask().problem(), 'lease-held')
    clock.advance(LIMITS.takeoverTimeoutMs)
    assert.equal(await busy.problem(), 'lease-busy')
    const [interrupted, moved] = [leader.ask(), leader.ask({ wait: '1m' })]
    assert.equal(await leader.ask({ wait: '1m' }).problem(), 'lease-full')
    leases.resign()
    await assert.rejects(moved.grant, NotLeader)
    assert.equal(await interrupted.problem(), 'lease-unavailable')
    assert.throws(() => leader.lookUp('/a'), NotLeader)
  })

  test('a renewal confirms only a lease that lives, with the TTL that it has', async () => {
    const leader = await startLeader()
    const grant = await leader.ask().grant
    assert.deepEqual(await leader.renew(grant.lease), grant)
    assert.equal((await leader.service.replica.leases(undefined, 1))[0]?.ttlMs, 15_000)
    assert.equal(await leader.renew(grant.lease, { ttl: '2m' }), 'lease-request')
    assert.deepEqual(await leader.renew(grant.lease, { ttl: '1s' }), { ...grant, ttl: '1s' })
    leader.service.clock.advance(1_000)
    assert.equal(await leader.renew(grant.lease), 'lease-over')
  })

  test('a release needs the id, or the retrySecret with its scope', async () => {
    const leader = await startLeader()
    const { lease } = await leader.ask().grant
    assert.deepEqual([await leader.release(lease), await leader.release(lease)], [204, 410])
    await leader.ask({ retrySecret: 's' }).grant
    assert.equal(await leader.release('s'), 410)
    assert.equal(await leader.release('s', { scope: '/b' }), 410)
    assert.equal(await leader.release('s', { scope: '/A' }), 204)
    assert.equal(leader.lookUp('/a').problem, 'lease-none')
  })

  test('a lookup tells how long the next lease waits for an older write', async () => {
    const leader = await startLeader()
    const { fence, barrier } = leader.service
    const { lease } = await leader.ask().grant
    const older = new Write('/a', 1n as Token, 'r', false)
    await fence.decide(older)
    await leader.release(lease)
    leader.ask()
    await calm()
    assert.equal(leader.lookUp('/a').headers['retry-after'], `${FENCE.takeoverTimeoutMs / 1000}`)
    barrier.end(older, 5_000)
    assert.equal(leader.lookUp('/a').headers['retry-after'], '5')
  })
})
