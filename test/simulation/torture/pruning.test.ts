import assert from 'node:assert/strict'
import { test } from 'node:test'
import { check } from './checker.ts'
import type { Happening } from './history.ts'
import { followPruning } from './pruning.ts'

const scope = '/jobs/1'

const ruleOf = (...parts: Happening[][]) =>
  check(parts.flat(), { settleMs: 600, responseTimeoutMs: 800, pruneAfterMs: 1_000 })?.rule

const lease = (at: number, token: string, ttlMs = 100): Happening[] => [
  { at, kind: 'asked', lease: `${at}`, scope, ttlMs },
  { at: at + 1, kind: 'granted', lease: `${at}`, scope, token },
]

const PRUNED: Happening[] = [{ at: 2_001, kind: 'marks', since: 2_000, marks: {} }]
const SENT: Happening = {
  at: 3_000,
  kind: 'sent',
  write: 'w',
  scope,
  token: '5',
  bytes: 0,
  how: '',
  faults: [],
}
const REFUSED: Happening[] = [
  SENT,
  { at: 3_001, kind: 'received', write: 'w', status: 409, result: 'stale' },
]
const FORWARDED: Happening[] = [
  SENT,
  { at: 3_001, kind: 'begun', write: 'w', scope, token: '5', port: 1 },
]

test('a pruned scope may refuse its last token, and issue the next', () => {
  const history = [lease(0, '5'), PRUNED, REFUSED, lease(4_000, '6')].flat()
  assert.equal(ruleOf(history), undefined)
  assert.deepEqual(followPruning(history), { pruned: 1, reused: 1, replayed: 1, violations: [] })
})

test('it may neither forward nor issue an old token', () => {
  assert.equal(ruleOf(lease(0, '5'), PRUNED, FORWARDED), 5)
  assert.equal(ruleOf(lease(0, '5'), PRUNED, lease(4_000, '1')), 5)
  assert.equal(ruleOf(lease(0, '5'), PRUNED, REFUSED, lease(4_000, '5')), 5)
})

test('a mark may not be pruned during its lease, or too early', () => {
  assert.equal(ruleOf(lease(0, '5', 9_000), PRUNED), 5)
  assert.equal(ruleOf(lease(0, '5', 9_000), REFUSED), 4)
  assert.equal(ruleOf(lease(1_500, '5'), PRUNED), 5)
})
