import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import fc from 'fast-check'
import {
  FREE,
  dueAt,
  restored,
  step,
  type LeaseResult,
  type AcquireRequest,
  type Effect,
  type Event,
  type Lease,
  type LeaseState,
} from '../../src/lease/lease.ts'
import type { Token } from '../../src/base/token.ts'

const LIMITS = { maxWaiting: 3, takeoverTimeoutMs: 40, commitTimeoutMs: 20 }

/** One scope, with time and disk controlled by the test. */
class Scope {
  state: LeaseState = FREE
  now = 1_000
  #asked = 0
  #issued = 0n
  readonly #limits: typeof LIMITS

  constructor(limits = LIMITS) {
    this.#limits = limits
  }

  happens(event: Event): Effect[] {
    const { state, effects } = step(this.state, event, this.now, this.#limits)
    this.state = state
    return effects
  }

  request(holder: string, { ttlMs = 100, waitMs = 0 } = {}): AcquireRequest {
    const id = `${this.#asked++}`
    const { now: askedAt } = this
    return { id, holder, ttlMs, askedAt, waitsUntil: askedAt + waitMs, requestId: `r${id}` }
  }

  asks(request: AcquireRequest): Effect[] {
    return this.happens({ is: 'asked', request })
  }

  /** The grant is on disk. */
  recorded(): Effect[] {
    const from = this.#issued === 0n ? undefined : (this.#issued as Token)
    this.#issued += 1n
    return this.happens({ is: 'granted', id: this.#grant, token: this.#issued as Token, from })
  }

  /** The grant did not reach the disk. */
  fails(): Effect[] {
    return this.happens({ is: 'failed', id: this.#grant })
  }

  /** The id of the lease that is being granted. */
  get #grant(): string {
    const { holding } = this.state
    assert.ok(holding.is === 'granting')
    return holding.to.id
  }

  /** Every older write has ended. */
  cleared(): Effect[] {
    const { holding } = this.state
    return holding.is === 'clearing' ? this.happens({ is: 'cleared', id: holding.lease.id }) : []
  }

  /** The grant is on disk, and no older write is in flight. */
  granted(): Effect[] {
    return [...this.recorded(), ...this.cleared()]
  }

  passes(ms: number): Effect[] {
    this.now += ms
    return this.happens({ is: 'time passed' })
  }

  /** Asks for the lease, and is granted it. */
  held(request: AcquireRequest): Lease {
    this.asks(request)
    this.granted()
    return this.lease
  }

  get lease(): Lease {
    const { holding } = this.state
    assert.ok(holding.is === 'held')
    return holding.lease
  }
}

function responsesIn(effects: readonly Effect[]): [AcquireRequest, LeaseResult][] {
  return effects.flatMap((effect) =>
    effect.do === 'respond' ? [[effect.to, effect.response] as [AcquireRequest, LeaseResult]] : [],
  )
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
      sealed: true,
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
    const [ended, next] = scope.happens({ is: 'left', request: a })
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
    assert.deepEqual(scope.happens({ is: 'left', request: b }), [])
    assert.deepEqual(scope.state.queue, [c, d])
    assert.deepEqual(scope.happens({ is: 'released' }).slice(1), [{ do: 'grant', to: c }])
  })

  test('a grant whose client disconnected meanwhile ends as soon as it is there, and the next one has its turn', () => {
    const scope = new Scope()
    const a = scope.request('a')
    const b = scope.request('b', { waitMs: 1_000 })
    scope.asks(a)
    scope.asks(b)
    assert.deepEqual(scope.happens({ is: 'left', request: a }), [])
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
    const { holding } = restored({ ...about, grantedAt, renewedAt, sealed: true }, 5_000, wallNow)
    assert.ok(holding.is === 'held')
    const { until, grantedAt: since, ...rest } = holding.lease
    assert.deepEqual(rest, {
      id: 'x',
      holder: 'a',
      ttlMs,
      token: 7n,
      sealed: true,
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

type Move =
  | { do: 'ask'; ttlMs: number; waitMs: number }
  | { do: 'disk'; ok: boolean }
  /** The wait for older writes is over. */
  | { do: 'clear'; ok: boolean }
  | { do: 'leave'; index: number }
  | { do: 'renew' }
  | { do: 'release' }
  /** `noticed`: a timer fired. */
  | { do: 'pass'; ms: number; noticed: boolean }

const TIMES = [0, 1, 10, 25, 40, 60]
const mostlyTrue = fc.oneof({ weight: 5, arbitrary: fc.constant(true) }, fc.constant(false))
const move: fc.Arbitrary<Move> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({
      do: fc.constant('ask' as const),
      ttlMs: fc.constantFrom(10, 25, 60),
      waitMs: fc.constantFrom(...TIMES),
    }),
  },
  { weight: 5, arbitrary: fc.record({ do: fc.constant('disk' as const), ok: mostlyTrue }) },
  { weight: 5, arbitrary: fc.record({ do: fc.constant('clear' as const), ok: mostlyTrue }) },
  { weight: 3, arbitrary: fc.record({ do: fc.constant('leave' as const), index: fc.nat(6) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('renew' as const) }) },
  { weight: 2, arbitrary: fc.record({ do: fc.constant('release' as const) }) },
  {
    weight: 5,
    arbitrary: fc.record({
      do: fc.constant('pass' as const),
      ms: fc.constantFrom(...TIMES),
      noticed: fc.boolean(),
    }),
  },
)

/** What can be seen from outside: who asked, who got a response, and whose lease is current. */
class Witness {
  readonly scope = new Scope()
  /** Those without a response who have not left, in the order of their arrival. */
  readonly pending: AcquireRequest[] = []
  readonly #responded = new Set<AcquireRequest>()
  readonly #gone = new Set<AcquireRequest>()
  /** `lease` is there once the grant is on disk. */
  granting: { to: AcquireRequest; since: number; lease?: Lease } | undefined
  live: { lease: Lease; until: number } | undefined
  #highest = 0n

  play(move: Move): void {
    const { scope } = this
    switch (move.do) {
      case 'ask': {
        const by = scope.request('h', move)
        this.pending.push(by)
        this.#see(scope.asks(by), 'asked')
        break
      }
      case 'disk':
        if (this.granting === undefined || this.granting.lease !== undefined) return
        if (move.ok) this.#see(scope.recorded(), 'granted')
        else {
          const { to } = this.granting
          this.granting = undefined
          this.#see(scope.fails(), 'failed')
          assert.ok(this.#responded.has(to) || this.#gone.has(to), 'a failure is told')
        }
        break
      case 'clear': {
        const cleared = this.granting?.lease
        if (cleared === undefined) return
        const is = move.ok ? 'cleared' : 'dropped'
        this.#see(scope.happens({ is, id: cleared.id }), is)
        assert.notEqual(this.granting?.lease, cleared)
        break
      }
      case 'leave': {
        const who = this.pending[move.index]
        if (who === undefined) return
        // What was due before the client disconnected comes first, and that may be a response.
        this.#see(scope.happens({ is: 'left', request: who }), 'left')
        this.#gone.add(who)
        if (this.pending.includes(who)) this.pending.splice(this.pending.indexOf(who), 1)
        break
      }
      case 'renew':
        if (this.live === undefined) return
        if (this.live.until <= scope.now) {
          assert.throws(() => scope.happens({ is: 'renewed' }))
          return
        }
        this.#see(scope.happens({ is: 'renewed' }), 'renewed')
        this.live.until = scope.now + this.live.lease.ttlMs
        break
      case 'release':
        if (this.live === undefined || this.live.until <= scope.now) return
        this.#see(scope.happens({ is: 'released' }), 'released')
        assert.equal(this.live, undefined)
        break
      case 'pass':
        scope.now += move.ms
        if (!move.noticed) return
        this.#see(scope.happens({ is: 'time passed' }), 'time passed')
        break
      default:
        move satisfies never
    }
    this.#check()
  }

  /** Checks each effect in its place. */
  #see(effects: readonly Effect[], because: Event['is']): void {
    const { now } = this.scope
    for (const effect of effects) {
      switch (effect.do) {
        case 'grant':
          assert.equal(this.granting, undefined, 'one grant at a time')
          assert.equal(this.live, undefined, 'nobody holds the scope')
          assert.equal(effect.to, this.pending[0], 'first come, first served')
          this.granting = { to: effect.to, since: now }
          break
        case 'clear':
          assert.equal(because, 'granted')
          assert.ok(this.granting !== undefined)
          assert.ok(effect.lease.token > this.#highest, 'tokens rise')
          this.#highest = effect.lease.token
          this.granting.lease = effect.lease
          break
        case 'begin':
          assert.equal(because, 'cleared', 'older writes have ended')
          assert.equal(effect.request, this.granting?.to)
          assert.equal(this.live, undefined, 'never two holders')
          assert.equal(effect.lease.token, this.#highest)
          assert.equal(effect.lease.until, now + effect.request.ttlMs)
          this.granting = undefined
          this.live = { lease: effect.lease, until: effect.lease.until }
          break
        case 'respond': {
          const { to, response } = effect
          assert.ok(!this.#responded.has(to), 'one response')
          assert.ok(!this.#gone.has(to), 'a disconnected client gets no response')
          this.#responded.add(to)
          this.pending.splice(this.pending.indexOf(to), 1)
          if (response.is === 'granted') assert.deepEqual(this.live?.lease, response.lease)
          if (response.is === 'held') {
            assert.ok(to.waitsUntil <= now, 'nobody is rejected before its time')
            assert.equal(response.lease?.id, this.live?.lease.id, 'the holder is named')
            assert.equal(response.lease?.until, this.live?.until, 'with what it has left')
          }
          if (response.is === 'full') assert.ok(this.#waiting >= LIMITS.maxWaiting)
          break
        }
        case 'end':
          if (effect.why === 'abandoned') {
            assert.equal(effect.lease.id, this.granting?.to.id, 'nobody had learned of it')
            const at = this.pending.findIndex(({ id }) => id === effect.lease.id)
            assert.ok(at === -1 || because === 'left', 'nobody waits for what is abandoned')
            if (at !== -1) this.pending.splice(at, 1)
            this.granting = undefined
            break
          }
          assert.equal(effect.lease.id, this.live?.lease.id, 'what ends was live')
          if (effect.why === 'expired') assert.ok(now >= (this.live?.until ?? Infinity))
          else assert.equal(because, 'released')
          this.live = undefined
          break
        case 'restart':
          throw new Error('no request here is a replay')
        default:
          effect satisfies never
      }
    }
  }

  get #waiting(): number {
    return this.pending.filter((by) => by !== this.granting?.to).length
  }

  /** Checks that the state agrees with the effects, and that nothing due is left. */
  #check(): void {
    const { state, now } = this.scope
    const { holding, queue } = state
    assert.deepEqual(
      queue,
      this.pending.filter((by) => by !== this.granting?.to),
    )
    assert.ok(queue.length <= LIMITS.maxWaiting)
    if (holding.is === 'free') {
      assert.equal(this.live, undefined)
      assert.equal(this.granting, undefined)
      assert.equal(queue.length, 0, 'nobody waits for a free scope')
    } else if (holding.is === 'granting' || holding.is === 'clearing') {
      assert.equal(holding.to, this.granting?.to)
      assert.equal(holding.is === 'clearing', this.granting?.lease !== undefined)
    } else {
      assert.equal(holding.lease.id, this.live?.lease.id)
      assert.equal(holding.lease.until, this.live?.until)
      assert.ok(holding.lease.until > now, 'no lease outlives its time')
    }
    for (const by of this.pending) {
      const turn = by === this.granting?.to ? this.granting.since : undefined
      const limit =
        turn === undefined ? by.waitsUntil : Math.max(by.waitsUntil, by.askedAt + 40, turn + 20)
      assert.ok(limit > now, 'nobody waits beyond its time')
      assert.ok((dueAt(state) ?? Infinity) <= limit, 'and a timer sees to that')
    }
    if (this.live !== undefined) assert.ok((dueAt(state) ?? Infinity) <= this.live.until)
    assert.ok((dueAt(state) ?? Infinity) > now, 'what is due is done')
  }

  /** Checks that without further events all get a response and the scope becomes free, even if the disk hangs. */
  runOut(disk: 'works' | 'hangs'): void {
    for (let i = 0; i < 100; i++) {
      if (disk === 'works') {
        this.play({ do: 'disk', ok: true })
        this.play({ do: 'clear', ok: true })
      }
      const due = dueAt(this.scope.state)
      if (due === undefined) break
      this.play({ do: 'pass', ms: due - this.scope.now, noticed: true })
    }
    assert.deepEqual(this.pending, [], 'nobody waits forever')
    if (disk === 'works') assert.deepEqual(this.scope.state, FREE)
  }
}

test('in every history: one holder at most, first come first served, one response each, time alone ends a lease', () => {
  const histories = fc.array(move, { maxLength: 60, size: 'max' })
  fc.assert(
    fc.property(histories, fc.constantFrom('works', 'hangs'), (moves, disk) => {
      const witness = new Witness()
      for (const each of moves) witness.play(each)
      witness.play({ do: 'pass', ms: 0, noticed: true })
      witness.runOut(disk)
    }),
    { numRuns: 3_000 },
  )
})
