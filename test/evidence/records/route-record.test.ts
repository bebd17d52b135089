/** The mode and the slowest writes in the record of a route. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { modeOfOtherRoutes } from '../../../src/evidence/records/route-record.ts'
import { addSlowWrite, isWorthKeeping } from '../../../src/evidence/records/times.ts'
import { HOUR_MS, type SlowWrite } from '../../../src/evidence/records/types.ts'

test('further routes count as enforced only if some route enforces, and none observes', () => {
  for (const [modes, expected] of [
    [['enforce'], 'enforce'],
    [['enforce', 'pass'], 'enforce'],
    [['enforce', 'observe'], 'observe'],
    [['pass'], 'observe'],
    [[], 'observe'],
  ] as const) {
    const routes = modes.map((mode) => ({ mode }))
    assert.equal(modeOfOtherRoutes(routes, false), expected, modes.join())
    assert.equal(modeOfOtherRoutes(routes, true), 'pass')
  }
})

function slow(hours: number, durationMs: number): SlowWrite {
  const example = { method: 'PUT', path: '/', isUpgrade: false, hasToken: true, sender: 'a' }
  return { example, at: hours * HOUR_MS, durationMs }
}

test('a write is kept if it is slower than the last, or has ended in a later minute', () => {
  const list = [slow(0, 90), slow(1, 50)]
  assert.equal(isWorthKeeping(list, 51, HOUR_MS), true)
  assert.equal(isWorthKeeping(list, 50, HOUR_MS + 59_999), false)
  assert.equal(isWorthKeeping(list, 1, HOUR_MS + 60_000), true)
})

test('the slowest write of all stays, one for each of the last 26 hours, and the newest', () => {
  const kept = (...writes: SlowWrite[]) =>
    writes.reduce(addSlowWrite, []).map(({ durationMs }) => durationMs)
  assert.deepEqual(kept(slow(1, 5), slow(3, 9), slow(5, 9)), [9])
  assert.deepEqual(kept(slow(1, 9), slow(1.5, 8), slow(2, 7), slow(3, 6), slow(3, 5)), [9, 7, 6, 5])
  assert.deepEqual(kept(slow(20, 9), slow(21, 8), slow(22, 7), slow(47, 6)), [9, 7, 6])
})
