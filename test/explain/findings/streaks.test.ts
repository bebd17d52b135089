/** `api_unreachable` and `leases_refused`. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { JOBS, Recorded } from '../../evidence/records/recorded.ts'
import { after, assertEach, factsOf, iso, play, problems, replicas, restart } from './story.ts'

const OTHER_API = { upstream: 'http://127.0.0.1:2' }

const ofApi = (...args: Parameters<typeof problems>) =>
  problems(...args).flatMap((line) =>
    line.includes('api_unreachable') ? line.replace(' api_unreachable', '') : [],
  )

function read(it: Recorded, count: number, cause?: Error): void {
  for (let i = 0; i < count; i++)
    it.recorder.recordExchange({ kind: 'unsent', why: 'unreachable', cause }, it.settings.recording)
}

test('an unreachable API needs action once that is too long for a restart, until any response', () => {
  assertEach((story) => ofApi(after(story.replaceAll('down', 'unreachable'))), {
    'down, 30s, down': 'warning',
    '2 x down, 29s, down': 'warning',
    '2 x down, 30s, down': 'action',
    '2 x down, 30s, down, reset, 25h': 'action',
    '2 x down, 30s, down, 26h': '',
    '2 x down, 30s, down, 500': '',
    '200, 99 x down, 29s, down': 'warning',
    '10 x down, 300s': 'action',
    '10 x down, 301s': 'warning',
    '200, 9 x down, 10s, 200, down': 'warning',
    '200, 9 x missing, 10s, down': 'warning',
    '9 x down': 'warning',
    '10 x down': 'action',
    '200, missing /x, 10 x down': 'warning',
  })
})

test('reads that find no connection count, but not as writes', () => {
  const it = after('200')
  const since = iso(it.now)
  read(it, 20)
  play(it, '10s')
  read(it, 1)
  assert.deepEqual(ofApi(it), ['warning'])
  play(it, '20s')
  read(it, 1, new Error('refused'))
  assert.deepEqual(
    factsOf(it.conclude(), 'api_unreachable', 'severity', 'count', 'since', 'until', 'reason'),
    [['action', 22, since, iso(it.now), 'refused']],
  )
})

test('an upstream whose addresses all refuse is unreachable with a reason', () => {
  const it = new Recorded()
  // Node reports this if a name such as localhost has several addresses.
  read(it, 1, Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' }))
  assert.deepEqual(factsOf(it.conclude(), 'api_unreachable', 'reason'), [['ECONNREFUSED']])
})

test('a response at another replica with that upstream ends the finding, unless the outage is current', () => {
  const outage = '2 x unreachable, 30s, unreachable'
  for (const [here, there, file, expected] of [
    ['unreachable', '404', {}, []],
    [outage, '404, 29s', {}, ['action at replica 1']],
    [outage, '404, 30s', {}, []],
    [outage, '404, 30s', OTHER_API, ['action at replica 1']],
  ] as const) {
    const [it, other] = replicas({}, file)
    play(it, here)
    assert.deepEqual(ofApi(play(other, there), it), expected)
  }
})

test('an outage goes on from night to night, but not across a pause of 26 hours', () => {
  assertEach((story) => ofApi(restart(after(story.replaceAll('down', 'unreachable')))), {
    'down, 24h, down, 24h, down': 'action',
    '2 x down, 26h, down': 'warning',
    '2 x down, 26h, 2 x down, 30s, down': 'action',
  })
})

test("a response of another replica's former upstream does not end the finding", () => {
  const [it, other] = replicas(OTHER_API, {})
  play(it, '2 x unreachable, 30s, unreachable')
  play(other, '200, 1m')
  assert.deepEqual(ofApi(it, restart(other, OTHER_API)), ['action'])
  other.reload(OTHER_API)
  assert.deepEqual(ofApi(it, other), ['action'])
})

test('an outage goes on across a restart, and says nothing about another upstream', () => {
  const it = after('2 x unreachable, 30s')
  assert.deepEqual(ofApi(play(restart(it), 'unreachable')), ['action'])
  assert.deepEqual(ofApi(restart(it, OTHER_API)), [])
  it.reload(OTHER_API)
  assert.deepEqual(ofApi(it), [])
})

function refuseLeases(it: Recorded, count: number, remote = '10.0.0.1'): Recorded {
  const client = { remote, client: undefined, traceId: undefined }
  for (let i = 0; i < count; i++)
    play(it, '1s').recorder.recordRefusedLeaseRequest('forbidden', client)
  return it
}

const grantLease = (it: Recorded) => play(it, '1s').recorder.recordValidLeaseRequest()

function ofLeases(it: Recorded, ...others: Recorded[]) {
  const findings = it.conclude(...others.map((other) => other.recorder.read()))
  return factsOf(findings, 'leases_refused', 'severity', 'count', 'replica')
}

test('ten refused lease requests in a row need action, until a valid one or for 26 hours', () => {
  const it = refuseLeases(new Recorded(), 9)
  assert.deepEqual(ofLeases(it), [])
  const next = refuseLeases(restart(it), 1)
  assert.deepEqual(ofLeases(play(next, '25h')), [['action', 10, undefined]])
  assert.deepEqual(ofLeases(play(next, '1h')), [])
  grantLease(it)
  assert.deepEqual(ofLeases(refuseLeases(it, 9)), [])
})

test('refused lease requests are a warning after a change of routes, clients or leases, until the next', () => {
  const low = { leases: { maxTtl: '1m' } }
  for (const [change, severity] of [
    [{ routes: [{ path: JOBS, settle: '1m' }] }, 'action'],
    [{ routes: [{ path: '/files/{f}' }] }, 'warning'],
    [{ clients: [] }, 'warning'],
    [{ leases: { maxTtl: '1h' } }, 'warning'],
  ] as const) {
    const it = refuseLeases(new Recorded(low), 10)
    const next = restart(it, { ...low, ...change })
    it.reload({ ...low, ...change })
    for (const one of [it, next]) {
      assert.deepEqual(ofLeases(one), [[severity, 10, undefined]])
      assert.deepEqual(ofLeases(refuseLeases(one, 1)), [['action', 11, undefined]])
    }
  }
})

test('refused lease requests add up across replicas, and a valid one at any of them ends them', () => {
  const [one, other] = replicas()
  refuseLeases(other, 5)
  refuseLeases(one, 5)
  assert.deepEqual(ofLeases(one, other), [['action', 10, undefined]])
  refuseLeases(other, 5)
  grantLease(one)
  assert.deepEqual(ofLeases(one, other), [])
  refuseLeases(other, 1)
  assert.deepEqual(ofLeases(one, other), [['action', 11, 'replica 1']])
})

test('a few refused lease requests from before a valid one do not add up with later ones', () => {
  const [one, other] = replicas()
  refuseLeases(other, 5)
  grantLease(one)
  refuseLeases(one, 5)
  assert.deepEqual(ofLeases(one, refuseLeases(other, 1)), [])
})

test('the refused lease requests of several replicas span all their times, and name no replica', () => {
  const [one, other] = replicas()
  const since = iso(one.now + 1_000)
  refuseLeases(other, 5)
  refuseLeases(one, 4)
  const client = { remote: 'a', client: undefined, traceId: undefined }
  play(other, '1s').recorder.recordRefusedLeaseRequest('invalid', client)
  const findings = one.conclude(other.recorder.read())
  assert.deepEqual(factsOf(findings, 'leases_refused', 'since', 'until', 'reason', 'replica'), [
    [since, iso(one.now), 'invalid', undefined],
  ])
})

test('ten refused lease requests need action if they follow a valid one in the same millisecond', () => {
  const [one, other] = replicas()
  const client = { remote: 'a', client: undefined, traceId: undefined }
  one.recorder.recordValidLeaseRequest()
  for (let i = 0; i < 10; i++) (i < 5 ? one : other).recorder.recordRefusedLeaseRequest('x', client)
  assert.deepEqual(ofLeases(one, other), [['action', 10, undefined]])
})

test('a replica with ten refused lease requests counts, also if they began before a valid one elsewhere', () => {
  const [one, other] = replicas()
  refuseLeases(other, 9)
  grantLease(one)
  assert.deepEqual(ofLeases(one, refuseLeases(other, 1)), [['action', 10, 'replica 1']])
})

test('the finding names the reason, and the first five senders', () => {
  const [one, other] = replicas()
  for (const sender of 'aabc') refuseLeases(one, 1, sender)
  for (const sender of 'cdefgh') refuseLeases(other, 1, sender)
  assert.deepEqual(
    factsOf(one.conclude(other.recorder.read()), 'leases_refused', 'reason', 'senders'),
    [['forbidden', ['a', 'b', 'c', 'd', 'e']]],
  )
})
