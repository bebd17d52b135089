import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import {
  FREE,
  SHORT_MS,
  dueAt,
  originalOf,
  restored,
  type LeaseResult,
  type AcquireRequest,
  type Effect,
  type Event,
} from '../../../src/core/lease/lease.ts'
import type { Token } from '../../../src/model/token.ts'
import { haveSameRetryTag, newLeaseId } from '../../../src/core/lease/id.ts'
import type { LeaseRow } from '../../../src/core/store/store.ts'
import { LIMITS, Scope } from './scope.ts'

function responsesIn(effects: readonly Effect[]): [AcquireRequest, LeaseResult][] {
  return effects.flatMap((effect) =>
    effect.do === 'respond' ? [[effect.to, effect.response] as [AcquireRequest, LeaseResult]] : [],
  )
}

function endsIn(effects: readonly Effect[]): string[][] {
  return effects.flatMap((effect) => (effect.do === 'end' ? [[effect.lease.id, effect.why]] : []))
}

describe('the rules of leases', () => {
  test('a free scope is granted to a client that asks, and the lease counts from its response', () => {
    const scope = new Scope()
    const a = scope.request('a', { ttlMs: 70 })
    assert.deepEqual(scope.asks(a), [{ do: 'grant', to: a }])
    scope.now += 20
    const [recorded] = scope.recorded()
    assert.equal(recorded?.do, 'clear')
    scope.now += 10
    const lease = {
      id: a.id,
      holder: 'a',
      ttlMs: 70,
      token: 1n as Token,
      grantedAt: scope.now,
      until: scope.now + 70,
      isReplayable: false,
    }
    assert.deepEqual(scope.cleared(), [
      { do: 'begin', lease, request: a, from: undefined, clearedMs: 10 },
      { do: 'respond', to: a, response: { is: 'granted', lease } },
    ])
    assert.deepEqual(scope.state, { holding: { is: 'held', lease }, queue: [] })
  })

  test('who does not want to wait learns at once who holds the scope', () => {
    const scope = new Scope()
    const lease = scope.held(scope.request('a'))
    const b = scope.request('b')
    assert.deepEqual(responsesIn(scope.asks(b)), [[b, { is: 'held', lease }]])
    assert.deepEqual(scope.state.queue, [])
  })

  test('while a grant is on its way nobody is named as the holder', () => {
    const scope = new Scope()
    scope.asks(scope.request('a'))
    const b = scope.request('b')
    assert.deepEqual(responsesIn(scope.asks(b)), [[b, { is: 'held', lease: undefined }]])
  })

  test('nobody hears of a lease while older writes are in flight', () => {
    const scope = new Scope()
    const a = scope.request('a')
    scope.asks(a)
    assert.deepEqual(responsesIn(scope.recorded()), [])
    const b = scope.request('b')
    assert.deepEqual(responsesIn(scope.asks(b)), [[b, { is: 'held', lease: undefined }]])
    assert.deepEqual(responsesIn(scope.passes(39)), [])
    assert.equal(responsesIn(scope.cleared())[0]?.[1].is, 'granted')
  })

  test('a lease waits for older writes for takeoverTimeout, or for as long as its client wants if that is longer', () => {
    for (const [waitMs, ms] of [
      [0, 40],
      [30, 40],
      [90, 90],
    ] as const) {
      const scope = new Scope()
      const a = scope.request('a', { waitMs })
      const b = scope.request('b', { waitMs: 1_000 })
      scope.asks(a)
      scope.asks(b)
      scope.recorded()
      assert.equal(dueAt(scope.state), scope.now + ms)
      assert.deepEqual(scope.passes(ms - 1), [])
      const effects = scope.passes(1)
      assert.deepEqual(responsesIn(effects), [[a, { is: 'busy' }]])
      assert.deepEqual(endsIn(effects), [[a.id, 'abandoned']])
      assert.deepEqual(effects.at(-1), { do: 'grant', to: b })
    }
  })

  test('who waited for the holder until the end still has the time of a commit', () => {
    const scope = new Scope()
    scope.held(scope.request('a', { ttlMs: 100 }))
    scope.asks(scope.request('b', { waitMs: 99 }))
    scope.now += 98
    scope.happens({ is: 'released' })
    assert.equal(dueAt(scope.state), scope.now + LIMITS.commitTimeoutMs)
  })

  test('a client that disconnects while its lease waits for older writes holds nothing, and the next one has its turn', () => {
    const scope = new Scope()
    const a = scope.request('a')
    const b = scope.request('b', { waitMs: 1_000 })
    scope.asks(a)
    scope.asks(b)
    scope.recorded()
    const [ended, next] = scope.happens({ is: 'withdrawn', request: a })
    assert.ok(ended?.do === 'end' && ended.why === 'abandoned' && ended.lease.id === a.id)
    assert.deepEqual(next, { do: 'grant', to: b })
    scope.recorded()
    for (const is of ['cleared', 'dropped'] as const) {
      assert.deepEqual(scope.happens({ is, id: a.id }), [], 'what is heard of it later is void')
    }
    scope.cleared()
    assert.equal(scope.lease.holder, 'b')
  })

  test('a lease that is overtaken before its response is refused, and ended', () => {
    const scope = new Scope()
    const a = scope.request('a')
    scope.asks(a)
    scope.recorded()
    const effects = scope.happens({ is: 'dropped', id: a.id })
    assert.deepEqual(responsesIn(effects), [[a, { is: 'unavailable' }]])
    assert.deepEqual(endsIn(effects), [[a.id, 'abandoned']])
    assert.deepEqual(scope.state, FREE)
  })

  test('those who wait are served in the order in which they came', () => {
    const scope = new Scope()
    scope.held(scope.request('a'))
    const waiting = ['b', 'c', 'd'].map((name) => scope.request(name, { waitMs: 1_000 }))
    for (const by of waiting) assert.deepEqual(scope.asks(by), [])
    for (const by of waiting) {
      const effects = scope.happens({ is: 'released' })
      assert.deepEqual(effects.slice(1), [{ do: 'grant', to: by }])
      scope.granted()
      assert.equal(scope.lease.holder, by.holder)
    }
  })

  test('a client that leaves the queue loses its place, and nobody else does', () => {
    const scope = new Scope()
    scope.held(scope.request('a'))
    const [b, c, d] = ['b', 'c', 'd'].map((name) => scope.request(name, { waitMs: 1_000 })) as [
      AcquireRequest,
      AcquireRequest,
      AcquireRequest,
    ]
    for (const by of [b, c, d]) scope.asks(by)
    assert.deepEqual(scope.happens({ is: 'withdrawn', request: b }), [])
    assert.deepEqual(scope.state.queue, [c, d])
    assert.deepEqual(scope.happens({ is: 'released' }).slice(1), [{ do: 'grant', to: c }])
  })

  test('a client that leaves the queue does not end the grant of another', () => {
    const scope = new Scope()
    scope.asks(scope.request('a'))
    for (const next of [() => scope.recorded(), () => scope.cleared()]) {
      const b = scope.request('b', { waitMs: 1_000 })
      scope.asks(b)
      assert.deepEqual(scope.happens({ is: 'withdrawn', request: b }), [])
      assert.deepEqual(scope.state.queue, [])
      next()
    }
    assert.equal(scope.lease.holder, 'a')
  })

  test('a grant whose client disconnected meanwhile ends as soon as it is there, and the next one has its turn', () => {
    const scope = new Scope()
    const a = scope.request('a')
    const b = scope.request('b', { waitMs: 1_000 })
    scope.asks(a)
    scope.asks(b)
    assert.deepEqual(scope.happens({ is: 'withdrawn', request: a }), [])
    const effects = scope.granted()
    assert.deepEqual(
      effects.map((effect) => (effect.do === 'end' ? `end ${effect.why}` : effect.do)),
      ['end abandoned', 'grant'],
    )
    scope.granted()
    assert.equal(scope.lease.holder, 'b')
    assert.equal(scope.lease.token, 2n, 'the token of the abandoned lease is used up')
  })

  test('a lease lives until just before its end, and is over at that very moment', () => {
    const scope = new Scope()
    const lease = scope.held(scope.request('a', { ttlMs: 100 }))
    assert.deepEqual(scope.passes(99.9), [])
    assert.deepEqual(scope.passes(0.1), [{ do: 'end', lease, why: 'expired' }])
    assert.deepEqual(scope.state, FREE)
  })

  test('a renewal gives the whole time again, from the renewal on', () => {
    const scope = new Scope()
    scope.held(scope.request('a', { ttlMs: 100 }))
    scope.now += 99
    const { grantedAt } = scope.lease
    assert.deepEqual(scope.happens({ is: 'renewed' }), [])
    assert.equal(scope.lease.until, scope.now + 100)
    assert.equal(scope.lease.grantedAt, grantedAt, 'its age goes on')
  })

  test('a renewal at the very end is too late, whether or not a timer has said so', () => {
    for (const event of [{ is: 'renewed' }, { is: 'released' }] as const) {
      const scope = new Scope()
      scope.held(scope.request('a', { ttlMs: 100 }))
      scope.now += 100
      assert.throws(() => scope.happens(event), /only a lease that is held/)
    }
  })

  test('time decides, not the timer: a client that asks after the end gets the scope, however late the timer is', () => {
    const scope = new Scope()
    const lease = scope.held(scope.request('a', { ttlMs: 100 }))
    scope.now += 100
    const b = scope.request('b')
    assert.deepEqual(scope.asks(b), [
      { do: 'end', lease, why: 'expired' },
      { do: 'grant', to: b },
    ])
  })

  test('a scope that becomes free while the timer is late goes to the first in the queue, not to a newcomer', () => {
    const scope = new Scope()
    scope.held(scope.request('a', { ttlMs: 100 }))
    const b = scope.request('b', { waitMs: 500 })
    scope.asks(b)
    scope.now += 200
    const c = scope.request('c')
    const effects = scope.asks(c)
    assert.deepEqual(effects.slice(1, 2), [{ do: 'grant', to: b }])
    assert.deepEqual(responsesIn(effects), [[c, { is: 'held', lease: undefined }]])
  })

  test('who has waited long enough is told who holds the scope', () => {
    const scope = new Scope()
    const lease = scope.held(scope.request('a', { ttlMs: 100 }))
    const b = scope.request('b', { waitMs: 50 })
    const c = scope.request('c', { waitMs: 30 })
    scope.asks(b)
    scope.asks(c)
    assert.equal(dueAt(scope.state), scope.now + 30)
    assert.deepEqual(responsesIn(scope.passes(30)), [[c, { is: 'held', lease }]])
    assert.equal(dueAt(scope.state), scope.now + 20)
    assert.deepEqual(responsesIn(scope.passes(20)), [[b, { is: 'held', lease }]])
  })

  test('no more than maxWaiting wait; nobody is refused a free scope, even with 0', () => {
    const scope = new Scope()
    scope.held(scope.request('a'))
    for (const name of ['b', 'c', 'd']) scope.asks(scope.request(name, { waitMs: 50 }))
    const e = scope.request('e', { waitMs: 50 })
    assert.deepEqual(responsesIn(scope.asks(e)), [[e, { is: 'full' }]])
    assert.equal(responsesIn(scope.asks(scope.request('no wait')))[0]?.[1].is, 'held')

    const narrow = new Scope({ ...LIMITS, maxWaiting: 0 })
    narrow.held(narrow.request('a', { waitMs: 50 }))
    const b = narrow.request('b', { waitMs: 50 })
    assert.deepEqual(responsesIn(narrow.asks(b)), [[b, { is: 'full' }]])
  })

  test('a grant that fails is told to who asked for it, and the next one is tried', () => {
    const scope = new Scope()
    const a = scope.request('a')
    const b = scope.request('b', { waitMs: 50 })
    scope.asks(a)
    scope.asks(b)
    const effects = scope.fails()
    assert.deepEqual(effects, [
      { do: 'respond', to: a, response: { is: 'unavailable' } },
      { do: 'grant', to: b },
    ])
  })

  test('a grant that takes too long is refused, and ended when it comes after all', () => {
    const scope = new Scope()
    const a = scope.request('a')
    scope.asks(a)
    assert.equal(dueAt(scope.state), scope.now + LIMITS.takeoverTimeoutMs)
    assert.deepEqual(responsesIn(scope.passes(40)), [[a, { is: 'unavailable' }]])
    assert.equal(dueAt(scope.state), undefined)
    const b = scope.request('b', { waitMs: 1_000 })
    assert.deepEqual(scope.asks(b), [], 'two grants are never in flight')
    const effects = scope.granted()
    assert.deepEqual(
      effects.map((effect) => (effect.do === 'end' ? `end ${effect.why}` : effect.do)),
      ['end abandoned', 'grant'],
    )
    assert.deepEqual(responsesIn(effects), [], 'a already has its response')
  })

  const MINUTE = 60_000
  const HOUR = 60 * MINUTE

  /** What a lease that was granted and renewed this long ago has left when it is found again. */
  function leftOf(ttlMs: number, grantedAgoMs: number, renewedAgoMs: number): [number, number] {
    const wallNow = Date.now()
    const [grantedAt, renewedAt] = [wallNow - grantedAgoMs, wallNow - renewedAgoMs]
    const about = { scope: '/a', id: 'x', holder: 'a', ttlMs, token: 7n as Token }
    const { holding } = restored({ ...about, grantedAt, renewedAt }, 5_000, wallNow)
    assert.ok(holding.is === 'held')
    const { until, grantedAt: since, ...rest } = holding.lease
    assert.deepEqual(rest, {
      id: 'x',
      holder: 'a',
      ttlMs,
      token: 7n,
      isReplayable: false,
    })
    return [until - 5_000, 5_000 - since]
  }

  test('a lease of up to a minute that is found again has its whole time, and its age', () => {
    assert.deepEqual(leftOf(100, 700, 700), [100, 700])
    assert.deepEqual(leftOf(MINUTE, HOUR, HOUR), [MINUTE, HOUR])
  })

  test('a longer lease that is found again has what was left of it, and at least half a minute', () => {
    assert.deepEqual(leftOf(24 * HOUR, 30 * HOUR, 20 * HOUR), [4 * HOUR, 30 * HOUR])
    assert.deepEqual(leftOf(24 * HOUR, 30 * HOUR, 24 * HOUR - 1), [MINUTE / 2, 30 * HOUR])
    assert.deepEqual(leftOf(24 * HOUR, 90 * HOUR, 80 * HOUR), [MINUTE / 2, 90 * HOUR])
  })

  test('a wall clock that was set back gives no lease more than its time, and none a negative age', () => {
    assert.deepEqual(leftOf(2 * HOUR, -HOUR, -HOUR), [2 * HOUR, 0])
  })

  test('what becomes of a grant that nobody remembers changes nothing', () => {
    const scope = new Scope()
    const late = [
      { is: 'granted', id: 'old', token: 7n as Token, from: undefined },
      { is: 'failed', id: 'old' },
      { is: 'cleared', id: 'old' },
      { is: 'dropped', id: 'old' },
    ] as const
    const states = [
      () => undefined,
      () => scope.asks(scope.request('a')),
      () => scope.recorded(),
      () => scope.cleared(),
    ]
    for (const next of states) {
      next()
      const before = scope.state
      for (const event of late) assert.deepEqual(scope.happens(event), [])
      assert.deepEqual(scope.state, before)
    }
    assert.equal(scope.state.holding.is, 'held')
  })

  test('only a lease that is held can be renewed or given up', () => {
    const scope = new Scope()
    assert.throws(() => scope.happens({ is: 'renewed' }), /only a lease that is held/)
    assert.throws(() => scope.happens({ is: 'released' }), /only a lease that is held/)
  })
})

