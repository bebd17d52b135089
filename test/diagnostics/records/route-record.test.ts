/** The counts, times and streaks of one route. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  addSlowWrite,
  isWorthKeeping,
  modeOfOtherRoutes,
} from '../../../src/diagnostics/records/route-record.ts'
import { HOUR_MS, type SlowWrite } from '../../../src/diagnostics/records/types.ts'
import { after, assertEach, play } from '../findings/story.ts'
import { Recorded } from './recorded.ts'

/** Those by which a replica of 0.3.0 judges. */
function streaksOf(it: Recorded): string[] {
  const { refusals, failures } = it.recorder.read().routes[0] ?? assert.fail()
  return [refusals, failures].flatMap((one) =>
    one === undefined ? [] : `${one.count} ${one.reason} in ${one.until - one.since} ms`,
  )
}

test('refusals are in a row until a write is forwarded, and failures until a status below 500', () => {
  assertEach((story) => streaksOf(after(story)), {
    'missing, stale, malformed': '2 malformed in 2 ms',
    'missing, unreachable': '1 missing in 0 ms',
    'missing, 500': '1 500 in 0 ms',
    '500, reset': '2 reset in 1 ms',
    '500, missing, timeout': '2 timeout in 2 ms',
    '500, 499': '',
    '500, 200': '',
  })
  const interrupted = play(after('500'), '200', { outcome: { kind: 'unknown', why: 'overtaken' } })
  assert.deepEqual(streaksOf(interrupted), ['1 500 in 0 ms'])
})

test('a streak goes on from the earlier run, unless this one has ended it before the records were read', () => {
  const inNextRun = (story: string) => {
    const earlier = after('2 x 500, 2 x missing')
    const next = play(Object.assign(new Recorded(), { now: earlier.now }), story)
    next.recorder.restore(earlier.recorder.read())
    return streaksOf(next)
  }
  assertEach(inNextRun, {
    '1s': '2 missing in 1 ms; 2 500 in 1 ms',
    malformed: '3 malformed in 2 ms; 2 500 in 1 ms',
    reset: '3 reset in 4 ms',
    '200, reset, malformed': '1 malformed in 0 ms; 1 reset in 0 ms',
  })
})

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
