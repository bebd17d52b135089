/** When the findings about `responseTimeout` and `settle` begin and end. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NIGHTLY_MS } from '../../../src/base/duration.ts'
import { HOUR_MS } from '../../../src/evidence/records/types.ts'
import { JOBS, NO_TOKEN, Recorded } from '../../evidence/records/recorded.ts'
import { after, factsOf, iso, play, replicas, restart } from './story.ts'

const TOO_SLOW = 'action response_timeout'
const UNFINISHED = 'note settle_not_configured'

const TIMEOUT = { outcome: { kind: 'unknown', why: 'timeout' }, upstreamMs: 60_001 } as const

const withTimeout = (responseTimeout: string) => ({
  upstream: { url: 'http://127.0.0.1:1', responseTimeout },
})

/** The writes below take a few seconds. */
const SHORT = withTimeout('1s')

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

test('a write may take responseTimeout, whatever settle is', () => {
  const it = take(new Recorded(withTimeout('2s')), 2_000)
  assert.deepEqual(ofTimes(it), [])
  assertUnder(take(it, 12_000), [
    [withTimeout('11s'), TOO_SLOW],
    [withTimeout('12s')],
    [{ fence: { settle: '0s' } }],
    [{ ...withTimeout('2s'), ...withRoute({ settle: '1h' }) }, TOO_SLOW],
  ])
})

test('a write is judged by the route that it would have now', () => {
  assertUnder(take(new Recorded(), 2_000), [
    [{ ...SHORT, ...withRoute({ mode: 'observe' }) }, TOO_SLOW],
    [{ ...SHORT, ...withRoute({ missingToken: 'pass' }) }, TOO_SLOW],
    [{ ...SHORT, ...withRoute({ mode: 'pass' }) }],
    [{ ...SHORT, routes: [{ path: '/**' }] }, TOO_SLOW],
    [{ ...SHORT, routes: [{ path: '/files/{f}' }] }],
    [{ ...SHORT, routes: [{ path: '/files/{f}' }], observe: true }, TOO_SLOW],
  ])
})

test('a write without a token counts unless its route lets it pass', () => {
  const it = new Recorded(withRoute({ mode: 'observe' }))
  it.record('PUT /jobs/1', 'missing', 'observed', { upstreamMs: 2_000, headers: NO_TOKEN })
  assertUnder(it, [[SHORT, TOO_SLOW], [{ ...SHORT, ...withRoute({ missingToken: 'pass' }) }]])
})

test('a slow write on a route that passes counts once a route fences it', () => {
  const it = new Recorded(withRoute({ mode: 'pass' }))
  it.record('PUT /jobs/1', 'read', 'passed', { upstreamMs: 2_000 })
  assertUnder(it, [[SHORT, TOO_SLOW], [{ ...SHORT, ...withRoute({ methods: ['POST'] }) }]])
})

test('the finding ends 26 hours after the last slow write, even if that was not the slowest', () => {
  const it = take(new Recorded(SHORT), 3_000)
  it.now += HOUR_MS / 2
  take(it, 2_000)
  it.now += NIGHTLY_MS - 1_000
  take(it, 1)
  assert.deepEqual(it.findings(), [TOO_SLOW])
  it.now += 1_000
  assert.deepEqual(it.findings(), [])
})

test('each route has one finding, with its slowest write and its limit', () => {
  const routes = [{ path: JOBS }, { path: '/files/{f}' }]
  const it = take(new Recorded({ ...withTimeout('6s'), routes }), 8_000)
  const at = iso(it.now)
  play(it, '2h, 200, 200 /files/a', { upstreamMs: 7_000 })
  const facts = ['route', 'durationMs', 'limitMs', 'at']
  assert.deepEqual(factsOf(it.conclude(), 'response_timeout', ...facts), [
    ['/files/{f}', 7_000, 6_000, iso(it.now)],
    [JOBS, 8_000, 6_000, at],
  ])
})

test('a write that is still open counts', () => {
  const it = new Recorded(SHORT)
  it.recorder.recordOpen(it.request('PUT /jobs/1'), JOBS, 2_000, it.settings.recording)
  assert.deepEqual(ofTimes(it), [TOO_SLOW])
  assert.equal(it.recorder.read().routes[0]?.mode, 'enforce')
})

test('the records keep about one slow write for each hour', () => {
  const it = new Recorded(SHORT)
  for (let i = 0; i < 500; i++) {
    it.now += HOUR_MS / 10
    take(it, 10_000 - i)
  }
  assert.ok((it.recorder.read().routes[0]?.overdue.length ?? Infinity) <= 28)
})

test('a timeout needs action until responseTimeout is raised', () => {
  assertUnder(play(new Recorded(withTimeout('60s')), '200', TIMEOUT), [
    [withTimeout('60s'), TOO_SLOW],
    [withTimeout('59s'), TOO_SLOW],
    [withTimeout('61s')],
    [{ fence: { settle: '1h' } }, TOO_SLOW],
  ])
})

test('a timeout counts for 26 hours after the last, and a broken connection is none', () => {
  const it = play(new Recorded(withTimeout('60s')), '200, 2h, 200, 25h', TIMEOUT)
  assert.deepEqual(ofTimes(it), [TOO_SLOW])
  assert.deepEqual(ofTimes(play(it, '1h, reset', { upstreamMs: 1 })), [])
})

test('a timeout counts even if the recorded part of its path matches no route', () => {
  const path = '/jobs/{job}/state'
  const routes = [{ path: '/files/{f}' }, { path, mode: 'pass', methods: ['POST'] }, { path }]
  const it = after('200 /jobs/1/state', { routes })
  play(it, `200 /jobs/${'x'.repeat(400)}/state`, TIMEOUT)
  assert.deepEqual(it.findings(), [TOO_SLOW])
})

test('each success in settleAfter is a note on a route without settle, for 26 hours after the last', () => {
  const it = play(new Recorded(), '200, 504, 202, 2h, 202', { upstreamMs: 1 })
  assertUnder(it, [[{ fence: { settle: '0s' } }], [withRoute({ settle: '1m' })], [{}, UNFINISHED]])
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
    routes: [{ path: JOBS }, { path: '/files/{f}' }, { path: '/users/{u}' }],
  })
  for (const [it, upstreamMs] of [
    [one, 62_000],
    [other, 63_000],
  ] as const) {
    play(it, '200 /users/a', { upstreamMs })
    play(it, '202, 202 /files/a', { upstreamMs: 1 })
    play(it, '200, 200 /files/a', TIMEOUT)
  }
  const findings = one.conclude(other.recorder.read())
  assert.deepEqual(factsOf(findings, 'response_timeout', 'route', 'at', 'durationMs'), [
    [JOBS, iso(one.now - 1), 60_001],
    ['/files/{f}', iso(one.now), 60_001],
    ['/users/{u}', iso(one.now - 4), 63_000],
  ])
  assert.deepEqual(factsOf(findings, 'settle_not_configured', 'route', 'at'), [
    [JOBS, iso(one.now - 3)],
    ['/files/{f}', iso(one.now - 2)],
  ])
})
