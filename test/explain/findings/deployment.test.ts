/** `nothing_fenced_yet` and `not_enforcing`: calm needs evidence. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MAX_PATHS_PER_SENDER } from '../../../src/evidence/records/refusal-table.ts'
import { JOBS, Recorded } from '../../evidence/records/recorded.ts'
import { after, factsOf, iso, play, problems, replicas, restart } from './story.ts'

const UNPROVEN = 'warning nothing_fenced_yet'

const FILES = { path: '/files/{f}', mode: 'observe' }
const OBSERVED = { routes: [{ path: JOBS, mode: 'observe' }] }

function observed(it: Recorded) {
  return it.conclude().find((one) => one.kind === 'not_enforcing') ?? assert.fail()
}

test('all is well only after a write has passed the fence, and got a status below 400', () => {
  const it = new Recorded({ routes: [{ path: JOBS, missingToken: 'pass' }, FILES] })
  const since = iso(it.now)
  play(it, '400, 500, reset, stale, 1h')
  it.record('PUT /jobs/1', 'missing', 'passed')
  it.record('PUT /files/a', 'accepted', 'observed')
  assert.deepEqual(factsOf(it.conclude(), 'nothing_fenced_yet', 'severity', 'since', 'writes'), [
    ['warning', since, 6],
  ])
  assert.deepEqual(problems(play(it, '399')), ['warning not_enforcing'])
  assert.deepEqual(problems(new Recorded()), [UNPROVEN])
})

test('a success at any replica counts', () => {
  const [idle, busy] = replicas()
  play(busy, '200')
  assert.deepEqual(problems(idle, busy), [])
})

test('new routes, a new upstream or other tokens need a new success, but new times do not', () => {
  for (const [file, ...expected] of [
    [{}],
    [{ routes: [{ path: JOBS, settle: '1m' }] }],
    [{ routes: [{ path: JOBS, scope: '/j/{job}' }] }, UNPROVEN],
    [{ upstream: 'http://127.0.0.1:2' }, UNPROVEN],
    [{ token: { header: 'Epoch' } }, UNPROVEN],
    [{ leases: true }, UNPROVEN],
  ] as const) {
    const it = after('200')
    assert.deepEqual(problems(restart(it, file)), expected)
    it.reload(file)
    assert.deepEqual(problems(it), expected)
  }
})

test('writes that end after a reload say nothing about the new upstream', () => {
  const it = new Recorded()
  const { settings } = it
  it.reload({ upstream: 'http://127.0.0.1:2' })
  play(it, '200, unreachable, 3 x reset', { settings })
  assert.deepEqual(it.findings(), [UNPROVEN])
})

test('a proxy is not enforcing if a route observes, or none enforces', () => {
  const passing = { ...FILES, mode: 'pass' }
  for (const [file, ...expected] of [
    [{ routes: [{ path: JOBS }, passing] }],
    [{ routes: [{ path: JOBS }, FILES] }, ['warning', 1, 1, false]],
    [{ routes: [passing] }, ['warning', 0, 0, false]],
    [{ observe: true }, ['warning', 0, 1, true]],
  ] as const) {
    const facts = ['severity', 'enforcing', 'observing', 'byFlag']
    assert.deepEqual(factsOf(new Recorded(file).conclude(), 'not_enforcing', ...facts), expected)
  }
  assert.deepEqual(new Recorded(OBSERVED).findings(), ['warning not_enforcing'])
})

test('the totals have the observed writes, until their route enforces', () => {
  const it = play(new Recorded({ routes: [...OBSERVED.routes, FILES] }), '1h')
  const since = iso(it.now + 1)
  for (const path of ['/jobs/1', '/files/a']) {
    for (const result of ['accepted', 'missing', 'stale'])
      it.record(`PUT ${path}`, result, 'observed')
  }
  const until = iso(it.now)
  play(it, '1h, incomplete /files/a')
  it.recorder.recordOverlap(
    it.request('PUT /files/a'),
    { route: FILES.path, scope: '/jobs/17' },
    it.settings.recording,
  )
  const totals = () => factsOf(it.conclude(), 'not_enforcing', 'writes', 'wouldRefuse', 'until')
  assert.deepEqual(totals(), [[6, 4, until]])
  assert.equal(observed(it).since, since)
  it.reload({ routes: [{ path: JOBS }, FILES] })
  assert.deepEqual(totals(), [[3, 2, until]])
})

test('writes are passing if one has succeeded since the last that enforcing would refuse', () => {
  const it = new Recorded({ routes: [{ path: JOBS }, { path: '/files/{f}' }], observe: true })
  const passingAfter = (line: string, result: string) => {
    it.record(line, result, 'observed')
    return observed(it).isPassing
  }
  assert.equal(passingAfter('PUT /files/a', 'accepted'), undefined)
  assert.equal(passingAfter('PUT /jobs/1', 'missing'), false)
  assert.equal(passingAfter('PUT /jobs/1', 'accepted'), true)
  assert.equal(passingAfter('PUT /elsewhere', 'unmatched'), false)
  assert.equal(passingAfter('PUT /jobs/1', 'accepted'), false)
  assert.equal(observed(play(it, '26h')).isPassing, true)
})

test('the finding says so until a write that would have passed gets a status below 400', () => {
  const it = new Recorded({ routes: [...OBSERVED.routes, FILES] })
  const answer = (path: string, status: number, result = 'accepted') => {
    it.record(`PUT ${path}`, result, 'observed', { outcome: { kind: 'responded', status } })
    return observed(it).withoutSuccess
  }
  assert.deepEqual(answer('/jobs/1', 200, 'missing'), { count: 0, status: undefined })
  assert.deepEqual(answer('/jobs/1', 500), { count: 1, status: 500 })
  assert.deepEqual(answer('/files/a', 400), { count: 2, status: 400 })
  assert.deepEqual(answer('/files/a', 401), { count: 3, status: 400 })
  assert.equal(answer('/files/a', 399), undefined)
  assert.equal(observed(restart(it, { routes: [FILES] })).withoutSuccess, undefined)
  it.reload({ routes: [FILES], upstream: 'http://127.0.0.1:2' })
  assert.deepEqual(observed(it).withoutSuccess, { count: 0, status: undefined })
})

test('writes that were only counted, and need a correction, leave it open for 26 hours whether enforcing is safe', () => {
  for (const [result, paths, isOpen] of [
    ['missing', MAX_PATHS_PER_SENDER + 1, false],
    ['missing', MAX_PATHS_PER_SENDER + 2, true],
    ['stale', MAX_PATHS_PER_SENDER + 2, false],
    ['busy', MAX_PATHS_PER_SENDER + 2, false],
  ] as const) {
    const it = new Recorded({ routes: [{ path: '/**', mode: 'observe' }] })
    for (let i = 0; i < paths; i++) it.record(`PUT /jobs/1/x${i}`, result, 'observed')
    const expected = isOpen ? iso(it.now) : undefined
    assert.equal(observed(play(it, '25h')).unlistedUntil, expected)
    assert.equal(observed(restart(it, OBSERVED)).unlistedUntil, expected)
    assert.equal(observed(play(it, '1h')).unlistedUntil, undefined)
  }
})

test('the totals begin with the first observed write, and have no real refusal, however old', () => {
  const it = new Recorded({ routes: [...OBSERVED.routes, FILES], history: { keep: '1d' } })
  play(it, 'incomplete /files/a, 1h')
  const since = iso(it.now + 1)
  it.record('PUT /jobs/1', 'missing', 'observed')
  play(it, 'incomplete, 25h')
  const facts = ['since', 'until', 'writes', 'wouldRefuse']
  assert.deepEqual(factsOf(it.conclude(), 'not_enforcing', ...facts), [[since, since, 1, 1]])
})

test('observed writes without a route stay in the totals when such writes are refused', () => {
  const it = new Recorded({ observe: true })
  it.record('PUT /elsewhere', 'unmatched', 'observed')
  it.reload({ routes: [{ path: JOBS }, FILES] })
  assert.deepEqual(factsOf(it.conclude(), 'not_enforcing', 'writes', 'wouldRefuse'), [[1, 1]])
})

test('a success on a removed route does not show that the observed writes work', () => {
  const it = new Recorded(OBSERVED)
  it.record('PUT /jobs/1', 'accepted', 'observed')
  it.reload({ routes: [FILES] })
  assert.deepEqual(observed(it).withoutSuccess, { count: 0, status: undefined })
})