/** A lease id as `id.ts` makes it for a `retrySecret`. */
const tagged = (secret: string, random = '0') => secret.repeat(24) + random.repeat(24)

/** A scope whose lease, with a TTL of 100, was just read from the store. */
function restoredScope(row: Partial<LeaseRow> = {}, renewalsEndedAgoMs = -Infinity): Scope {
  const scope = new Scope()
  const stored = { scope: '/a', id: tagged('a'), holder: 'a', ttlMs: 100, token: 7n as Token }
  const whole = { ...stored, grantedAt: 0, renewedAt: 0, ...row }
  scope.state = restored(whole, scope.now, 0, scope.now - renewalsEndedAgoMs)
  return scope
}

/** Repeats the request of the scope's lease. */
function replay(scope: Scope, ttlMs = 100): AcquireRequest {
  const request = { ...scope.request('a', { ttlMs }), id: scope.lease.id }
  assert.deepEqual(scope.asks(request), [{ do: 'clear', lease: scope.lease }])
  return request
}

describe('a lease that nobody could renew for a while', () => {
  const rival = (scope: Scope) => scope.asks(scope.request('b'))

  test('a rival shortens it to the time that its holder was promised, and never lengthens it', () => {
    for (const [agoMs, leftMs] of [
      [70, 30],
      [-50, 100],
    ] as const) {
      const scope = restoredScope({}, agoMs)
      assert.equal(responsesIn(rival(scope))[0]?.[1].is, 'held')
      assert.equal(scope.lease.until, scope.now + leftMs)
    }
    assert.equal(rival(restoredScope({}, 100)).at(-1)?.do, 'grant')
  })

  test('without a rival its holder can still renew it, and then has the whole time', () => {
    const scope = restoredScope({}, 500)
    assert.deepEqual(scope.passes(99), [])
    scope.happens({ is: 'renewed' })
    rival(scope)
    assert.equal(scope.lease.until, scope.now + 100)
  })

  test('a replay is no rival, and no rival takes the lease from a pending replay', () => {
    const scope = restoredScope({}, 500)
    const request = replay(scope)
    rival(scope)
    const effects = scope.happens({ is: 'cleared', id: request.id })
    assert.deepEqual(responsesIn(effects), [[request, { is: 'granted', lease: scope.lease }]])
  })
})

