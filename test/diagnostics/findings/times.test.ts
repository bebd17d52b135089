/** When the findings about `responseTimeout` and `settle` begin and end. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NIGHTLY_MS } from '../../../src/base/duration.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { HOUR_MS } from '../../../src/diagnostics/records/types.ts'
import { JOBS, NO_TOKEN, Recorded } from '../records/recorded.ts'
import { after, factsOf, iso, play, replicas, restart } from './story.ts'

const TOO_SHORT = 'action settle_too_short'
const TIMED_OUT = 'action response_timeout'
const UNFINISHED = 'note settle_not_configured'

const TIMEOUT = { outcome: { kind: 'unknown', why: 'timeout' }, upstreamMs: 60_001 } as const

const withTimeout = (responseTimeout: string) => ({
  upstream: { url: 'http://127.0.0.1:1', responseTimeout },
})

const withRoute = (route: object) => ({ routes: [{ path: JOBS, ...route }] })

const take = (it: Recorded, upstreamMs: number) => play(it, '200', { upstreamMs })

const ofTimes = (it: Recorded) => it.findings().filter((line) => /settle|timeout/.test(line))

/** Judges the same writes under each of the settings, after a reload and after a restart. */
function assertUnder(it: Recorded, table: readonly (readonly [object, ...string[]])[]): void {
  for (const [file, ...expected] of table) {
    assert.deepEqual(ofTimes(restart(it, file)), expected, JSON.stringify(file))
    it.reload(file)
    assert.deepEqual(ofTimes(it), expected, JSON.stringify(file))
  }
}

test('without settle, a write may take responseTimeout, and at least five seconds', () => {
  const it = take(new Recorded(withTimeout('2s')), 5_000)
  assert.deepEqual(ofTimes(it), [])
  assertUnder(take(it, 12_000), [
    [withTimeout('2s'), TOO_SHORT],
    [withTimeout('11s'), TOO_SHORT],
    [withTimeout('12s')],
    [{ fence: { settle: '11s' } }, TOO_SHORT],
    [{ ...withTimeout('2s'), ...withRoute({ settle: '12s' }) }],
  ])
})

test('a write is judged by the route that it would have now', () => {
  const fence = { settle: '1s' }
  assertUnder(take(new Recorded(), 2_000), [
    [{ fence, ...withRoute({ mode: 'observe' }) }, TOO_SHORT],
    [{ fence, ...withRoute({ missingToken: 'pass' }) }, TOO_SHORT],
    [{ fence, ...withRoute({ mode: 'pass' }) }],
    [{ fence, routes: [{ path: '/**' }] }, TOO_SHORT],
    [{ fence, routes: [{ path: '/files/{f}' }] }],
    [{ fence, routes: [{ path: '/files/{f}' }], observe: true }, TOO_SHORT],
    [{ fence, ...withRoute({ settle: '2s' }), observe: true }],
  ])
})

test('a write without a token counts unless its route lets it pass', () => {
  const it = new Recorded(withRoute({ mode: 'observe' }))
  it.record('PUT /jobs/1', 'missing', 'observed', { upstreamMs: 2_000, headers: NO_TOKEN })
  assertUnder(it, [
    [withRoute({ settle: '1s' }), TOO_SHORT],
    [withRoute({ settle: '1s', missingToken: 'pass' })],
  ])
})

test('a slow write on a route that passes counts once a route fences it', () => {
  const it = new Recorded(withRoute({ mode: 'pass' }))
  it.record('PUT /jobs/1', 'read', 'passed', { upstreamMs: 2_000 })
  assertUnder(it, [
    [withRoute({ settle: '1s' }), TOO_SHORT],
    [withRoute({ settle: '1s', methods: ['POST'] })],
  ])
})

test('the finding ends 26 hours after the last slow write, even if that was not the slowest', () => {
  const it = take(new Recorded({ fence: { settle: '1s' } }), 3_000)
  it.now += HOUR_MS / 2
  take(it, 2_000)
  it.now += NIGHTLY_MS - 1_000
  take(it, 1)
  assert.deepEqual(it.findings(), [TOO_SHORT])
  it.now += 1_000
  assert.deepEqual(it.findings(), [])
})

test('each route has one finding, with its slowest write and its limit', () => {
  const routes = [{ path: JOBS }, { path: '/files/{f}', settle: '1s' }]
  const it = take(new Recorded({ ...withTimeout('6s'), routes }), 8_000)
  const at = iso(it.now)
  play(it, '2h, 200, 200 /files/a', { upstreamMs: 7_000 })
  const facts = ['route', 'durationMs', 'limitMs', 'isDefault', 'at']
  assert.deepEqual(factsOf(it.conclude(), 'settle_too_short', ...facts), [
    [JOBS, 8_000, 6_000, true, at],
    ['/files/{f}', 7_000, 1_000, undefined, iso(it.now)],
  ])
})

