import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NIGHTLY_MS } from '../../../src/base/duration.ts'
import { parseToken } from '../../../src/model/token.ts'
import { FloorRefusals, MAX_FLOOR_REFUSALS } from '../../../src/evidence/records/below-floor.ts'
import { HOUR_MS } from '../../../src/evidence/records/types.ts'

function write(scope: string, isBelowFloor = true) {
  return { route: '/**', scope, token: parseToken('7') ?? assert.fail(), isBelowFloor }
}

test('of a write with several scopes, those below the floor are kept', () => {
  const refusals = new FloorRefusals()
  refusals.record({ ...write('a', false), parts: [write('a', false), write('b'), write('c')] }, 1)
  assert.deepEqual(refusals.scopes, ['b', 'c'])
})

test('a refusal is kept for 26 hours, and no longer than the history', () => {
  for (const [keepMs, lastMs] of [
    [Infinity, NIGHTLY_MS],
    [HOUR_MS, HOUR_MS],
  ] as const) {
    const refusals = new FloorRefusals()
    refusals.record(write('a'), 5)
    assert.deepEqual(refusals.read(5 + lastMs, keepMs), [{ scope: 'a', token: '7', at: 5 }])
    assert.equal(refusals.read(6 + lastMs, keepMs), undefined)
  }
})

test('a further scope displaces the one whose last refusal is the oldest, also across a restart', () => {
  const [earlier, later] = [new FloorRefusals(), new FloorRefusals()]
  for (let i = 0; i < MAX_FLOOR_REFUSALS; i++) earlier.record(write(`${i}`), i)
  for (const scope of ['5', 'new']) later.record(write(scope), 1_000)
  assert.equal(earlier.scopes.length, MAX_FLOOR_REFUSALS)
  later.restore(earlier.read(1_000, Infinity) ?? [])
  assert.deepEqual(later.scopes, [
    ...earlier.scopes.slice(1).filter((scope) => scope !== '5'),
    '5',
    'new',
  ])
})
