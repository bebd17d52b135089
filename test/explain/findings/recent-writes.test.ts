/** Whether the recent writes of a route mostly work, and when that needs action. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { JOBS, NO_TOKEN, Recorded } from '../../evidence/records/recorded.ts'
import {
  after,
  assertEach,
  factsOf,
  iso,
  play,
  problems,
  repeat,
  replicas,
  restart,
} from './story.ts'

/** A new owner waits for 65 seconds at most. */
const SETTINGS = {
  upstream: { url: 'http://127.0.0.1:1', responseTimeout: '60s' },
  routes: [{ path: JOBS }, { path: '/files/{f}' }],
}

const ofWrites = (story: string) =>
  problems(after(story, SETTINGS)).filter((line) => line.includes(' writes_'))

const severities = (story: string) => ofWrites(story).map((line) => line.replace(/ .*/, ''))

test('more than five failures in a row, or half of the last 30 writes, are a warning', () => {
  assertEach(ofWrites, {
    '200, 5 x 500': '',
    '200, 5 x malformed': '',
    '200, 20 x 399': '',
    '200, 6 x 400': 'warning writes_failing 6/6 400',
    '20 x 200, 6 x malformed': 'warning writes_refused 6/6 malformed',
    '1 x 400': 'warning writes_failing 1/1 400',
    [repeat(5, '200, 400')]: '',
    [repeat(6, '200, 400')]: 'warning writes_failing 6/12 400',
    [`2 x 200, ${repeat(14, '200, 400')}`]: '',
    [repeat(40, '200, 400')]: 'warning writes_failing 15/30 400',
    [repeat(3, '9 x missing, 200')]: 'warning writes_refused 27/30 missing',
  })
})

test('five successes in a row end the finding, and its failures do not count again', () => {
  assertEach(ofWrites, {
    '20 x 400, 4 x 200': 'warning writes_failing 20/24 400',
    '20 x 400, 5 x 200': '',
    '20 x 400, 5 x 200, 404': '',
    '20 x 400, 4 x 200, 400, 200': 'warning writes_failing 21/26 400',
    '5 x 200, 20 x 400, 200': 'warning writes_failing 20/26 400',
  })
})

test('a route is judged on its own, for 26 hours', () => {
  assertEach(ofWrites, {
    '500 /files/a, 25h, 100 x 200': 'warning writes_failing 1/1 500',
    '500 /files/a, 26h, 100 x 200': '',
    '10 x missing, 25h': 'action writes_refused 10/10 missing',
    '10 x missing, 26h': '',
    '10 x missing, 26h, 200': '',
    '10 x missing, 26h, 200, 400': '',
    '3 x 500, 26h, 400': 'warning writes_failing 4/4 500',
  })
})

test('a nightly job that fails twice is a warning', () => {
  assertEach(ofWrites, {
    '200, 24h, 400': '',
    '200, 24h, 400, 24h, 400': 'warning writes_failing 2/2 400',
    '200, 24h, 400, 3h': '',
  })
})

test('ten refusals or 4xx in a row need action', () => {
  for (const result of ['missing', 'malformed', 'forbidden', '400', '401', '499']) {
    assertEach(severities, {
      [`200, 9 x ${result}`]: 'warning',
      [`200, 10 x ${result}`]: 'action',
      [`200, 10 x ${result}, 200`]: 'warning',
    })
  }
  assertEach(severities, { '200, 5 x missing, 5 x 401': 'action' })
})

test('a status about one resource needs action only on a route that has never worked', () => {
  for (const status of [404, 409, 410, 412]) {
    assertEach(severities, {
      [`200, 400 x ${status}`]: 'warning',
      [`9 x ${status}`]: 'warning',
      [`10 x ${status}`]: 'action',
    })
  }
})

test('an outage needs action once it is too long for a restart of the API', () => {
  for (const result of ['502', '503', '504', 'reset', 'timeout']) {
    assertEach((story) => severities(story.replaceAll('down', result)), {
      'down, 30s, down': 'warning',
      '2 x down, 29s, down': 'warning',
      '2 x down, 30s, down': 'action',
      '2 x down, 30s, down, 25h': 'action',
      '200, 99 x down, 29s, down': 'warning',
      '10 x down, 299s': 'action',
      '10 x down, 301s': 'warning',
      '9 x down': 'warning',
      '10 x down': 'action',
      '200 /files/a, 10 x down': 'warning',
    })
  }
})

