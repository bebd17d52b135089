import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import { NIGHTLY_MS } from '../../../src/base/duration.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { MAX_USER_AGENT } from '../../../src/evidence/records/examples.ts'
import { MAX_SENDERS } from '../../../src/evidence/records/refusal-table.ts'
import { MAX_ROUTE_RECORDS } from '../../../src/evidence/records/routes.ts'
import { DAY_MS, OTHER_ROUTES, RECENT_WRITES } from '../../../src/evidence/records/types.ts'
import { disconnected } from '../../../src/core/proxy/write-event.ts'
import { after, play } from '../../explain/findings/story.ts'
import { countAll, JOBS, NO_TOKEN, OK, Recorded } from './recorded.ts'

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
  const further = records.routes[MAX_ROUTE_RECORDS]
  assert.deepEqual([further?.mode, further?.rows[0]?.count], ['enforce', 20])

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

const CLIENT = { remote: '10.0.0.1', client: undefined, traceId: undefined }

test('every change is marked for storing, and an ordinary read is not', () => {
  const it = new Recorded()
  const {
    recorder,
    settings: { recording },
  } = it
  const write = it.request('PUT /jobs/1')
  for (const change of [
    () => play(it, 'missing'),
    () => recorder.recordOpen(write, JOBS, 1, recording),
    () => recorder.recordOverlap(write, { route: JOBS, scope: '/jobs/17' }, recording),
    () => recorder.recordExchange({ kind: 'unsent', why: 'unreachable' }, recording),
    () => recorder.recordExchange(OK, recording),
    () => recorder.recordInvalid({ reason: 'invalid', sender: 'a' }, undefined),
    () => recorder.recordRefusedLeaseRequest('invalid', CLIENT),
    () => recorder.recordValidLeaseRequest(),
    () => recorder.recordHeldGrant('disputed'),
    () => it.reload({ observe: true }),
  ]) {
    change()
    assert.equal(recorder.hasChanged, true, String(change))
    recorder.hasChanged = false
  }
  recorder.recordExchange(OK, recording)
  recorder.read()
  assert.equal(recorder.hasChanged, false)
})

test('records that were read do not change with later writes', () => {
  const it = new Recorded()
  const write = () => {
    play(it, '200, missing, unreachable')
    it.recorder.recordRefusedLeaseRequest('invalid', CLIENT)
    it.recorder.recordInvalid({ reason: 'invalid', sender: 'a' }, undefined)
    it.recorder.names.count('a', 1, it.now)
    it.recorder.names.compare('PUT', '/a', ['a'], it.now)
    return it.recorder.read()
  }
  const records = write()
  const text = JSON.stringify(records)
  write()
  assert.equal(JSON.stringify(records), text)
})

test('a write whose client has left is counted, but is no refusal and says nothing about its route', () => {
  const it = new Recorded()
  const event = disconnected(JOBS, { route: JOBS }, 'barrier')
  it.recorder.record(it.request('PUT /jobs/1'), event, it.settings.recording)
  const { results, rows, recent, lastForwardedAt } = it.recorder.read().routes[0] ?? assert.fail()
  assert.deepEqual([results, rows, recent.counted, lastForwardedAt], [{ left: 1 }, [], [], 0])
})

test('an observed write that stays open is listed at once, but is no success', () => {
  const it = new Recorded({ observe: true })
  const event = {
    kind: 'observed',
    route: JOBS,
    write: { route: JOBS },
    decision: 'missing',
  } as const
  it.recorder.record(it.request('PUT /jobs/1'), event, it.settings.recording)
  assert.deepEqual(it.findings(), ['warning not_enforcing', 'action refusals'])
  const { routes, refused } = it.recorder.read()
  assert.deepEqual([routes[0]?.lastSuccessAt, refused.periods], [0, []])
})

