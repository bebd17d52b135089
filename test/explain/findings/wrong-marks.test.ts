/** Which forwarded stale writes were late, and which were stale only under a wrong mark. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { conclude } from '../../../src/explain/findings/conclude.ts'
import { classifyStale } from '../../../src/explain/findings/wrong-marks.ts'
import type { ScopeView } from '../../../src/explain/views.ts'
import type { HistoryEntry } from '../../../src/evidence/history/history.ts'
import { OBSERVED } from '../../../src/explain/scope/entries.ts'
import { JOBS, Recorded } from '../../evidence/records/recorded.ts'
import { factsOf, iso } from './story.ts'

const WRONG = 1_798_400_000

/** `at` is in ms. */
function stale(
  at: number,
  token: number,
  mark: number,
  more: Partial<HistoryEntry> = {},
): HistoryEntry {
  const write = { route: JOBS, scope: '/jobs/1', remote: 'a', token: `${token}`, mark: `${mark}` }
  return {
    event: 'stale_write',
    result: OBSERVED,
    at: iso(at),
    until: iso(at),
    count: 1,
    ...write,
    ...more,
  }
}

function reset(at: number, token: number, scope = '/jobs/1'): HistoryEntry {
  return { event: 'reset_by_hand', at: iso(at), until: iso(at), count: 1, scope, token: `${token}` }
}

function examined(mark: number, history: readonly HistoryEntry[], scope = '/jobs/1'): ScopeView {
  const idle = {
    inFlight: 0,
    waiting: 0,
    settlingUntil: null,
    asking: [],
    writes: [],
    waits: [],
    settling: [],
  }
  return { ...idle, scope, mark: `${mark}`, raisedAt: iso(0), history: history.toReversed() }
}

function lateTokens(
  entries: HistoryEntry[],
  resets: HistoryEntry[] = [],
  suspects: ScopeView[] = [],
) {
  return classifyStale(entries, resets, suspects, 100).late.map(({ token }) => Number(token))
}

test('a forwarded stale write is late, unless a later reset has lowered its mark', () => {
  const entries = [stale(5, 42, 100), stale(6, 43, 100, { result: 'stale' })]
  assert.deepEqual(lateTokens(entries), [42])
  assert.deepEqual([...classifyStale(entries, [reset(9, 99)], [], 100).misjudged], [entries[0]])
  assert.deepEqual(lateTokens(entries, [reset(9, 50, '/jobs/2'), reset(9, 99)]), [])
  for (const other of [reset(4, 50), reset(9, 100), reset(9, 50, '/jobs/2')])
    assert.deepEqual(lateTokens(entries, [other]), [42])
})

test('a mark above the current one has been reset, also if that entry is missing', () => {
  const entries = [stale(5, 42, 100)]
  assert.deepEqual(lateTokens(entries, [], [examined(99, entries)]), [])
  assert.deepEqual(lateTokens(entries, [], [examined(100, entries)]), [42])
  assert.deepEqual(lateTokens(entries, [], [examined(99, [], '/jobs/2')]), [42])
})

test('under a mark that is too high, only the writes from before it went wrong are late', () => {
  const entries = [stale(1, 40, 41), stale(2, 42, WRONG), stale(3, 43, WRONG)]
  assert.deepEqual(lateTokens(entries, [], [examined(WRONG, entries)]), [40])
  const lower = [stale(1, 42, 500), stale(2, 43, 500), stale(3, 44, 500)]
  assert.deepEqual(lateTokens(lower, [], [examined(500, lower)]), [])
})

test('an outlier in a scope that was not examined is excused only beside a mark that is too high', () => {
  const wrong = [stale(1, 42, WRONG), stale(2, 43, WRONG)]
  const others = [stale(3, 7, WRONG, { scope: '/jobs/2' }), stale(4, 8, 9, { scope: '/jobs/3' })]
  const sound = examined(9, [], '/jobs/4')
  assert.deepEqual(lateTokens(others, [], [sound]), [7, 8])
  assert.deepEqual(lateTokens(others, [], [sound, examined(WRONG, wrong)]), [8])
})

test('a write that follows a higher token of its scope is late under any mark', () => {
  const resets = [reset(9, 50), reset(9, 50, '/jobs/2')]
  const late = (...entries: HistoryEntry[]) => lateTokens(entries, resets)
  assert.deepEqual(late(stale(1, 42, 100), stale(2, 44, 100), stale(3, 43, 100)), [43])
  assert.deepEqual(late(stale(1, 44, 100), stale(2, 42, 100), stale(3, 43, 100)), [42, 43])
  assert.deepEqual(late(stale(1, 42, 100, { until: iso(3) }), stale(2, 43, 100)), [42])
  assert.deepEqual(late(stale(1, 42, 100), stale(2, 42, 100)), [])
  assert.deepEqual(late(stale(9, 42, 100), stale(9, 43, 100)), [])
  assert.deepEqual(late(stale(1, 44, 100), stale(2, 43, 100, { scope: '/jobs/2' })), [])
})

test('a wrong mark lowers the count of stale writes of its senders to the late ones, and no other count', () => {
  const it = new Recorded({ observe: true })
  for (const path of ['/jobs/1/x', '/jobs/1/x', '/jobs/1/y', '/jobs/1/y']) {
    it.record(`PUT ${path}`, 'stale', 'observed', { sender: 'a' })
    it.record(`PUT ${path}`, 'missing', 'observed', { sender: 'a' })
    it.record(`PUT ${path}`, 'stale', 'observed', { sender: 'b' })
  }
  const counts = (misjudged: HistoryEntry[], late: HistoryEntry[]) => {
    const findings = conclude({ ...it.evidence(), stale: { misjudged: new Set(misjudged), late } })
    return (['stale_forwarded', 'refusals'] as const).flatMap((kind) =>
      factsOf(findings, kind, 'count').flat(),
    )
  }
  const [ofA, ofB] = [stale(1, 42, 100), stale(1, 42, 100, { client: 'b' })]
  assert.deepEqual(factsOf(it.conclude(), 'stale_forwarded', 'count'), [[8]])
  assert.deepEqual(counts([], [ofA]), [8, 4])
  assert.deepEqual(counts([ofA], [ofB]), [4, 4])
  assert.deepEqual(counts([ofA], [ofA, { ...ofA, count: 2 }]), [7, 4])
  assert.deepEqual(counts([{ ...ofA, route: '/other' }], []), [8, 4])
  assert.deepEqual(counts([ofA, ofB], []), [4])
})