test('a write that is still open counts', () => {
  const it = new Recorded({ fence: { settle: '1s' } })
  it.recorder.recordOpen(it.request('PUT /jobs/1'), JOBS, 2_000, it.settings.recording)
  assert.deepEqual(ofTimes(it), [TOO_SHORT])
  assert.equal(it.recorder.read().routes[0]?.mode, 'enforce')
})

test('the records keep about one slow write for each hour', () => {
  const it = new Recorded({ fence: { settle: '1s' } })
  for (let i = 0; i < 500; i++) {
    it.now += HOUR_MS / 10
    take(it, 10_000 - i)
  }
  assert.ok((it.recorder.read().routes[0]?.overdue.length ?? Infinity) <= 28)
})

test('a timeout needs action until responseTimeout is raised, or settle is set and long enough', () => {
  assertUnder(play(new Recorded(withTimeout('60s')), '200', TIMEOUT), [
    [withTimeout('60s'), TIMED_OUT],
    [withTimeout('59s'), TIMED_OUT],
    [withTimeout('61s')],
    [{ fence: { settle: '60s' } }, TOO_SHORT],
    [{ fence: { settle: '61s' } }],
  ])
})

test('a timeout counts for 26 hours after the last, and a broken connection is none', () => {
  const it = play(new Recorded(withTimeout('60s')), '200, 2h, 200, 25h', TIMEOUT)
  assert.deepEqual(ofTimes(it), [TIMED_OUT])
  assert.deepEqual(ofTimes(play(it, '1h, reset', { upstreamMs: 1 })), [])
})

test('a timeout counts even if the recorded part of its path matches no route', () => {
  const path = '/jobs/{job}/state'
  const routes = [
    { path: '/files/{f}', settle: '1h' },
    { path, mode: 'pass', methods: ['POST'] },
    { path },
  ]
  const it = after('200 /jobs/1/state', { routes })
  play(it, `200 /jobs/${'x'.repeat(400)}/state`, TIMEOUT)
  assert.deepEqual(it.findings(), [TIMED_OUT])
})

test('a MOVE is judged by the longer settle of its two routes', () => {
  const withTarget = (route: object) => ({
    routes: [
      { path: '/drafts/{job}/**', settle: '100ms' },
      { path: JOBS, ...route },
    ],
  })
  const it = new Recorded(withTarget({ settle: '5s' }))
  const headers = new RequestHeaders(['Destination', 'http://api/jobs/1/x?key=secret'])
  it.record('MOVE /drafts/1/x', 'accepted', 'fenced', { headers, upstreamMs: 2_000 })
  assert.doesNotMatch(JSON.stringify(it.recorder.read()), /secret/)
  assertUnder(it, [
    [withTarget({ settle: '5s' })],
    [withTarget({ settle: '1s' }), TOO_SHORT],
    [withTarget({ mode: 'pass' }), TOO_SHORT],
  ])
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
  assert.deepEqual(slow.findings(), [TOO_SHORT])
  assert.deepEqual(timedOut.findings(), [TIMED_OUT])
})

test('each status in settleAfter is a note on a route without settle, for 26 hours after the last', () => {
  const it = play(new Recorded(), '200, 504, 202, 2h, 202', { upstreamMs: 1 })
  assertUnder(it, [
    [{ fence: { settleAfter: [504] } }, UNFINISHED],
    [withRoute({ settle: '1m' })],
    [{}, UNFINISHED, UNFINISHED],
  ])
  assert.deepEqual(
    factsOf(play(it, '25h').conclude(), 'settle_not_configured', 'route', 'status'),
    [[JOBS, 202]],
  )
  assert.deepEqual(ofTimes(play(it, '1h')), [])
  assert.deepEqual(take(new Recorded({ fence: { settleAfter: [200] } }), 1).findings(), [
    UNFINISHED,
  ])
})

test('of several replicas, each route has its last timeout, its slowest write and its last status', () => {
  const [one, other] = replicas({
    routes: [{ path: JOBS }, { path: '/files/{f}' }, { path: '/users/{u}', settle: '1s' }],
  })
  for (const [it, upstreamMs] of [
    [one, 2_000],
    [other, 3_000],
  ] as const) {
    play(it, '200 /users/a, 202, 202 /files/a', { upstreamMs })
    play(it, '200, 200 /files/a', TIMEOUT)
  }
  const findings = one.conclude(other.recorder.read())
  assert.deepEqual(factsOf(findings, 'response_timeout', 'route', 'at'), [
    [JOBS, iso(one.now - 1)],
    ['/files/{f}', iso(one.now)],
  ])
  assert.deepEqual(factsOf(findings, 'settle_too_short', 'durationMs', 'example'), [
    [3_000, { method: 'PUT', path: '/users/a', sender: '10.0.0.1', userAgent: undefined }],
  ])
  assert.deepEqual(factsOf(findings, 'settle_not_configured', 'route', 'at'), [
    [JOBS, iso(one.now - 3)],
    ['/files/{f}', iso(one.now - 2)],
  ])
})
