import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Token } from '../../../src/model/token.ts'
import { Barrier } from '../../../src/core/fence/barrier.ts'
import { Write } from '../../../src/core/fence/write.ts'
import { ManualClock } from '../../support/simulation/world.ts'
import { watch } from '../../support/watch.ts'

const SCOPE = '/jobs/17'
const TAKEOVER_TIMEOUT_MS = 60_000

const token = (number: number) => BigInt(number) as Token

function start({ maxWaiting = 10 } = {}) {
  const clock = new ManualClock()
  const barrier = new Barrier(() => ({ takeoverTimeoutMs: TAKEOVER_TIMEOUT_MS, maxWaiting }), clock)
  const create = (number: number, scope = SCOPE) => new Write(scope, token(number), 'jobs', false)

  function enter(number: number, { scope = SCOPE, elsewhere = false } = {}) {
    const write = create(number, scope)
    assert.ok(barrier.enter(write, elsewhere))
    return write
  }

  function arrive(...args: Parameters<typeof enter>) {
    const write = enter(...args)
    return { write, turn: watch(barrier.turn(write)) }
  }

  /** `calls` lists what the barrier has asked of the write's exchange. */
  function send(number: number, scope = SCOPE) {
    const write = enter(number, { scope })
    assert.equal(barrier.turn(write), 'go')
    const calls: string[] = []
    write.exchange = { overtake: () => calls.push('overtake'), abort: () => calls.push('abort') }
    write.sentAt = clock.now()
    return { write, calls, end: (settleMs = 0) => barrier.end(write, settleMs) }
  }

  /** The part of a request with several scopes. */
  function enterPart(number: number) {
    const part = create(number)
    part.parts = [part]
    assert.ok(barrier.enter(part))
    return part
  }

  return { clock, barrier, create, enter, arrive, send, enterPart }
}

test('a newer write waits until the last older one has ended', async () => {
  const { send, arrive } = start()
  const [one, other] = [send(41), send(41)]
  const { turn } = arrive(42)
  other.end()
  assert.equal(await turn(), 'pending')
  one.end()
  assert.equal(await turn(), 'go')
})

test('a write that got its turn after a wait blocks the next owner', async () => {
  const { barrier, send, arrive } = start()
  const first = send(41)
  const second = arrive(42)
  first.end()
  assert.equal(await second.turn(), 'go')
  const third = arrive(43)
  assert.equal(await third.turn(), 'pending')
  barrier.end(second.write, 0)
  assert.equal(await third.turn(), 'go')
})

test('a write in one scope blocks no other scope', () => {
  const { send } = start()
  const { calls } = send(41)
  send(42, '/jobs/18')
  assert.deepEqual(calls, [])
})

test('a takeover makes waiting writes stale, and tells each exchange once', async () => {
  const { barrier, send, arrive } = start()
  const sending = send(41)
  const waiting = arrive(42)
  barrier.overtake(SCOPE, token(42))
  assert.equal(await waiting.turn(), 'pending')
  barrier.overtake(SCOPE, token(43))
  assert.equal(await waiting.turn(), 'stale')
  assert.deepEqual(sending.calls, ['overtake'])
  assert.deepEqual([sending.write.overtakenBy, waiting.write.overtakenBy], [43n, 43n])
})

test('a write that is overtaken between its decision and its turn is stale, and blocks nobody', async () => {
  const { barrier, enter, arrive } = start()
  const [free, waiting] = [enter(41), enter(42)]
  const newest = arrive(43)
  assert.equal(barrier.turn(waiting), 'stale')
  assert.equal(await newest.turn(), 'pending')
  assert.equal(barrier.turn(free), 'stale')
  assert.equal(await newest.turn(), 'go')
})

test('a lower token cannot enter while a higher one settles, as after a reset', () => {
  const { barrier, clock, create, send } = start()
  send(42).end(100)
  assert.equal(barrier.enter(create(41)), false)
  clock.advance(100)
  send(41)
})

