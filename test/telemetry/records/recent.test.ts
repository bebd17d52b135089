/** Whether the recent writes of a route mostly work. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Outcome } from '../../../src/base/outcome.ts'
import { formatRecords, parseRecords } from '../../../src/telemetry/records/stored.ts'
import { DAY_MS, HOUR_MS, NIGHTLY_MS, type Records } from '../../../src/telemetry/records/types.ts'
import { JOBS, NO_TOKEN, Recorded } from './recorded.ts'

type Details = Parameters<Recorded['record']>[3]

const UNREACHABLE: Outcome = { kind: 'unsent', why: 'unreachable' }

/** `result` is a status of the API, or a refusal. */
function send(
  it: Recorded,
  count: number,
  result: number | string,
  path = '/jobs/1',
  details: Details = {},
): void {
  for (let i = 0; i < count; i++) {
    if (typeof result === 'string') it.record(`PUT ${path}`, result, 'refused', details)
    else
      it.record(`PUT ${path}`, 'accepted', 'fenced', {
        outcome: { kind: 'responded', status: result },
        ...details,
      })
  }
}

/** The findings that are no notes, with their counts. */
function problems(it: Recorded, ...others: (Recorded | Records)[]): string[] {
  const records = others.map((other) => (other instanceof Recorded ? other.recorder.read() : other))
  return it
    .conclude(...records)
    .filter(({ severity }) => severity !== 'note')
    .map((one) => {
      const counts = 'reasons' in one ? ` ${one.count}/${one.writes} ${one.reason}` : ''
      const replica = 'replica' in one && one.replica !== undefined ? ` at ${one.replica}` : ''
      return `${one.severity} ${one.kind}${counts}${replica}`
    })
}

/** A proxy at which a write has worked. */
function working(file?: object): Recorded {
  const it = new Recorded(file)
  send(it, 1, 200)
  return it
}

function restart(it: Recorded, file?: object): Recorded {
  const next = Object.assign(new Recorded(file), { now: it.now })
  next.recorder.restore(parseRecords(formatRecords(it.recorder.read())) ?? assert.fail())
  return next
}

/** Two replicas with one clock. */
function replicas(file?: object): [Recorded, Recorded] {
  const [one, other] = [new Recorded(file), new Recorded(file)]
  Object.defineProperty(other, 'now', { get: () => one.now, set: (now: number) => (one.now = now) })
  return [one, other]
}

test('writes that all get 401 need action, also after a restart, until they work again', () => {
  const first = new Recorded()
  send(first, 1_000, 401)
  const it = restart(first)
  assert.deepEqual(problems(it), [
    'action writes_failing 1000/1000 401',
    'warning nothing_fenced_yet',
  ])
  send(it, 1, 200)
  assert.deepEqual(problems(it), ['warning writes_failing 29/30 401'])
  send(it, 4, 200)
  assert.deepEqual(problems(it), [])
})

test('a few successes do not hide many refusals, and a few failures are no alarm', () => {
  const it = new Recorded()
  for (let i = 0; i < 3; i++) {
    send(it, 9, 'missing')
    send(it, 1, 200)
  }
  assert.deepEqual(problems(it), ['warning writes_refused 27/30 missing'])
  for (const result of [404, 500, 'malformed']) {
    const calm = working()
    send(calm, 5, result)
    assert.deepEqual(problems(calm), [])
  }
})

test('a route is judged on its own, for 26 hours', () => {
  const it = working({ routes: [{ path: JOBS }, { path: '/files/{f}' }] })
  send(it, 1, 500, '/files/a')
  it.now += NIGHTLY_MS - HOUR_MS
  send(it, 100, 200)
  assert.deepEqual(problems(it), ['warning writes_failing 1/1 500'])
  it.now += HOUR_MS
  assert.deepEqual(problems(it), [])
})

test('a nightly job that fails twice is a warning', () => {
  const it = working()
  for (const expected of [[], ['warning writes_failing 2/2 400']]) {
    it.now += DAY_MS
    send(it, 1, 400)
    assert.deepEqual(problems(it), expected)
  }
})

