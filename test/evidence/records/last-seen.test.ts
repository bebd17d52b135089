import assert from 'node:assert/strict'
import { test } from 'node:test'
import { LastSeen } from '../../../src/evidence/records/last-seen.ts'

test('a key keeps its latest time, until it is too old', () => {
  const seen = new LastSeen<string>(10)
  for (const at of [2, 5, 3]) seen.add('a', at)
  seen.add('b', 4)
  assert.deepEqual(seen.read(5), [['a', 5]])
  assert.deepEqual([seen.get('a'), seen.get('b')], [5, 0])
})

test('a flood of keys leaves the newest, and those that are still needed', () => {
  const seen = new LastSeen<string>(3, () => ['needed'])
  seen.add('needed', 1)
  for (let at = 2; at < 50; at++) {
    seen.add('busy', at)
    seen.add(`key ${at}`, at)
    assert.deepEqual(
      ['needed', 'busy', `key ${at}`].map((key) => seen.get(key)),
      [1, at, at],
    )
    assert.ok(seen.read(0).length <= 6)
  }
})

test('a flood is pruned only now and then, because that is costly', () => {
  let prunes = 0
  const seen = new LastSeen<number>(10, () => {
    prunes++
    return []
  })
  for (let at = 1; at <= 100; at++) seen.add(at, at)
  assert.equal(prunes, 9)
})
