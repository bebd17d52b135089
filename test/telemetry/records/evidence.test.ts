/** Writes that could cause false calm, or a false alarm. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { HOUR_MS } from '../../../src/telemetry/records/types.ts'
import { JOBS, Recorded } from './recorded.ts'

const TIMEOUT = { outcome: { kind: 'unknown', why: 'timeout' }, upstreamMs: 60_000 } as const

test('a MOVE is judged by the longer settle of its two routes', () => {
  const withSettle = (settle: string) => ({
    routes: [
      { path: '/drafts/{job}/**', settle: '100ms' },
      { path: JOBS, settle },
    ],
  })
  const it = new Recorded(withSettle('5s'))
  const headers = new RequestHeaders(['Destination', 'http://api/jobs/1/x?key=secret'])
  it.record('MOVE /drafts/1/x', 'accepted', 'fenced', { headers, upstreamMs: 2_000 })
  assert.deepEqual(it.findings(), [])
  assert.doesNotMatch(JSON.stringify(it.recorder.read()), /secret/)
  it.reload(withSettle('1s'))
  assert.deepEqual(it.findings(), ['action settle_too_short'])
})

test('a method with a long settle does not hide the evidence against another on its path', () => {
  const routes = [{ path: JOBS, methods: ['POST'], settle: '30m' }]
  const slow = new Recorded({ routes: [...routes, { path: JOBS, settle: '1s' }] })
  const timedOut = new Recorded({ routes: [...routes, { path: JOBS }] })
  for (const it of [slow, timedOut]) {
    it.record('POST /jobs/1', 'accepted', 'fenced', { upstreamMs: 50_000 })
    if (it === slow) it.record('PUT /jobs/1', 'accepted', 'fenced', { upstreamMs: 2_000 })
    else it.record('PUT /jobs/1', 'unknown', 'fenced', TIMEOUT)
    it.record('POST /jobs/1', 'unknown', 'fenced', TIMEOUT)
  }
  assert.deepEqual(slow.findings(), ['action settle_too_short'])
  assert.deepEqual(timedOut.findings(), ['action response_timeout'])
})

test('a timeout counts even if the recorded part of its path matches no route', () => {
  const it = new Recorded({ routes: [{ path: '/jobs/{job}/state' }] })
  it.record('PUT /jobs/1/state', 'accepted', 'fenced')
  it.record(`PUT /jobs/${'x'.repeat(400)}/state`, 'unknown', 'fenced', TIMEOUT)
  assert.deepEqual(it.findings(), ['action response_timeout'])
})

test('writes that end after a reload say nothing about the new upstream', () => {
  const it = new Recorded()
  const { settings } = it
  it.reload({ upstream: 'http://127.0.0.1:2' })
  it.record('PUT /jobs/1', 'accepted', 'fenced', { settings })
  const outcome = { kind: 'unsent', why: 'unreachable' } as const
  it.recorder.recordExchange(outcome, settings.recording)
  for (let i = 0; i < 3; i++) {
    const reset = { kind: 'unknown', why: 'reset' } as const
    it.record('PUT /jobs/1', 'unknown', 'fenced', { settings, outcome: reset })
  }
  assert.deepEqual(it.findings(), ['warning nothing_fenced_yet'])
})

test('an upstream whose addresses all refuse is unreachable with a reason', () => {
  const it = new Recorded()
  // Node reports this if a name such as localhost has several addresses.
  const cause = Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' })
  it.recorder.recordExchange({ kind: 'unsent', why: 'unreachable', cause }, it.settings.recording)
  assert.equal(it.recorder.read().unreachable?.reason, 'ECONNREFUSED')
})

test('an observed write that met a failing or busy store leaves no alarm', () => {
  const it = new Recorded({ routes: [{ path: JOBS, mode: 'observe' }] })
  for (const result of ['unavailable', 'busy']) it.record('PUT /jobs/1', result, 'observed')
  assert.deepEqual(it.findings(), ['warning not_enforcing', 'note refusals', 'note refusals'])
})

test('writes that are told to try again need action only beyond the longest wait, and while it goes on', () => {
  const it = new Recorded()
  it.record('PUT /jobs/1', 'accepted', 'fenced')
  for (let i = 0; i < 10; i++) it.record('PUT /jobs/1', 'busy', 'refused')
  assert.equal(it.findings()[0], 'warning writes_refused')
  it.now += HOUR_MS
  for (const result of ['busy', 'unavailable']) {
    for (let i = 0; i < 10; i++) it.record('PUT /jobs/1', result, 'refused')
    assert.equal(it.findings()[0], 'action writes_refused')
    it.now += HOUR_MS
    assert.equal(it.findings()[0], 'warning writes_refused')
  }
})