test('three other 5xx in a row need action', () => {
  assertEach(ofWrites, {
    '2 x 500': 'warning writes_failing 2/2 500',
    '3 x 500': 'action writes_failing 3/3 500',
    '500, 2 x 507': 'action writes_failing 3/3 507',
    '200, 20 x 404, 3 x 500': 'action writes_failing 23/23 500',
    [repeat(3, '200, 3 x 500')]: 'warning writes_failing 9/12 500',
  })
})

test('writes that are told to try again need action while that goes on, and busy only beyond the longest wait', () => {
  assertEach(severities, {
    '200, 9 x unavailable': 'warning',
    '200, 10 x unavailable, 299s': 'action',
    '200, 10 x unavailable, 301s': 'warning',
    '200, 9 x busy, 124s, busy': 'warning',
    '200, 8 x busy, 125s, busy': 'warning',
    '200, 9 x busy, 125s, busy, 299s': 'action',
    '200, 9 x busy, 125s, busy, 301s': 'warning',
  })
})

test('stale and repeated writes need no action, and an unreachable API has its own finding', () => {
  assertEach(ofWrites, {
    '200 x stale, 1h, stale': 'warning writes_refused 201/201 stale',
    '20 x repeated': 'warning writes_refused 20/20 repeated',
    '20 x unreachable, 1m, unreachable': 'warning writes_failing 21/21 unreachable',
  })
})

test('failures of the API add up across routes', () => {
  const both = '200, 3 x 500, 3 x 500 /files/a'
  assertEach(ofWrites, {
    [both]: 'action writes_failing 6/6 500',
    '200, 200 /files/a, 3 x 500, 3 x 500 /files/a': 'action writes_failing 6/6 500',
    '200, 200 /files/a, 3 x 404, 3 x 404 /files/a': '',
    '200, 200 /files/a, 5 x missing, 5 x missing /files/a': '',
    [`${both}, 200 /files/a`]: '',
    '200, 6 x 500, missing': 'action writes_failing 7/7 500',
  })
  assert.deepEqual(factsOf(after(both, SETTINGS).conclude(), 'writes_failing', 'routes'), [
    [[JOBS, '/files/{f}']],
  ])
})

test('failures of the API on several routes do not hide the refusals on one of them', () => {
  const both = '200, 3 x 500, 3 x 500 /files/a'
  assert.deepEqual(ofWrites(`${both}, 10 x missing`), [
    'action writes_failing 16/16 500',
    'action writes_refused 13/13 missing',
  ])
  assert.deepEqual(ofWrites('200, 10 x missing, 1s, 3 x 500, 3 x 500 /files/a'), [
    'action writes_failing 6/6 500',
    'action writes_refused 13/13 missing',
  ])
  assert.deepEqual(ofWrites(`${both}, missing`), ['action writes_failing 7/7 500'])
})

test('a failing route stays in the finding, although the refusals on another one were merged', () => {
  const story =
    '200, 5 x missing /files/a, 1s, 20 x 500, 1s, 60 x missing /files/a, 3 x 500 /files/a'
  assert.deepEqual(factsOf(after(story, SETTINGS).conclude(), 'writes_failing', 'routes'), [
    [[JOBS, '/files/{f}']],
  ])
})

test('the counts of a finding include its reason, although later failures were merged', () => {
  const [one, other] = replicas()
  play(other, '5 x 404')
  play(one, '200, 3 x 500')
  play(other, '60 x 404')
  const findings = one.conclude(other.recorder.read())
  const reasons = [
    { reason: '404', count: 31 },
    { reason: '500', count: 3 },
  ]
  assert.deepEqual(factsOf(findings, 'writes_failing', 'reason', 'reasons'), [['500', reasons]])
})

test('a handful of observed 4xx after a success stays ordinary when that success expires', () => {
  for (const [pauseHours, count, expected] of [
    [1, 5, []],
    [1, 6, [[6]]],
    [27, 1, [[1]]],
  ] as const) {
    const it = new Recorded({ observe: true })
    it.record('PUT /jobs/1', 'missing', 'observed')
    it.now += pauseHours * 3_600_000
    const outcome = { kind: 'responded', status: 403 } as const
    for (let i = 0; i < count; i++) it.record('PUT /jobs/1', 'missing', 'observed', { outcome })
    it.now += 25.5 * 3_600_000
    assert.deepEqual(factsOf(it.conclude(), 'writes_failing', 'count'), expected)
  }
})

test('of several causes that need action, the finding names the latest', () => {
  assertEach(ofWrites, {
    '30 x 409, 10 x missing': 'action writes_refused 40/40 missing',
    '30 x missing, 3 x 500': 'action writes_failing 33/33 500',
    '30 x 401, 10 x missing': 'action writes_refused 40/40 missing',
    '30 x missing, 10 x forbidden': 'action writes_refused 40/40 forbidden',
    '30 x missing, 2 x 401': 'action writes_refused 32/32 missing',
  })
})

