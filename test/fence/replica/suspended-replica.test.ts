import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Replica, type Neighbour, type ReplicaEvents } from '../../../src/fence/replica/replica.ts'
import type { Commit, Committed, Refused } from '../../../src/store/store.ts'
import { MemoryEngine } from '../../../src/store/memory.ts'
import { ManualClock } from '../../simulation/world.ts'

/** The machine of a replica sleeps: its clock stands still, and that of the others goes on. */

const TTL_MS = 1_000

/** Answers commits when it is told to. */
class SlowEngine extends MemoryEngine {
  isAway = false
  #held: (() => void)[] = []

  override async commit(commit: Commit): Promise<Committed | Refused> {
    if (this.isAway) await new Promise<void>((resolve) => this.#held.push(resolve))
    return super.commit(commit)
  }

  answer(): void {
    this.isAway = false
    for (const resolve of this.#held.splice(0)) resolve()
  }
}

async function awake() {
  const clock = new ManualClock()
  const engine = new SlowEngine()
  let sleptMs = 0
  const seen: string[] = []
  const neighbour: Neighbour = {
    wanted: () => undefined,
    rang: () => undefined,
    cutOff: () => seen.push('cut off'),
    buried: () => undefined,
  }
  const events: ReplicaEvents = {
    committed: () => undefined,
    failed: () => undefined,
    lapsed: () => seen.push('lapsed'),
    recovered: () => seen.push('recovered'),
    buried: () => undefined,
    halted: () => undefined,
  }
  const settings = { sessionTtlMs: TTL_MS, settleMs: 500, sleptMs: () => sleptMs }
  const replica = new Replica(engine, settings, clock, events)
  await replica.start(neighbour)
  const pass = async (ms: number) => {
    for (let passed = 0; passed < ms; passed += 10) {
      clock.advance(10)
      await settled()
    }
  }
  return { engine, replica, seen, pass, sleep: (ms: number) => (sleptMs += ms) }
}

const settled = () => new Promise((resolve) => setImmediate(resolve))

test('a session is over when the machine wakes after its end, and what was under way is cut off soon', async () => {
  const { engine, replica, seen, pass, sleep } = await awake()
  await pass(500)
  assert.ok(replica.isValid)
  engine.isAway = true
  sleep(60_000)
  await pass(110)
  assert.equal(replica.isValid, false)
  await pass(TTL_MS / 5)
  assert.deepEqual(seen, ['lapsed', 'cut off'])
  engine.answer()
  await pass(TTL_MS)
  assert.deepEqual(seen, ['lapsed', 'cut off', 'recovered'])
  assert.ok(replica.isValid)
})

test('an answer that was on its way while the machine slept does not renew the session', async () => {
  const { engine, replica, pass, sleep } = await awake()
  engine.isAway = true
  await pass(TTL_MS / 5)
  sleep(60_000)
  await pass(110)
  assert.equal(replica.isValid, false)
  engine.answer()
  await settled()
  assert.equal(replica.isValid, false, 'the others have waited long enough')
  await pass(TTL_MS / 5)
  assert.ok(replica.isValid)
})

test('after a long sleep, the session still ends in time when the store goes away', async () => {
  const { engine, seen, pass, sleep } = await awake()
  sleep(3_600_000)
  await pass(2 * TTL_MS)
  seen.splice(0)
  engine.isAway = true
  await pass(TTL_MS)
  assert.deepEqual(seen, ['lapsed', 'cut off'])
})
