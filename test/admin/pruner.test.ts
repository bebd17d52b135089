/** When the leader prunes by itself. `test/stores/` has the rules for which marks may go. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { Conditions } from '../../src/model/conditions.ts'
import type { Log } from '../../src/base/log.ts'
import { Pruner } from '../../src/admin/pruner.ts'
import type { Metrics } from '../../src/telemetry/metrics.ts'
import { raisedByGrant } from '../../src/core/store/metadata.ts'
import { StoreError } from '../../src/core/store/store.ts'
import { ManualClock } from '../support/simulation/world.ts'
import { MemoryStore } from '../support/stores/memory.ts'
import { raise, Replica, terms, token } from '../support/stores/session.ts'
import { partial } from '../core/lease/exchange.ts'

const HOUR = 3_600_000

/** A clock that tells when the pruner has set its next timer. */
class WatchedClock extends ManualClock {
  onTimer = (): void => undefined

  override after(ms: number, then: () => void): () => void {
    this.onTimer()
    return super.after(ms, then)
  }
}

/** A leader whose store has one finished scope, `/a`. */
async function start(t: TestContext, pruneAfterMs: number | undefined) {
  const store = new MemoryStore()
  const session = new Replica(store)
  await session.commit({
    opens: JSON.stringify({ knowsIssueFloor: true }),
    leads: { over: undefined },
    raises: [raise('/a', terms('x'), { by: raisedByGrant('h', 'r', undefined) })],
    leaseDeletes: [{ scope: '/a', token: token('1') }],
  })
  await session.end()
  const later = Date.now() + 1_000 * HOUR
  t.mock.method(Date, 'now', () => later)

  const state = {
    pruneAfterMs,
    isLeading: true,
    passes: 0,
    counted: 0,
    onPass: (): void => undefined,
  }
  const { status } = store.maintenance
  store.maintenance.status = async () => {
    state.passes++
    state.onPass()
    return status()
  }
  const events: string[] = []
  const note = ({ event }: { event: string }) => events.push(event)
  const clock = new WatchedClock()
  const log = partial<Log>({ info: note, warn: note })
  const conditions = new Conditions(log)
  const pruner = new Pruner({
    store,
    clock,
    isLeading: () => state.isLeading,
    pruneAfterMs: () => state.pruneAfterMs,
    maxToken: () => undefined,
    metrics: partial<Metrics>({
      prunedMarks: { inc: (count: number) => (state.counted += count) },
    }),
    log,
    conditions,
  })
  pruner.start()
  /** Moves to the end of `ms`, and resolves to the number of passes once the pruner waits again. */
  const passesAfter = async (ms: number) => {
    const waits = new Promise<void>((resolve) => (clock.onTimer = resolve))
    clock.advance(ms)
    await waits
    return state.passes
  }
  return {
    pruner,
    conditions,
    clock,
    state,
    events,
    passesAfter,
    isKept: () => store.markOf('/a') !== undefined,
  }
}

test('nothing is pruned without the setting, at a follower, or before its time', async (t) => {
  const { state, passesAfter, isKept } = await start(t, undefined)
  assert.equal(await passesAfter(1_000), 0)
  Object.assign(state, { pruneAfterMs: 2_000 * HOUR, isLeading: false })
  assert.equal(await passesAfter(1_000), 0)
  state.isLeading = true
  assert.equal(await passesAfter(1_000), 1)
  assert.ok(isKept())
})

test('the leader prunes ten times in pruneAfter, and at least every six hours', async (t) => {
  const { state, events, passesAfter, isKept } = await start(t, 10 * HOUR)
  assert.equal(await passesAfter(1_000), 1)
  assert.ok(!isKept())
  assert.deepEqual([await passesAfter(HOUR - 1_000), await passesAfter(1_000)], [1, 2])
  state.pruneAfterMs = 500 * HOUR
  assert.deepEqual([await passesAfter(6 * HOUR - 1_000), await passesAfter(1_000)], [2, 3])
  assert.deepEqual([state.counted, events], [1, ['pruned']])
})

test('a pass ends when the setting changes or the leadership is lost', async (t) => {
  for (const change of [{ pruneAfterMs: undefined }, { isLeading: false }]) {
    const { state, passesAfter, isKept } = await start(t, HOUR)
    state.onPass = () => void Object.assign(state, change)
    await passesAfter(1_000)
    assert.ok(isKept())
    t.mock.restoreAll()
  }
})

test('a pass that fails is reported, and tried again after a minute', async (t) => {
  const { state, events, conditions, passesAfter } = await start(t, 10 * HOUR)
  state.onPass = () => {
    throw new StoreError('down')
  }
  assert.equal(await passesAfter(1_000), 1)
  assert.deepEqual(events, ['prune_warning'])
  assert.deepEqual([await passesAfter(59_000), await passesAfter(1_000)], [1, 2])
  assert.equal(conditions.list()[0]?.cause, 'cannot prune: down')
  state.onPass = () => undefined
  await passesAfter(59_000)
  await passesAfter(1_000)
  assert.deepEqual(conditions.list(), [])
})

test('a dry run deletes nothing, and a stopped pruner does nothing more', async (t) => {
  const { pruner, clock, state, events, isKept } = await start(t, HOUR)
  const run = async (dryRun: boolean) => {
    let total = 0
    for await (const { pruned } of pruner.run({ prefix: '', unusedForMs: HOUR, dryRun }))
      total = pruned
    return total
  }
  assert.equal(await run(true), 1)
  pruner.stop()
  await assert.rejects(run(false), StoreError)
  pruner.start()
  assert.equal(clock.step(HOUR), false)
  assert.deepEqual([isKept(), state.counted, events], [true, 0, []])
})