test('a write enters once, and ends once, after its turn', () => {
  const { barrier, send, enter } = start()
  const { write, end } = send(41)
  assert.throws(() => barrier.enter(write), /enters once/)
  assert.throws(() => barrier.end(enter(42), 0), /ends once/)
  end()
  assert.throws(end, /ends once/)
})

test('a settling write blocks newer tokens for its whole time, but not its own token', async () => {
  const { clock, send, arrive } = start()
  send(41).end(5_000)
  send(41).end()
  const { turn } = arrive(42)
  clock.advance(4_999)
  assert.equal(await turn(), 'pending')
  clock.advance(1)
  assert.equal(await turn(), 'go')
})

for (const times of [
  [5_000, 1_000],
  [1_000, 5_000],
  [1_000, 5_000, 2_000],
]) {
  test(`of the settle times ${times.join(', ')} of one token, the longest applies`, async () => {
    const { barrier, clock, send, arrive } = start()
    for (const ms of times) send(41).end(ms)
    assert.equal(barrier.settlingMs, 5_000)
    const { turn } = arrive(42)
    clock.advance(4_999)
    assert.equal(await turn(), 'pending')
    clock.advance(1)
    assert.equal(await turn(), 'go')
  })
}

test('the settle time until the end of all scopes is the longest, not the last', () => {
  const { barrier, clock, send } = start()
  assert.equal(barrier.settlingMs, 0)
  send(41).end(5_000)
  send(41, '/jobs/18').end(1_000)
  assert.deepEqual([barrier.settlingMs, barrier.settlingScopes], [5_000, 2])
  clock.advance(1_000)
  assert.deepEqual([barrier.settlingMs, barrier.settlingScopes], [4_000, 1])
  clock.advance(5_000)
  assert.deepEqual([barrier.settlingMs, barrier.settlingScopes, barrier.settlesBegun], [0, 0, 2])
})

test('a write waits for older ones at other replicas, and for those here too', async () => {
  const { barrier, send, arrive } = start()
  assert.equal(barrier.waitsElsewhere(SCOPE), false)
  const older = send(41)
  const first = arrive(42, { elsewhere: true })
  assert.equal(barrier.waitsElsewhere(SCOPE), true)
  barrier.stopWaitingForReplicas(SCOPE)
  assert.equal(barrier.waitsElsewhere(SCOPE), false)
  assert.equal(await first.turn(), 'pending')
  const second = arrive(42, { elsewhere: true })
  older.end()
  assert.deepEqual([await first.turn(), await second.turn()], ['pending', 'pending'])
  barrier.stopWaitingForReplicas(SCOPE)
  assert.deepEqual([await first.turn(), await second.turn()], ['go', 'go'])
})

test('a scope is forgotten when a newer owner overtakes writes that waited for other replicas alone', async () => {
  const { barrier, arrive } = start()
  const { turn } = arrive(41, { elsewhere: true })
  assert.equal(barrier.idle, false)
  barrier.overtake(SCOPE, token(42))
  assert.equal(await turn(), 'stale')
  assert.equal(barrier.idle, true)
})

test('a replica yields a scope only when its older writes have ended and settled', async () => {
  const { barrier, clock, send } = start()
  assert.equal(await watch(barrier.whenYielded(SCOPE))(), undefined)
  const [one, other] = [send(41), send(41)]
  assert.equal(await watch(barrier.whenYielded(SCOPE))(), undefined)
  assert.equal(barrier.hasOlder(SCOPE), false)
  barrier.overtake(SCOPE, token(42))
  const yielded = watch(barrier.whenYielded(SCOPE))
  one.end()
  assert.equal(await yielded(), 'pending')
  other.end(1_000)
  assert.deepEqual([await yielded(), barrier.hasOlder(SCOPE)], ['pending', true])
  clock.advance(1_000)
  assert.deepEqual([await yielded(), barrier.hasOlder(SCOPE)], [undefined, false])
})

