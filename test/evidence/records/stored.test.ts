/** Stored records that lack the later fields. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { countRefused } from '../../../src/explain/findings/route-table.ts'
import { parseRecords } from '../../../src/evidence/records/stored.ts'
import { HOUR_MS, type Records } from '../../../src/evidence/records/types.ts'
import { play, problems } from '../../explain/findings/story.ts'
import { Recorded } from './recorded.ts'

/**
 * The row that 0.3.0 left in `history.db` after a lease, writes that got 200, 202, 500 and 500, three writes without
 * a token, and two invalid lease requests.
 */
const TEXT = readFileSync('test/evidence/records/stored-by-0.3.0.json', 'utf8')
const STORED = JSON.parse(TEXT) as Records
const [STORED_ROUTE = assert.fail()] = STORED.routes

/** A proxy that has started a minute later, with the same settings except for `changes`. */
function upgraded(changes: object = {}, text = TEXT): Recorded {
  const it = new Recorded({ upstream: STORED.upstream, leases: {}, ...changes })
  it.now = STORED_ROUTE.until + 60_000
  it.recorder.restore(parseRecords(text) ?? assert.fail())
  return it
}

const recentWritesOf = (it: Recorded) =>
  it.recorder.read().routes[0]?.recent.counted.map(({ count, result }) => `${count} ${result}`)

test('the records of 0.3.0 keep their totals, times and examples', () => {
  const { routes, leases } = upgraded().recorder.read()
  const [route = assert.fail()] = JSON.parse(JSON.stringify(routes)) as Records['routes']
  const times = ['since', 'until', 'lastForwardedAt', 'lastSuccessAt', 'lastFailureAt'] as const
  const lists = ['slowest', 'unfinished', 'rows'] as const
  for (const key of ['route', 'mode', 'results', 'fenced', ...times, ...lists] as const) {
    assert.deepEqual(route[key], STORED_ROUTE[key], key)
  }
  assert.equal(leases.lastValidAt, STORED.leases.lastValidAt)
})

test('their last success and the failures since become the recent writes, in order', () => {
  assert.deepEqual(recentWritesOf(upgraded()), ['1 worked', '2 500', '3 missing'])
})

test('those writes count as outdated, because their settings are not known', () => {
  assert.equal(upgraded().recorder.read().routes[0]?.outdatedUntil, STORED_ROUTE.until)
})

test('their refusals count as lost work for 26 hours', () => {
  const it = upgraded()
  const until = '2027-01-05T15:05:06.312Z'
  assert.deepEqual(countRefused(it.evidence()), { writes: 3, leases: 2, names: [], until })
  it.now += 26 * HOUR_MS
  assert.deepEqual(countRefused(it.evidence()), { writes: 0, leases: 0, names: [] })
})

test('their successes prove nothing, because a 4xx counted as one', () => {
  const it = upgraded()
  assert.ok(problems(it).includes('warning nothing_fenced_yet'))
  assert.ok(!problems(play(it, '200')).includes('warning nothing_fenced_yet'))
})

test('the first stored records, which lack the overdue writes, are read too', () => {
  const text = JSON.stringify(STORED, (key, value: unknown) =>
    key === 'overdue' ? undefined : value,
  )
  assert.deepEqual(upgraded({}, text).recorder.read().routes[0]?.overdue, [])
})
