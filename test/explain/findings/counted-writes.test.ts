/** Which writes count against a route. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { countedWrites, laterThan } from '../../../src/explain/findings/counted-writes.ts'
import { JOBS, NO_TOKEN, Recorded } from '../../evidence/records/recorded.ts'
import { after, assertEach, factsOf, play, problems, repeat, replicas, restart } from './story.ts'

const found = (story: string) => problems(after(story))

test('stale writes count once they go on for ten minutes after the last write of the owner', () => {
  assertEach(found, {
    '200, 9 x stale, 599s, stale': '',
    '200, 9 x stale, 600s, stale': 'warning writes_refused 10/10 stale',
    '200, 9 x stale, 1h': '',
    '200, 9 x superseded, 600s, superseded': 'warning writes_refused 10/10 superseded',
    '200, 9 x superseded': '',
    '200, 9 x stale, 1h, stale, 200': '',
    '200, 400 x stale, 200, 1h, 6 x stale': 'warning writes_refused 6/6 stale',
  })
})

test('a token that was not stale before the last write of the owner counts after 100 writes', () => {
  assertEach(found, {
    '200, 100 x stale': '',
    '200, 101 x stale': 'warning writes_refused 101/101 stale',
    '200, stale, 200, 400 x stale': '',
    [`200, ${repeat(11, '200 /jobs/2, 10 x stale')}`]: 'warning writes_refused 10/10 stale',
  })
  const withAnotherToken = play(after('200, stale, 200'), '101 x stale', { token: 40 })
  assert.deepEqual(problems(withAnotherToken), ['warning writes_refused 101/101 stale'])
})

test('such a token counts at once if it is less than half of the mark, and more than 10 below', () => {
  for (const [token, mark, counts] of [
    [20, 42, true],
    [21, 42, false],
    [1, 12, true],
    [1, 11, false],
  ] as const) {
    const it = play(after('200, stale'), '5 x stale', { token, mark })
    assert.deepEqual(problems(it), counts ? ['warning writes_refused 6/6 stale'] : [])
    assert.deepEqual(problems(play(it, '200, 20 x stale', { token, mark })), [])
  }
})

test('later stale writes do not hide those with a token far below the mark', () => {
  const it = play(after('200'), '6 x stale', { token: 1 })
  assert.deepEqual(problems(play(it, '40 x stale')), ['warning writes_refused 46/46 stale'])
})

test('first retries add up across scopes, until a write to the route works', () => {
  const inEachJob = (story: string) =>
    Array.from({ length: 40 }, (_, job) => story.replaceAll('JOB', `/jobs/${job}`)).join(', ')
  const reset = `${inEachJob('200 JOB')}, 404 /jobs/40, ${inEachJob('5 x stale JOB')}`
  assert.deepEqual(found(`${reset}, 404 /jobs/40`), ['warning writes_refused 202/202 stale'])
  assert.deepEqual(found(inEachJob('200 JOB, 5 x stale JOB')), [])
})

test('only the owner of their own scope excuses stale writes, even if its write fails or waits', () => {
  assertEach(found, {
    [repeat(10, '9 x stale /jobs/2, 200')]: 'warning writes_refused 27/30 stale',
    '200, 9 x stale /jobs/2, 404 /jobs/2': '',
    '200, 9 x stale /jobs/2, waited /jobs/2': '',
    '200, 9 x stale /jobs/2, missing /jobs/2': 'warning writes_refused 10/10 stale',
  })
})

test('the owner may write at another replica, or in an earlier run', () => {
  const [one, other] = replicas()
  for (let i = 0; i < 3; i++) {
    play(one, '200')
    play(other, '150 x stale', { token: 1 })
  }
  assert.deepEqual(problems(one, other), [])
  assert.deepEqual(problems(restart(one), restart(other)), [])
  play(other, '1h, 6 x stale', { token: 1 })
  assert.match(problems(one, other).join(), /^warning writes_refused \d+\/\d+ stale at replica 1$/)
})

test('writes without a route count only if they have a token, until they work on a new route', () => {
  const it = play(after('200'), '50 x unmatched /wp-login.php', { headers: NO_TOKEN })
  assert.deepEqual(problems(it), [])
  play(it, '20 x unmatched /v2/jobs/1')
  it.reload({ routes: [{ path: JOBS }, { path: '/files/{f}' }] })
  play(it, '200')
  assert.deepEqual(problems(it), ['action writes_refused 20/20 unmatched'])
  it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  assert.deepEqual(problems(play(it, '200 /v2/jobs/1')), [])
})

test('the writes of a removed route do not count', () => {
  const it = after('10 x 401')
  it.reload({ routes: [{ path: '/files/{f}' }] })
  assert.deepEqual(problems(play(it, '200 /files/a')), [])
})

test('on a route for every path, a tokenless write counts only if its sender or path has come with a token', () => {
  const file = { routes: [{ path: '/**' }] }
  for (const [path, sender, expected] of [
    ['/wp-login.php', '192.0.2.1', []],
    ['/wp-login.php', '10.0.0.1', ['action writes_refused 20/20 missing']],
    ['/jobs/2?x', '192.0.2.1', ['action writes_refused 20/20 missing']],
  ] as const) {
    const story = `20 x missing ${path}`
    assert.deepEqual(problems(play(after('200', file), story, { sender })), expected)
    const restarted = restart(after('200', file), file)
    assert.deepEqual(problems(play(restarted, story, { sender })), expected)

    const [one, other] = replicas(file)
    play(one, '200')
    play(other, story, { sender })
    assert.deepEqual(
      problems(one, other),
      expected.map((text) => `${text} at replica 1`),
    )
  }
})

test('a forwarded write without a token counts only with a 5xx, and never with missingToken: pass', () => {
  for (const [route, handling, status, counts] of [
    [{ mode: 'observe' }, 'observed', 499, false],
    [{ mode: 'observe' }, 'observed', 500, true],
    [{ mode: 'pass' }, 'passed', 500, true],
    [{ missingToken: 'pass' }, 'passed', 500, false],
  ] as const) {
    const it = new Recorded({ routes: [{ path: JOBS, ...route }] })
    // With no success at all, the API may reject the proxy, which is a warning of its own.
    if (status < 500) it.record('PUT /jobs/1', 'accepted', handling)
    for (let i = 0; i < (status < 500 ? 30 : 1); i++)
      it.record('PUT /jobs/1', 'missing', handling, { outcome: { kind: 'responded', status } })
    assert.equal(it.findings().includes('warning writes_failing'), counts)
  }
})

test('writes that their client aborts do not count', () => {
  const it = after('200, 20 x incomplete')
  for (const kind of ['unknown', 'unsent'] as const) {
    for (const why of ['left', 'client-timeout'] as const)
      play(it, '20 x 200', { outcome: { kind, why } })
  }
  assert.deepEqual(problems(it), [])
})

test('a new owner counts as refused only while it waits for longer than the settings allow', () => {
  const file = {
    upstream: { url: 'http://127.0.0.1:1', responseTimeout: '1m' },
    fence: { settle: '5m' },
  }
  // Ten timeouts for a whole body, one for its response, and the settle time.
  assertEach((story) => problems(after(story, file)), {
    '200, 9 x waited, 959s, waited': '',
    '200, 9 x waited, 960s, waited': 'action writes_refused 10/10 busy',
    '200, waited, 961s, 9 x waited': 'action writes_refused 10/10 busy',
    '200, 9 x waited, 960s, waited, 200': '',
    '200, 9 x waited, 1h, 200, 10 x waited': '',
    '9 x waited, 200, waited, 1h, waited': '',
    '200, 404, 1h, 10 x waited': '',
  })
})

test('of merged writes that began before a time, only the last is certain to be later', () => {
  const merged = (since: number) => ({ result: 'missing', count: 9, since, until: 20 })
  assert.deepEqual(laterThan([merged(9), merged(10)], 10), [
    { ...merged(20), count: 1, isPartial: true },
    merged(10),
  ])
})

test('stale writes before the last write of the owner stay excused when later ones count', () => {
  const it = after('200, 5 x stale, 200, 1h, 2 x stale')
  assert.deepEqual(
    countedWrites(it.evidence()).map((writes) => writes.map(({ result }) => result)),
    [['worked', 'worked', 'stale', 'stale']],
  )
})

test('the record of a removed route does not count, even if it still has recent writes', () => {
  const it = after('10 x 401')
  const records = it.recorder.read()
  const routes = records.routes.map((record) => ({ ...record, mode: undefined }))
  assert.deepEqual(countedWrites(new Recorded().evidence({ ...records, routes })), [])
})

test('a finding counts every write since its first, also if a replica has merged earlier ones with them', () => {
  for (const result of ['stale', 'missing']) {
    const [one, other] = replicas()
    play(other, `40 x ${result}`)
    play(one, '200, 30m')
    for (let i = 0; i < 100; i++) for (const it of [one, other]) play(it, result)
    const findings = one.conclude(other.recorder.read())
    const [[count, since, until] = []] = factsOf(
      findings,
      'writes_refused',
      'count',
      'since',
      'until',
    )
    // Each write takes a millisecond.
    assert.equal(count, Date.parse(String(until)) - Date.parse(String(since)) + 1, result)
    assert.ok(count >= 30, result)
  }
})