describe('replays', () => {
  const original = ({ state }: Scope, secret: string) => originalOf(state, tagged(secret, '1'))

  test('a secret finds only its own request or lease, in every state', () => {
    const scope = new Scope()
    const a = { ...scope.request('a'), id: tagged('a') }
    const b = { ...scope.request('b', { waitMs: 500 }), id: tagged('b') }
    assert.equal(original(scope, 'a'), undefined)
    scope.asks(a)
    scope.asks(b)
    for (const next of [() => scope.recorded(), () => scope.cleared(), () => undefined]) {
      assert.equal(original(scope, 'a')?.id, a.id)
      assert.equal(original(scope, 'b'), b)
      assert.equal(original(scope, 'c'), undefined)
      next()
    }
    const request = replay(scope)
    assert.equal(original(scope, 'a'), request)
  })

  test('two requests without a secret are never taken for one', () => {
    const scope = new Scope()
    scope.asks({ ...scope.request('a'), id: newLeaseId(undefined) })
    assert.equal(originalOf(scope.state, newLeaseId(undefined)), undefined)
    assert.equal(haveSameRetryTag(newLeaseId(undefined), newLeaseId(undefined)), false)
  })

  test('ids from one secret share their tag and nothing else', () => {
    const [first, second] = [newLeaseId('s'), newLeaseId('s')]
    assert.notEqual(first, second)
    assert.ok(haveSameRetryTag(first, second))
    assert.ok(!haveSameRetryTag(first, newLeaseId('other')))
  })

  test('a lease that was renewed is in use, so no replay gets it, also after a restart', () => {
    const scope = restoredScope()
    assert.equal(original(scope, 'a'), scope.lease)
    scope.happens({ is: 'renewed' })
    assert.equal(original(scope, 'a'), undefined)
    assert.equal(original(restoredScope({ renewedAt: 1 }), 'a'), undefined)
  })

  test('a renewal refuses the pending replay', () => {
    const scope = restoredScope()
    const { lease } = scope
    const request = replay(scope)
    assert.deepEqual(responsesIn(scope.happens({ is: 'renewed' })), [
      [request, { is: 'held', lease }],
    ])
    assert.deepEqual(scope.happens({ is: 'cleared', id: lease.id }), [])
  })

  test('a replay gets its lease when its own wait for older writes is over, and restarts the TTL', () => {
    const scope = restoredScope({ ttlMs: 10 })
    const request = replay(scope, 5_000)
    assert.deepEqual(scope.passes(39), [])
    assert.deepEqual(scope.happens({ is: 'cleared', id: 'other' }), [])
    const lease = { ...scope.lease, until: scope.now + 10 }
    assert.deepEqual(scope.happens({ is: 'cleared', id: request.id }), [
      { do: 'restart', lease },
      { do: 'respond', to: request, response: { is: 'granted', lease } },
    ])
    assert.deepEqual(scope.passes(10), [{ do: 'end', lease, why: 'expired' }])
  })

  test('a replay gets the long TTL that was not stored yet, and never less than the stored one', () => {
    for (const [askedMs, ttlMs] of [
      [2 * SHORT_MS, 2 * SHORT_MS],
      [100, SHORT_MS],
    ]) {
      const scope = restoredScope({ ttlMs: SHORT_MS })
      scope.happens({ is: 'cleared', id: replay(scope, askedMs).id })
      assert.equal(scope.lease.ttlMs, ttlMs)
    }
  })

  test('a replay that fails leaves the lease alone, and the lease then expires', () => {
    const failures: [(request: AcquireRequest) => Event, number, string[]][] = [
      [({ id }) => ({ is: 'dropped', id }), 0, ['unavailable']],
      [(request) => ({ is: 'withdrawn', request }), 0, []],
      [() => ({ is: 'time passed' }), LIMITS.takeoverTimeoutMs, ['busy']],
    ]
    for (const [event, afterMs, responses] of failures) {
      const scope = restoredScope()
      const before = scope.state
      const request = replay(scope)
      assert.equal(dueAt(scope.state), scope.now + LIMITS.takeoverTimeoutMs)
      scope.now += afterMs
      const sent = responsesIn(scope.happens(event(request))).map(([, { is }]) => is)
      assert.deepEqual(sent, responses)
      assert.deepEqual(scope.state, before)
    }
  })

  test('a pending replay is refused when its lease ends, and not when another client leaves', () => {
    for (const is of ['released', 'abandoned'] as const) {
      const scope = restoredScope()
      const request = replay(scope)
      scope.happens({ is: 'withdrawn', request: scope.request('b') })
      assert.deepEqual(responsesIn(scope.happens({ is })), [[request, { is: 'unavailable' }]])
      assert.deepEqual(scope.state, FREE)
    }
  })

  test('a replay takes over the grant that its first attempt has left', () => {
    const scope = new Scope()
    const first = scope.request('a')
    scope.asks(first)
    scope.happens({ is: 'withdrawn', request: first })
    const second = { ...first }
    assert.deepEqual(scope.asks(second), [])
    assert.equal(responsesIn(scope.granted())[0]?.[0], second)
  })
})