test('writes without a route need action until they have stopped, and a later write has worked', () => {
  const moved = '200, 10 x unmatched /v2/jobs/1'
  assertEach(severities, {
    [`${moved}, 301s`]: 'action',
    [`${moved}, 301s, 400`]: 'action',
    [`${moved}, 299s, 200`]: 'action',
    [`${moved}, 301s, 200`]: 'warning',
    '10 x missing /files/a, 301s, 200': 'action',
  })
})

test('a replica whose writes fail beside those of another is named, until it is idle', () => {
  const [one, other] = replicas()
  for (let i = 0; i < 20; i++) {
    play(other, '500')
    play(one, '3 x 200')
  }
  assert.deepEqual(problems(one, other), ['action writes_failing 20/20 500 at replica 1'])
  assert.deepEqual(factsOf(other.conclude(one.recorder.read()), 'writes_failing', 'isLocal'), [
    [true],
  ])
  play(one, '2 x 200')
  assert.deepEqual(problems(one, other), [])
})

test('a failing replica is found although a working one has written first', () => {
  const [one, other] = replicas()
  for (let i = 0; i < 10; i++) {
    play(one, '2 x 200')
    play(other, '500')
  }
  assert.deepEqual(problems(one, other), ['action writes_failing 10/10 500 at replica 1'])
})

test('the writes of all replicas add up, and a success at any of them breaks the row', () => {
  const [one, other] = replicas()
  play(one, '200, 5 x missing')
  play(other, '5 x missing')
  assert.deepEqual(problems(one, other), ['action writes_refused 10/10 missing'])
  play(other, '10 x missing')
  play(one, '200')
  assert.deepEqual(problems(one, other), ['warning writes_refused 20/22 missing'])
})

test('the finding has the period, the reasons, and who sent the writes with the main reason', () => {
  const it = after('200', SETTINGS)
  play(it, 'missing, 5 x 200', { sender: 'earlier' })
  const since = it.now + 1
  play(it, 'malformed, missing /files/a', { sender: 'other' })
  for (const sender of 'aabcdef') play(it, 'missing', { sender })
  const senders = ['a', 'b', 'c', 'd', 'e']
  assert.deepEqual(it.conclude()[0], {
    kind: 'writes_refused',
    severity: 'warning',
    route: JOBS,
    count: 8,
    writes: 8,
    since: iso(since),
    until: iso(it.now),
    reason: 'missing',
    reasons: [
      { reason: 'missing', count: 7 },
      { reason: 'malformed', count: 1 },
    ],
    senders,
    writers: senders.map((sender) => ({ sender, userAgent: undefined })),
  })
})

test('a scanner is not named among the senders of writes without a route', () => {
  const it = after('200, unmatched /v2/jobs/1')
  play(it, 'unmatched /wp-login.php', { sender: 'scanner', headers: NO_TOKEN })
  assert.deepEqual(factsOf(it.conclude(), 'writes_refused', 'route', 'senders'), [
    ['none', ['10.0.0.1']],
  ])
})

test('the finding outlasts a restart, and needs no action after its own route has changed', () => {
  const it = after('200 /files/a, 1000 x 401', SETTINGS)
  const failing = 'action writes_failing 1000/1000 401'
  assert.deepEqual(problems(restart(it, SETTINGS)), [failing])
  it.reload({ ...SETTINGS, routes: [{ path: JOBS }] })
  assert.deepEqual(problems(it), [failing, 'warning nothing_fenced_yet'])
  it.reload({ ...SETTINGS, routes: [{ path: JOBS, scope: '/j/{job}' }] })
  assert.deepEqual(problems(it), [
    'warning writes_failing 1000/1000 401',
    'warning nothing_fenced_yet',
  ])
})

test('failures add up from night to night, but not across a pause of 26 hours', () => {
  assertEach(severities, {
    '200, reset, 24h, reset, 24h, reset': 'action',
    '200, 3 x reset, 26h, 3 x reset': 'warning',
    '200, 3 x reset, 26h, 2 x reset, 30s, reset': 'action',
  })
})

test('an outage goes on if an API that could not be reached responds with a 5xx', () => {
  assertEach(ofWrites, {
    '200, 5 x unreachable, 30s, 503': 'action writes_failing 6/6 503',
    '200, 5 x unreachable, 30s, 500': 'action writes_failing 6/6 500',
    '200, 5 x unreachable, 5s, 503': 'warning writes_failing 6/6 unreachable',
  })
})
