/** What a reload makes writes wait for: `ScopeRenames` and `SettleTime`, without HTTP. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { setImmediate as tick } from 'node:timers/promises'
import type { Digests } from '../../../src/model/scope-naming.ts'
import type { Admission } from '../../../src/core/fence/admission.ts'
import { OpenWrites } from '../../../src/core/fence/open-writes.ts'
import { ScopeRenames } from '../../../src/core/fence/scope-renames.ts'
import { SettleTime } from '../../../src/core/fence/settle-time.ts'
import { ManualClock } from '../../support/simulation/world.ts'
import { watch } from '../../support/watch.ts'

const TIMEOUT_MS = 10_000

function settleFor(afterEndMs: number) {
  return { isConfigured: true, statuses: [504], finalStatuses: [], afterEndMs, afterSendMs: 0 }
}

function start() {
  const clock = new ManualClock()
  const writes = new OpenWrites(clock)
  /** Announcements that the store has not recorded yet. */
  const unstored: (() => void)[] = []
  return {
    clock,
    writes,
    unstored,
    announce: () => new Promise<void>((resolve) => unstored.push(resolve)),
    async storeNext() {
      await tick()
      const store = unstored.shift()
      assert.ok(store !== undefined, 'nothing was announced')
      store()
      await tick()
    },
    async pass(ms: number) {
      await tick()
      clock.advance(ms)
      await tick()
    },
    open(route: string, settleMs = 0) {
      const seen = { aborts: 0, extensions: 0 }
      const write: Partial<Admission> = {
        routes: [route],
        settle: settleFor(settleMs),
        abort: () => (seen.aborts += 1),
        extendSettle: () => (seen.extensions += 1),
      }
      writes.add(write as Admission)
      return { seen, end: (ms = 0) => writes.end(write as Admission, ms) }
    },
  }
}

describe('a route with new scope names', () => {
  const OLD = { jobs: 'old', notes: 'same' }
  const NEW = { jobs: 'new', notes: 'same' }

  function startRenames() {
    const parts = start()
    const settings = { takeoverTimeoutMs: TIMEOUT_MS, commitTimeoutMs: 2 * TIMEOUT_MS }
    const replica = { announce: parts.announce }
    const renames = new ScopeRenames(
      { names: OLD },
      replica,
      () => settings,
      parts.clock,
      parts.writes,
    )
    return {
      ...parts,
      renames,
      reload: (names: Digests) => renames.follow({ names }),
      isHeld: () => renames.holdsAny(['notes', 'jobs']),
    }
  }

  test('is held until its old writes have ended and settled, and the names are stored', async () => {
    const { renames, reload, isHeld, open, pass, unstored, storeNext } = startRenames()
    const [one, other] = [open('jobs'), open('jobs')]
    open('notes')
    assert.equal(isHeld(), false)
    assert.deepEqual(reload(NEW), ['jobs'])
    const released = watch(renames.released())
    assert.deepEqual([renames.holdsAny(['notes']), renames.formerNames], [false, [{ names: OLD }]])
    one.end()
    await pass(100)
    other.end(500)
    await pass(499)
    assert.equal(unstored.length, 0)
    await pass(1)
    assert.deepEqual([isHeld(), await released()], [true, 'pending'])
    await storeNext()
    assert.deepEqual([isHeld(), await released(), renames.formerNames], [false, true, []])
  })

  test('is held for the writes of a route that is gone', async () => {
    const { renames, reload, open, pass, unstored, storeNext } = startRenames()
    const write = open('jobs')
    assert.deepEqual(reload({ tasks: 'new', notes: 'same' }), ['tasks'])
    await pass(100)
    assert.deepEqual([renames.holdsAny(['tasks']), unstored.length], [true, 0])
    write.end()
    await storeNext()
    assert.equal(renames.holdsAny(['tasks']), false)
  })

  test('gives the store the time of a commit, if no write has to end', async () => {
    const { renames, reload, pass, storeNext } = startRenames()
    reload({ ...OLD, tasks: 'new' })
    const released = watch(renames.released())
    await pass(TIMEOUT_MS)
    await storeNext()
    assert.equal(await released(), true)
  })

  test('aborts old writes after takeoverTimeout, and again until they have ended', async () => {
    const { reload, open, pass } = startRenames()
    const [old, unchanged] = [open('jobs'), open('notes')]
    reload(NEW)
    await pass(TIMEOUT_MS - 1)
    assert.equal(old.seen.aborts, 0)
    await pass(1_001)
    old.end()
    await pass(TIMEOUT_MS)
    assert.deepEqual([old.seen.aborts, unchanged.seen.aborts], [2, 0])
  })

  test('is free at once if a reload restores the names before they were announced', async () => {
    const { reload, isHeld, open, pass, unstored, storeNext } = startRenames()
    const write = open('jobs')
    reload(NEW)
    assert.deepEqual([reload(OLD), isHeld()], [[], false])
    await storeNext()
    await pass(TIMEOUT_MS)
    write.end()
    await pass(0)
    assert.deepEqual([write.seen.aborts, unstored.length, isHeld()], [0, 0, false])
  })

  test('stays held if a reload restores the names after they were announced', async () => {
    const { renames, reload, isHeld, pass, storeNext } = startRenames()
    reload(NEW)
    await pass(0)
    reload(OLD)
    assert.deepEqual([isHeld(), renames.holdsAny(['notes'])], [true, false])
    await storeNext()
    assert.deepEqual([isHeld(), renames.formerNames], [true, [{ names: OLD }, { names: NEW }]])
    await storeNext()
    assert.equal(isHeld(), false)
  })
})

describe('the announced settle time', () => {
  function startSettleTime(configuredMs: number) {
    const parts = start()
    const announced: unknown[] = []
    const replica = {
      announce({ settleMs }: { settleMs?: number }) {
        announced.push(settleMs)
        return parts.announce()
      },
    }
    const time = new SettleTime(configuredMs, replica, parts.writes, parts.clock, () => TIMEOUT_MS)
    return { ...parts, time, announced, covers: (ms: number) => time.covers(settleFor(ms)) }
  }

  test('covers a longer time only when the store has it', async () => {
    const { time, announced, covers, open, storeNext } = startSettleTime(5_000)
    const write = open('jobs')
    time.follow(5_000)
    time.follow(9_000)
    const stored = watch(time.whenStored())
    assert.deepEqual([covers(5_000), covers(5_001), await stored()], [true, false, 'pending'])
    await storeNext()
    assert.deepEqual([covers(9_000), await stored(), announced], [true, true, [9_000]])
    assert.equal(write.seen.extensions, 2)
  })

  test('falls only as the earlier writes end and settle', async () => {
    const { time, announced, open, pass } = startSettleTime(5_000)
    const write = open('jobs', 5_000)
    time.follow(2_000)
    await pass(60_000)
    assert.deepEqual(announced, [])
    write.end(5_000)
    await pass(60_000)
    assert.deepEqual(announced, [4_000, 3_000, 2_000])
  })

  test('covers only the lowest time that the store may still have', async () => {
    const { time, covers, storeNext } = startSettleTime(5_000)
    for (const ms of [9_000, 1_000, 7_000]) time.follow(ms)
    assert.equal(covers(1_001), false)
    for (let stored = 0; stored < 2; stored++) {
      await storeNext()
      assert.deepEqual([covers(1_000), covers(1_001)], [true, false])
    }
    await storeNext()
    assert.deepEqual([covers(7_000), covers(7_001)], [true, false])
  })
})
