import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { MAX_ROUTE_RECORDS } from '../../../src/telemetry/records/recorder.ts'
import { MAX_SENDERS } from '../../../src/telemetry/records/refusal-table.ts'
import { DAY_MS, NIGHTLY_MS, OTHER_ROUTES } from '../../../src/telemetry/records/types.ts'
import { countAll, JOBS, NO_TOKEN, Recorded } from './recorded.ts'

const rowsOf = (it: Recorded) => it.recorder.read().routes.flatMap(({ rows }) => rows)

/** The paths that are listed for a sender. */
const pathsOf = (it: Recorded, sender: string) =>
  rowsOf(it).flatMap(({ rest, example }) =>
    rest === undefined && example.sender === sender ? example.path : [],
  )

function flood(it: Recorded, senders: number): void {
  for (let i = 0; i < 1_000; i++)
    it.record(`PUT /jobs/1/x${i}`, 'missing', 'refused', { sender: `flood ${i % senders}` })
}

const nightly = (it: Recorded, sender: string) =>
  it.record('PUT /jobs/1/nightly', 'missing', 'refused', { sender })

test('a rare writer before, during and after a flood stays listed, also after a restart', () => {
  const it = new Recorded()
  for (const sender of ['before', 'during', 'after']) {
    nightly(it, sender)
    if (sender !== 'after') flood(it, 30)
  }
  const next = new Recorded()
  flood(next, 30)
  next.recorder.restore(it.recorder.read())
  for (const sender of ['before', 'during', 'after']) {
    assert.deepEqual(pathsOf(it, sender), ['/jobs/1/nightly'])
    assert.deepEqual(pathsOf(next, sender), ['/jobs/1/nightly'])
  }
  assert.deepEqual(countAll(next.recorder.read()), { writes: 3_003, listed: 3_003 })
})

test('a flood from too many senders displaces nobody, and leaves room again after a day', () => {
  const it = new Recorded()
  nightly(it, 'before')
  flood(it, 2 * MAX_SENDERS)
  nightly(it, 'after')
  it.record('PUT /jobs/1/other', 'malformed', 'refused', { sender: 'other reason' })
  assert.deepEqual(pathsOf(it, 'before'), ['/jobs/1/nightly'])
  assert.deepEqual(pathsOf(it, 'after'), [])
  assert.deepEqual(pathsOf(it, 'other reason'), ['/jobs/1/other'])

  it.now += DAY_MS
  nightly(it, 'before')
  it.now += NIGHTLY_MS - DAY_MS
  it.recorder.follow()
  nightly(it, 'after')
  for (const sender of ['before', 'after'])
    assert.deepEqual(pathsOf(it, sender), ['/jobs/1/nightly'])
  assert.deepEqual(countAll(it.recorder.read()), { writes: 1_005, listed: 1_005 })
})

test('further routes share one record, and no restart loses their writes', () => {
  const count = MAX_ROUTE_RECORDS + 20
  const file = { routes: Array.from({ length: count }, (_, i) => ({ path: `/r${i}/{id}` })) }
  const it = new Recorded(file)
  for (let i = 0; i < count; i++) it.record(`PUT /r${i}/1`, 'missing', 'refused')
  it.record('PUT /elsewhere', 'unmatched', 'refused')
  const records = it.recorder.read()
  assert.deepEqual(
    records.routes.slice(MAX_ROUTE_RECORDS).map(({ route, results }) => [route, results]),
    [
      [OTHER_ROUTES, { missing: 20 }],
      ['none', { unmatched: 1 }],
    ],
  )

  // This write takes the place of a route that had a record in the earlier run.
  const next = new Recorded(file)
  next.record(`PUT /r${count - 1}/1`, 'missing', 'refused')
  next.recorder.restore(records)
  assert.deepEqual(countAll(next.recorder.read()), { writes: count + 2, listed: count + 2 })
})

test('after any writes, reloads and restarts, no total shrinks, and the groups of a route add up to its counts', () => {
  const files = [
    { routes: [{ path: JOBS }] },
    { routes: [{ path: JOBS, mode: 'observe' }], unmatchedWrites: 'pass' },
    { routes: [{ path: JOBS, missingToken: 'pass' }, { path: '/files/{f}' }] },
    {
      routes: [
        { path: '/jobs/{job}/a', mode: 'pass' },
        { path: '/**', mode: 'observe' },
      ],
    },
  ]
  const step = fc.oneof(
    { arbitrary: fc.constantFrom(...files), weight: 2 },
    { arbitrary: fc.constantFrom('restart', 'day'), weight: 1 },
    {
      arbitrary: fc.tuple(
        fc.constantFrom('/jobs/1/a', '/jobs/1/b', '/files/a', '/x'),
        fc.constantFrom('missing', 'stale', 'unmatched'),
        fc.constantFrom('refused' as const, 'observed' as const, 'passed' as const),
      ),
      weight: 6,
    },
  )
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
      let file: object = {}
      let it = new Recorded()
      for (const one of steps) {
        if (Array.isArray(one)) it.record(`PUT ${one[0]}`, one[1], one[2], { headers: NO_TOKEN })
        else if (one === 'day') it.now += NIGHTLY_MS
        else if (typeof one === 'object') it.reload((file = one))
        else {
          const [now, records] = [it.now, it.recorder.read()]
          it = Object.assign(new Recorded(file), { now })
          it.recorder.restore(records)
        }
      }
      const writes = steps.filter((one) => Array.isArray(one)).length
      assert.deepEqual(countAll(it.recorder.read()), { writes, listed: writes })
      for (const { results, observed, dropped = [], ...record } of it.recorder.read().routes) {
        const rows = [...record.rows, ...dropped]
        const sum = (some: typeof rows) => some.reduce((all, { count }) => all + count, 0)
        for (const [result, count] of Object.entries(results))
          assert.equal(count, sum(rows.filter(({ reason }) => reason === result)))
        assert.equal(observed, sum(rows.filter(({ handling }) => handling === 'observed')))
      }
    }),
    { numRuns: 40 },
  )
})