test('writes without a route count only if they have a token, until a route covers them', () => {
  const it = working()
  send(it, 50, 'unmatched', '/wp-login.php', { headers: NO_TOKEN })
  assert.deepEqual(problems(it), [])
  send(it, 20, 'unmatched', '/v2/jobs/1')
  it.reload({ routes: [{ path: JOBS }, { path: '/files/{f}' }] })
  send(it, 1, 200)
  assert.deepEqual(problems(it), ['action writes_refused 20/20 unmatched'])
  it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  assert.deepEqual(problems(it), ['warning nothing_fenced_yet'])
})

test('a new route ends the finding, also if the clock has moved while a write was recorded', () => {
  const it = working()
  let { now } = it
  Object.defineProperty(it, 'now', { get: () => now++, set: () => undefined })
  send(it, 20, 'unmatched', '/v2/jobs/1')
  it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  send(it, 1, 200, '/v2/jobs/1')
  assert.deepEqual(problems(it), [])
})

test('stale writes count unless the owner of their scope also writes, at any replica', () => {
  for (const token of [1, 41]) {
    const afterReset = working()
    send(afterReset, 200, 'stale', '/jobs/1', { token })
    assert.deepEqual(problems(afterReset), ['warning writes_refused 200/200 stale'])

    const [one, other] = replicas()
    for (const former of [one, other]) {
      for (let i = 0; i < 10; i++) {
        send(one, 1, 200)
        send(former, 150, 'stale', '/jobs/1', { token })
      }
      assert.deepEqual(problems(one, other), [])
    }
    one.now += HOUR_MS
    send(other, 1, 'stale', '/jobs/1', { token })
    assert.match(problems(one, other).join(), /^warning writes_refused/)
  }
})

test('the first retries of a former owner are no alarm, but tokens that have begun again are', () => {
  const [retried, reset] = [working(), working()]
  send(retried, 50, 'stale')
  assert.deepEqual(problems(retried), [])
  send(reset, 20, 'stale', '/jobs/1', { token: 1 })
  assert.deepEqual(problems(reset), ['warning writes_refused 20/20 stale'])
})

test('first retries add up across scopes, until a write to the route works', () => {
  const [reset, busy] = [new Recorded(), new Recorded()]
  const jobs = Array.from({ length: 40 }, (_, job) => `/jobs/${job}`)
  for (const job of jobs) send(reset, 1, 200, job)
  for (const job of jobs) send(reset, 5, 'stale', job)
  assert.deepEqual(problems(reset), ['warning writes_refused 200/200 stale'])
  for (const job of jobs) {
    send(busy, 1, 200, job)
    send(busy, 5, 'stale', job)
  }
  assert.deepEqual(problems(busy), [])
})

test('the owner of another scope excuses no stale write', () => {
  const it = new Recorded()
  for (let i = 0; i < 10; i++) {
    send(it, 9, 'stale', '/jobs/2')
    send(it, 1, 200)
  }
  assert.deepEqual(problems(it), ['warning writes_refused 27/30 stale'])
})

test('on a route for every path, a tokenless write counts only if its sender or path has come with a token', () => {
  const file = { routes: [{ path: '/**' }] }
  for (const [path, sender, expected] of [
    ['/wp-login.php', '192.0.2.1', []],
    ['/wp-login.php', '10.0.0.1', ['action writes_refused 20/20 missing']],
    ['/jobs/2', '192.0.2.1', ['action writes_refused 20/20 missing']],
  ] as const) {
    const it = working(file)
    send(it, 20, 'missing', path, { sender })
    assert.deepEqual(problems(it), expected)

    const [one, other] = replicas(file)
    send(one, 1, 200)
    send(other, 20, 'missing', path, { sender })
    assert.deepEqual(
      problems(one, other),
      expected.map((text) => `${text} at replica 1`),
    )
  }
})

