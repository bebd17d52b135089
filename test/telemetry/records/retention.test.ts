/** What is left when the records drop details. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MAX_PATHS_PER_SENDER } from '../../../src/telemetry/records/refusal-table.ts'
import { formatRecords } from '../../../src/telemetry/records/stored.ts'
import { DAY_MS, HOUR_MS, NIGHTLY_MS } from '../../../src/telemetry/records/types.ts'
import { countAll, JOBS, Recorded } from './recorded.ts'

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
  it.recorder.lostMarks = { at: it.now, scopes: 1, scope: '/jobs/4711', token: '1' }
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
