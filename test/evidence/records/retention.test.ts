/** What is left when the records drop details. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NIGHTLY_MS } from '../../../src/base/duration.ts'
import { MAX_PATHS_PER_SENDER } from '../../../src/evidence/records/refusal-table.ts'
import { formatRecords } from '../../../src/evidence/records/stored.ts'
import { addDropped } from '../../../src/evidence/records/retention.ts'
import { createRouteRecord } from '../../../src/evidence/records/route-record.ts'
import { DAY_MS, HOUR_MS, LISTED_MS, OTHER_ROUTES } from '../../../src/evidence/records/types.ts'
import { after, play } from '../../explain/findings/story.ts'
import { countAll, JOBS, Recorded, TOKEN } from './recorded.ts'

const OBSERVED = { routes: [{ path: JOBS, mode: 'observe' }] }

function observed(it: Recorded) {
  const finding = it.conclude().find((one) => one.kind === 'not_enforcing') ?? assert.fail()
  return [finding.writes, finding.wouldRefuse, finding.unlistedUntil !== undefined]
}

test('no path, sender or name outlasts history.keep, even if similar writes go on', () => {
  const it = new Recorded({ ...OBSERVED, history: { keep: '1d' } })
  const write = (id: number, sender: string) => {
    const line = `PUT /jobs/${id}/state`
    it.record(line, 'missing', 'observed')
    it.record(line, 'malformed', 'observed', { sender })
    it.record(line, 'accepted', 'observed', {
      sender,
      upstreamMs: id,
      outcome: { kind: 'responded', status: 202 },
    })
    it.recorder.names.count(`job-${id}`, 1, it.now)
    for (const name of ['a', 'b']) it.recorder.names.compare('PUT', `/jobs/${id}`, [name], it.now)
    it.recorder.recordRefusedLeaseRequest('invalid', {
      remote: sender,
      client: undefined,
      traceId: undefined,
    })
  }
  const personal = /jobs\/4711|job-4711|192\.0\.2\.1/
  write(4711, '192.0.2.1')
  it.record('PUT /jobs/4711', 'unknown', 'observed', {
    outcome: { kind: 'unknown', why: 'timeout' },
    upstreamMs: 60_000,
  })
  it.now += DAY_MS - HOUR_MS
  write(1, '10.0.0.1')
  assert.match(formatRecords(it.recorder.read()), personal)
  it.now += 2 * HOUR_MS
  assert.doesNotMatch(formatRecords(it.recorder.read()), personal)
  assert.deepEqual(countAll(it.recorder.read()), { writes: 7, listed: 4 })
})

test('writes that were only counted stay counted after a reload, and leave it open whether enforcing is safe', () => {
  const it = new Recorded({ routes: [{ path: '/**', mode: 'observe' }] })
  const count = MAX_PATHS_PER_SENDER + 5
  for (let i = 0; i < count; i++) it.record(`PUT /jobs/1/x${i}`, 'missing', 'observed')
  it.reload(OBSERVED)
  assert.deepEqual(observed(it), [count, count, true])
  it.now += NIGHTLY_MS
  assert.deepEqual(observed(it), [count, count, false])
  it.now += 100 * DAY_MS
  assert.deepEqual(observed(it), [count, count, false])
})

test('each kind of detail is kept for exactly history.keep', () => {
  const it = new Recorded({
    upstream: { url: 'http://127.0.0.1:1', responseTimeout: '1s' },
    routes: [{ path: '/**' }],
    history: { keep: '1d' },
  })
  const { now } = it
  // All of this happens at one time.
  const clock = { get: () => now, set: () => undefined }
  Object.defineProperty(it, 'now', clock)
  play(it, '202, timeout, stale', { upstreamMs: 2_000 })
  play(it, 'missing /wp-login.php', { sender: 'scanner' })
  it.record('PUT /jobs/1', 'accepted', 'observed')
  it.recorder.recordInvalid({ reason: 'invalid', sender: 'a' }, TOKEN)
  it.recorder.recordRefusedLeaseRequest('invalid', {
    remote: 'a',
    client: undefined,
    traceId: undefined,
  })
  const detailsAfter = (ms: number) => {
    Object.defineProperty(it, 'now', { value: now + ms })
    const { routes, owners, withToken, passed, invalid, leases } = it.recorder.read()
    const { slowest, overdue, unfinished, timeout, recent, rows } = routes[0] ?? assert.fail()
    const details = {
      slowest,
      overdue,
      unfinished,
      timeout,
      rows,
      owners,
      withToken,
      passed,
      stale: recent.stale,
      tokenless: recent.tokenless,
      invalid: invalid?.groups,
      senders: leases.senders,
    }
    return Object.entries(details).flatMap(([name, value = []]) =>
      [value].flat().length > 0 ? name : [],
    )
  }
  assert.equal(detailsAfter(DAY_MS).length, 12)
  assert.deepEqual(detailsAfter(DAY_MS + 1), [])
})

test('dropped refusals add up by reason and disposition', () => {
  const record = createRouteRecord({ route: JOBS, isPass: false }, 'enforce', '', 0)
  const first = {
    reason: 'missing',
    handling: 'observed',
    count: 2,
    since: 3,
    until: 7,
    openUntil: 7,
  } as const
  const others = [
    { ...first, reason: 'stale' },
    { ...first, handling: 'refused' },
  ] as const
  const inner = { ...first, since: 4, until: 5, openUntil: 0 }
  for (const one of [inner, ...others, first, inner]) addDropped(record, { ...one })
  assert.deepEqual(record.dropped, [{ ...first, count: 6 }, ...others])
})

test('refusals that are dropped for their age may still be open', () => {
  const it = new Recorded({ ...OBSERVED, history: { keep: '1d' } })
  it.record('PUT /jobs/1', 'missing', 'observed')
  assert.deepEqual(observed(play(it, '25h')), [1, 1, true])
})

test('a removed route keeps its record while its refusals are listed, and then its totals join those of the other routes', () => {
  const it = after('2 x 200, missing')
  const since = it.now - 2
  it.reload({ routes: [{ path: '/files/{f}' }] })
  const totals = () =>
    it.recorder.read().routes.map((one) => [one.route, one.results, one.fenced, one.since])
  it.now += LISTED_MS
  assert.deepEqual(totals(), [[JOBS, { accepted: 2, missing: 1 }, 2, since]])
  it.now++
  assert.deepEqual(totals(), [[OTHER_ROUTES, { accepted: 2, missing: 1 }, 2, since]])
})