test('the oldest token counts writes that are being sent, waiting or settling', () => {
  const { barrier, clock, send, enter } = start()
  assert.equal(barrier.oldest(SCOPE), undefined)
  const first = send(41)
  assert.equal(barrier.oldest(SCOPE), 41n)
  const second = enter(42)
  assert.equal(barrier.oldest(SCOPE), 41n)
  first.end(1_000)
  assert.equal(barrier.oldest(SCOPE), 41n)
  clock.advance(1_000)
  barrier.overtake(SCOPE, token(43))
  assert.equal(barrier.oldest(SCOPE), 42n)
  barrier.end(second, 0)
  enter(43, { elsewhere: true })
  assert.equal(barrier.oldest(SCOPE), 43n)
})

test('a wait times out, and leaves nothing behind', async () => {
  const { barrier, clock, arrive } = start()
  const { turn } = arrive(41, { elsewhere: true })
  clock.advance(TAKEOVER_TIMEOUT_MS - 1)
  assert.equal(await turn(), 'pending')
  clock.advance(1)
  assert.equal(await turn(), 'busy')
  assert.equal(barrier.has(SCOPE), false)
})

test('a write that has got its turn no longer times out', async () => {
  const { barrier, clock, send, arrive } = start()
  const older = send(41)
  arrive(42)
  older.end()
  clock.advance(TAKEOVER_TIMEOUT_MS)
  assert.equal(await arrive(43).turn(), 'pending')
  assert.equal(barrier.has(SCOPE), true)
})

test('only so many writes wait, and a newer token makes room', () => {
  const { barrier, create, send, enter } = start({ maxWaiting: 2 })
  send(41)
  enter(42)
  enter(42)
  assert.equal(barrier.enter(create(42)), false)
  assert.equal(barrier.enter(create(43)), true)
})

test('an abandoned write is never sent, but one that is being sent goes on blocking', async () => {
  const { barrier, send, enter, arrive } = start()
  const older = send(41)
  const [waiting, beforeTurn, last] = [arrive(42), enter(42), arrive(42)]
  for (const write of [older.write, waiting.write, beforeTurn]) barrier.abandon(write)
  assert.deepEqual([await waiting.turn(), barrier.turn(beforeTurn)], ['abandoned', 'abandoned'])
  assert.equal(await last.turn(), 'pending')
  older.end()
  assert.equal(await last.turn(), 'go')
  barrier.end(last.write, 0)
  assert.equal(barrier.idle, true)
})

test('when the session lapses, waiting writes are refused and all others aborted', async () => {
  const { barrier, send, enter, arrive } = start()
  const [older, current] = [send(41), send(7, '/jobs/18')]
  const waiting = arrive(42)
  const alone = arrive(1, { scope: '/jobs/19', elsewhere: true })
  enter(7, { scope: '/jobs/18' })
  barrier.abortAll()
  assert.deepEqual([await waiting.turn(), await alone.turn()], ['unavailable', 'unavailable'])
  assert.deepEqual([older.calls, current.calls], [['overtake', 'abort'], ['abort']])
  assert.deepEqual([barrier.has(SCOPE), barrier.has('/jobs/19')], [true, false])
})

test('a write whose session lapses between its decision and its turn is unavailable', () => {
  const { barrier, send, enter } = start()
  send(41)
  const [connected, gone] = [enter(42), enter(42)]
  barrier.abortAll()
  barrier.abandon(gone)
  assert.deepEqual([barrier.turn(connected), barrier.turn(gone)], ['unavailable', 'abandoned'])
})

test('a stop refuses all writes that have entered together as unavailable', () => {
  const { barrier, clock, send, enter } = start()
  send(41).end(1_001)
  barrier.limitWaits(clock.now() + 1_000, () => 0)
  const writes = [enter(42), enter(42), enter(42)]
  const turns = writes.map((write) => barrier.turn(write))
  assert.deepEqual(turns, ['unavailable', 'unavailable', 'unavailable'])
})