test('aborted uploads, and waits that the settings allow, do not count', () => {
  const it = working({ fence: { settle: '5m' } })
  send(it, 20, 'incomplete')
  send(it, 20, 200, '/jobs/1', { outcome: { kind: 'unknown', why: 'left' } })
  const wait = (count: number) => {
    for (let i = 0; i < count; i++) {
      it.now += 10_000
      send(it, 1, 'busy', '/jobs/1', { cause: 'barrier_timeout' })
    }
  }
  wait(30)
  assert.deepEqual(problems(it), [])
  wait(30)
  assert.deepEqual(problems(it), ['action writes_refused 60/60 busy'])
})

test('a replica whose writes fail beside those of another is named, until it is idle', () => {
  const [one, other] = replicas()
  for (let i = 0; i < 20; i++) {
    send(other, 1, 500)
    send(one, 3, 200)
  }
  assert.deepEqual(problems(one, other), ['action writes_failing 20/20 500 at replica 1'])
  send(one, 2, 200)
  assert.deepEqual(problems(one, other), [])
})

test('new routes or a new upstream need a new success, but new times do not', () => {
  for (const [file, expected] of [
    [{ routes: [{ path: JOBS, settle: '1m' }] }, []],
    [{ routes: [{ path: JOBS, scope: '/j/{job}' }] }, ['warning nothing_fenced_yet']],
    [{ upstream: 'http://127.0.0.1:2' }, ['warning nothing_fenced_yet']],
  ] as const) {
    const it = working()
    assert.deepEqual(problems(restart(it, file)), expected)
    it.reload(file)
    assert.deepEqual(problems(it), expected)
  }
})

test('an unreachable API needs action only once that has gone on, and ends with a response anywhere', () => {
  const [it, other] = replicas()
  const read = () => it.recorder.recordExchange(UNREACHABLE, it.settings.recording)
  send(it, 1, 200)
  for (let i = 0; i < 20; i++) read()
  assert.deepEqual(problems(it, other), ['warning api_unreachable'])
  it.now += 60_000
  read()
  assert.deepEqual(problems(other, it), ['action api_unreachable at replica 1'])
  it.now += 60_000
  send(other, 1, 200)
  assert.deepEqual(problems(it, other), [])
  it.now += NIGHTLY_MS
  assert.deepEqual(problems(it), [])
})

test('a restart of the API under load needs no action, but a longer outage does', () => {
  const outages: Outcome[] = [UNREACHABLE, { kind: 'responded', status: 502 }]
  for (const outcome of outages) {
    const it = working()
    const needsAction = () => problems(it).some((text) => text.startsWith('action'))
    send(it, 100, 200, '/jobs/1', { outcome })
    assert.equal(needsAction(), false)
    it.now += 10_000
    send(it, 1, 200, '/jobs/1', { outcome })
    assert.equal(needsAction(), true)
  }
})

test('the records of 0.3.0 show failures, but prove no success', () => {
  const it = working()
  const asReleased = () => {
    const added = /^(digest|clientsDigest|recent|owners|withToken|respondedAt|dropped)$/
    const text = JSON.stringify(it.recorder.read(), (key, value: unknown) =>
      added.test(key) ? undefined : value,
    )
    return JSON.parse(text) as Records
  }
  const [upgraded, beside] = [new Recorded(), new Recorded()]
  assert.deepEqual(problems(beside, asReleased()), ['warning nothing_fenced_yet'])
  send(beside, 1, 200, '/jobs/2')
  send(beside, 20, 'stale')
  assert.deepEqual(problems(beside, asReleased()), [])

  send(it, 30, 'missing')
  upgraded.recorder.restore(asReleased())
  assert.deepEqual(problems(upgraded), [
    'action writes_refused 30/30 missing',
    'warning nothing_fenced_yet',
  ])
})

test('failures from before a recovery do not add up with a later one', () => {
  const it = working()
  send(it, 20, 503)
  send(it, 5, 200)
  send(it, 1, 404)
  assert.deepEqual(problems(it), [])
})
