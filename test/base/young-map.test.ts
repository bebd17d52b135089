import assert from 'node:assert/strict'
import { test } from 'node:test'
import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { YoungMap } from '../../src/base/young-map.ts'

/** How many entries there are at a time. */
const LIVE = 50
const PER_COLLECTION = 500

test('what was deleted does not fill the old generation', () => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as (options: { type: 'minor' }) => void
  const map = new YoungMap<number, number[]>()
  const churn = (from: number, to: number) => {
    for (let i = from; i < to; i++) {
      map.set(i, new Array<number>(100).fill(i))
      map.delete(i - LIVE)
      if (i % PER_COLLECTION === 0) collect({ type: 'minor' })
    }
  }
  churn(0, LIVE)
  // The map rests for a while, and its table gets into the old generation.
  for (let i = 0; i < 3; i++) collect({ type: 'minor' })
  const before = oldGeneration()
  churn(LIVE, 100_000)
  // All entries together took 80 MB.
  const grownBy = oldGeneration() - before
  assert.ok(grownBy < 4 * 1024 * 1024, `it has grown by ${grownBy} bytes`)
})

test('it has the entries that were set last, however many were deleted', () => {
  const map = new YoungMap<number, string>()
  for (let i = 0; i < 5_000; i++) {
    map.set(i, `${i}`)
    map.delete(i - LIVE)
  }
  const last = Array.from({ length: LIVE }, (_, i) => 5_000 - LIVE + i)
  assert.deepEqual(
    [...map],
    last.map((i) => [i, `${i}`]),
  )
  assert.equal(map.size, LIVE)
  assert.equal(map.get(4_999), '4999')
  assert.equal(map.has(4_999 - LIVE), false)
})

function oldGeneration(): number {
  const old = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space')
  return old?.space_used_size ?? NaN
}