test('a stop refuses a waiting write as soon as its turn is known to come too late', async () => {
  const { barrier, clock, send, arrive } = start()
  const until = clock.now() + 1_000
  const limit = () => barrier.limitWaits(until, (scope) => (scope === '/crashed' ? 1_001 : 0))
  send(1, '/long').end(1_001)
  send(1, '/short').end(900)
  const [quick, failing] = [send(1, '/quick'), send(1, '/failing')]
  send(1)
  const waits = {
    long: arrive(2, { scope: '/long' }),
    crashed: arrive(2, { scope: '/crashed', elsewhere: true }),
    failing: arrive(2, { scope: '/failing' }),
    quick: arrive(2, { scope: '/quick' }),
    short: arrive(2, { scope: '/short' }),
    elsewhere: arrive(2, { scope: '/elsewhere', elsewhere: true }),
    endless: arrive(2),
  }
  const turns = async () =>
    (await Promise.all(Object.values(waits).map(({ turn }) => turn()))).join(' ')
  limit()
  assert.equal(await turns(), 'unavailable unavailable pending pending pending pending pending')
  assert.equal(await arrive(2, { scope: '/long' }).turn(), 'unavailable')
  assert.equal(await arrive(2, { scope: '/free' }).turn(), 'go')
  failing.end(1_001)
  quick.end()
  clock.advance(899)
  limit()
  assert.equal(await turns(), 'unavailable unavailable unavailable go pending pending pending')
  clock.advance(101)
  limit()
  assert.equal(await turns(), 'unavailable unavailable unavailable go go unavailable unavailable')
})

test('after a halt, no write gets its turn', async () => {
  const { barrier, arrive } = start()
  assert.equal(barrier.hasStoppedForwarding, false)
  barrier.stopForwarding()
  assert.deepEqual([barrier.hasStoppedForwarding, await arrive(41).turn()], [true, 'pending'])
})

test('the barrier is idle only when every scope has ended and settled', async () => {
  const { barrier, clock, send } = start()
  assert.equal(await watch(barrier.whenIdle())(), undefined)
  const [one, other] = [send(41), send(41, '/jobs/18')]
  const idle = watch(barrier.whenIdle())
  one.end()
  other.end(1_000)
  assert.equal(await idle(), 'pending')
  clock.advance(1_000)
  assert.equal(await idle(), undefined)
})

test('a part waits even in a free scope, and blocks a newer owner only once it has passed', async () => {
  const { barrier, send, arrive, enterPart } = start()
  const overtaken = enterPart(41)
  assert.equal(barrier.check(overtaken), 'go')
  send(42).end()
  assert.equal(barrier.check(overtaken), 'stale')
  const passed = enterPart(43)
  barrier.pass(passed)
  assert.equal(await arrive(44).turn(), 'pending')
})

test('a part is woken when its scope is free, and does not pass by itself', async () => {
  const { barrier, send, enterPart } = start()
  const older = send(41)
  const part = enterPart(42)
  assert.equal(barrier.check(part), 'blocked')
  const changed = watch(barrier.whenChanged([part], barrier.deadline()))
  assert.equal(await changed(), 'pending')
  older.end()
  assert.deepEqual([await changed(), barrier.check(part)], [true, 'go'])
  barrier.withdraw(part)
  assert.equal(barrier.idle, true)
})

test('a part cannot pass after its client has gone, or the session has lapsed', () => {
  const { barrier, enterPart } = start()
  const [abandoned, lapsed] = [enterPart(41), enterPart(41)]
  barrier.abandon(abandoned)
  barrier.abortAll()
  assert.deepEqual([barrier.check(abandoned), barrier.check(lapsed)], ['abandoned', 'unavailable'])
})