test('a write that a reload has outlasted is counted and listed, but proves nothing', () => {
  const it = after('1s')
  const { settings } = it
  it.reload({ upstream: 'http://127.0.0.1:2' })
  play(it, '200, missing', { settings })
  it.record('PUT /jobs/1', 'accepted', 'observed', { settings })
  const records = it.recorder.read()
  const { recent, fenced, answers } = records.routes[0] ?? assert.fail()
  assert.deepEqual(countAll(records), { writes: 3, listed: 1 })
  assert.deepEqual([recent.counted, fenced, answers, records.respondedAt], [[], 0, undefined, 0])
})

test('an example has a bounded length', () => {
  const it = new Recorded()
  const long = `/jobs/1/${'x'.repeat(1_000)}`
  const headers = new RequestHeaders(['User-Agent', long])
  play(it, `200 ${long}, malformed ${long}`, { headers, upstreamMs: 1 })
  const { rows, slowest } = it.recorder.read().routes[0] ?? assert.fail()
  assert.deepEqual(
    [...rows, ...slowest].map(({ example: { path, userAgent } }) =>
      [path, userAgent].map((text) => text?.length),
    ),
    [
      [300, MAX_USER_AGENT],
      [300, MAX_USER_AGENT],
    ],
  )
})

test('a write that a takeover has interrupted is no refusal', () => {
  const it = play(new Recorded(), '200', { outcome: { kind: 'unknown', why: 'overtaken' } })
  const { results, rows } = it.recorder.read().routes[0] ?? assert.fail()
  assert.deepEqual([results, rows], [{ superseded: 1 }, []])
})

test('the owner of a scope with stale writes is not forgotten in a flood', () => {
  const it = after('200, stale')
  const ownerAt = it.now - 1
  for (let i = 2; i < 700; i++) play(it, `200 /jobs/${i}`)
  assert.ok(it.recorder.read().owners.some(([, at]) => at === ownerAt))
})

test('a write that its route lets pass does not displace the times of the fenced ones', () => {
  const it = new Recorded({ routes: [{ path: JOBS, missingToken: 'pass' }] })
  play(it, '200', { upstreamMs: 1 })
  it.record('PUT /jobs/1', 'missing', 'passed', { upstreamMs: 9_000 })
  const { slowest, unfinished } = it.recorder.read().routes[0] ?? assert.fail()
  assert.deepEqual([slowest.map(({ durationMs }) => durationMs), unfinished], [[1], []])
})

test('an observed write without a route has its time recorded, and without a response it is no answer', () => {
  const it = new Recorded({ observe: true })
  it.record('PUT /elsewhere', 'unmatched', 'observed', { upstreamMs: 1 })
  it.record('PUT /jobs/1', 'accepted', 'observed', { outcome: { kind: 'unknown', why: 'reset' } })
  const [none, jobs] = it.recorder.read().routes
  assert.deepEqual([none?.slowest.length, jobs?.answers], [1, undefined])
})

test('the first five senders of refused lease requests are kept, by their identity if they have one', () => {
  const { recorder } = new Recorded()
  for (const client of 'aabcdef')
    recorder.recordRefusedLeaseRequest('invalid', { ...CLIENT, client })
  assert.deepEqual(recorder.read().leases.senders, ['a', 'b', 'c', 'd', 'e'])
})

test('the recent writes are compacted before they are sent or stored', () => {
  const { recent } = after('100 x missing').recorder.read().routes[0] ?? assert.fail()
  assert.equal(recent.counted.length, RECENT_WRITES + 1)
})

test('the 4xx responses to observed writes are counted until one succeeds, also after a reload', () => {
  const it = new Recorded({ observe: true })
  const rejectionsAfter = (...statuses: number[]) => {
    for (const status of statuses)
      it.record('PUT /jobs/1', 'missing', 'observed', { outcome: { kind: 'responded', status } })
    const { count, reason } = it.recorder.read().routes[0]?.rejections ?? {}
    return [count, reason]
  }
  assert.deepEqual(rejectionsAfter(400, 500, 403), [2, '403'])
  assert.deepEqual(rejectionsAfter(399, 499), [1, '499'])
  it.reload({ observe: true, upstream: { url: 'http://127.0.0.1:1', host: 'api' } })
  assert.deepEqual(rejectionsAfter(), [1, '499'])
})
