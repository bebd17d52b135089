/** The writes that were refused, or would be. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { MAX_PATHS_PER_SENDER } from '../../../src/evidence/records/refusal-table.ts'
import { JOBS, NO_TOKEN, Recorded } from '../../evidence/records/recorded.ts'
import { factsOf, iso, play, replicas, restart } from './story.ts'

const OBSERVED = { routes: [{ path: JOBS, mode: 'observe' }] }
const OPTIONAL = { routes: [{ path: JOBS, missingToken: 'pass' }] }
const FLAG = { observe: true }

const ofRefusals = (it: Recorded, ...others: Recorded[]) =>
  it
    .findings(...others.map((other) => other.recorder.read()))
    .filter((line) => / (refusals|no_route|stale_forwarded|writes_overlapped)$/.test(line))

const from = (userAgent: string, ...more: string[]) => ({
  headers: new RequestHeaders(['User-Agent', userAgent, ...more]),
})

test('a write needs action if it was forwarded, and enforcing would refuse it for good', () => {
  for (const [file, path, result, handling, ...expected] of [
    [OBSERVED, '/jobs/1', 'missing', 'observed', 'action refusals'],
    [OBSERVED, '/jobs/1', 'stale', 'observed', 'action stale_forwarded'],
    [OBSERVED, '/jobs/1', 'repeated', 'observed', 'action refusals'],
    [OBSERVED, '/jobs/1', 'busy', 'observed', 'note refusals'],
    [OBSERVED, '/jobs/1', 'unavailable', 'observed', 'note refusals'],
    [OBSERVED, '/jobs/1', 'accepted', 'observed'],
    [OPTIONAL, '/jobs/1', 'missing', 'passed', 'note refusals'],
    [FLAG, '/other', 'unmatched', 'observed', 'action no_route'],
    [{}, '/jobs/1', 'missing', 'refused', 'note refusals'],
    [{}, '/jobs/1', 'stale', 'refused'],
    [{}, '/other', 'unmatched', 'refused', 'note no_route'],
  ] as const) {
    const it = new Recorded(file)
    it.record(`PUT ${path}`, result, handling)
    assert.deepEqual(ofRefusals(play(restart(it, file), '25h')), expected, `${handling} ${result}`)
    assert.deepEqual(ofRefusals(play(it, '26h')), [])
  }
})

test('a write that passes without a route is a warning if it has a token', () => {
  const it = new Recorded({
    unmatchedWrites: 'pass',
    routes: [{ path: JOBS, missingScope: 'pass', declare: ['a'] }],
  })
  it.record('PUT /other', 'unmatched', 'passed', { headers: NO_TOKEN })
  it.record('PUT /jobs/1', 'unscoped', 'passed')
  assert.deepEqual(ofRefusals(it), ['note no_route', 'note refusals'])
  it.record('PUT /other', 'unmatched', 'passed')
  assert.deepEqual(ofRefusals(it), ['warning no_route', 'note no_route', 'note refusals'])
})

test('one refusal by a bug in the proxy is a warning', () => {
  const it = play(new Recorded(), 'unavailable, 5 x 200', { cause: 'guarantee_check_failed' })
  assert.deepEqual(it.findings(), ['warning refusals'])
})

test('a stale or overlapping write stays after later writes, and is a note once its route no longer observes', () => {
  const it = new Recorded(OBSERVED)
  it.record('PUT /jobs/1', 'stale', 'observed')
  it.recorder.recordOverlap(
    it.request('PUT /jobs/1'),
    { route: JOBS, scope: '/jobs/17' },
    it.settings.recording,
  )
  it.record('PUT /jobs/1', 'accepted', 'observed')
  assert.deepEqual(ofRefusals(it), ['action stale_forwarded', 'action writes_overlapped'])
  it.reload({ routes: [{ path: JOBS }, { path: '/files/{f}', mode: 'observe' }] })
  assert.deepEqual(ofRefusals(it), ['note stale_forwarded', 'note writes_overlapped'])
  it.reload({ routes: [{ path: JOBS, mode: 'pass' }] })
  assert.deepEqual(ofRefusals(it), ['note stale_forwarded', 'note writes_overlapped'])
})

test('a write that another replica still observes needs action, whatever this replica does with it', () => {
  for (const file of [{}, { routes: [{ path: JOBS, mode: 'pass' }] }]) {
    const [one, other] = replicas(file, OBSERVED)
    other.record('PUT /jobs/1', 'stale', 'observed')
    assert.deepEqual(ofRefusals(one, other), ['action stale_forwarded'])
  }
})

test('an ambiguous write without a route needs action while no route enforces', () => {
  const files = { path: '/files/{f}' }
  for (const [file, expected] of [
    [OBSERVED, 'action refusals'],
    [{ routes: undefined, unmatchedWrites: 'pass', ...FLAG }, 'action refusals'],
    [{ routes: [...OBSERVED.routes, files] }, 'note refusals'],
    [{ routes: [{ ...files, mode: 'pass' }] }, 'note refusals'],
  ] as const) {
    const it = new Recorded(file)
    it.record('PUT /a/../b', 'ambiguous', 'observed')
    assert.deepEqual(ofRefusals(it), [expected], JSON.stringify(file))
  }
})

test('a write without a route is judged again when the routes change', () => {
  const other = { path: '/other/{id}' }
  for (const [file, details, ...expected] of [
    [{ routes: [other], ...FLAG }, {}, 'warning no_route'],
    [{ routes: [other], ...FLAG }, { headers: NO_TOKEN }, 'action no_route'],
    [{ routes: [{ ...other, missingToken: 'pass' }], ...FLAG }, { headers: NO_TOKEN }],
    [{ routes: [{ ...other, mode: 'pass' }], ...FLAG }, { headers: NO_TOKEN }],
    [{ routes: [{ path: '/files/{f}' }], ...FLAG }, {}, 'action no_route'],
    [OBSERVED, {}, 'note no_route'],
  ] as const) {
    const it = new Recorded(FLAG)
    it.record('PUT /other/1', 'unmatched', 'observed', details)
    it.reload(file)
    assert.deepEqual(ofRefusals(it), expected, JSON.stringify(file))
  }
})

test('a refusal ends when its sender has sent the request in a form that would pass, at any replica', () => {
  for (const [line, details, ...expected] of [
    ['PUT /jobs/2/state', from('job')],
    ['PUT /jobs/2/state', { ...from('job'), sender: '10.0.0.2' }, 'warning refusals'],
    ['PUT /jobs/2/state', from('other'), 'action refusals'],
    ['PUT /jobs/2/result', from('job'), 'action refusals'],
    ['POST /jobs/2/state', from('job'), 'action refusals'],
  ] as const) {
    const [one, other] = replicas(OBSERVED)
    one.record('PUT /jobs/1/state', 'missing', 'observed', from('job'))
    other.record(line, 'accepted', 'observed', details)
    assert.deepEqual(ofRefusals(one, restart(other, OBSERVED)), expected)
    one.record('PUT /jobs/1/state', 'missing', 'observed', from('job'))
    assert.deepEqual(ofRefusals(one, other), ['action refusals'])
  }
})

test('no later write corrects those that were only counted, or a real refusal', () => {
  const it = new Recorded(OBSERVED)
  it.record('PUT /jobs/1/x0', 'malformed', 'refused')
  for (const result of ['missing', 'accepted']) {
    for (let i = 0; i < MAX_PATHS_PER_SENDER + 2; i++)
      it.record(`PUT /jobs/1/x${i}`, result, 'observed')
  }
  assert.deepEqual(factsOf(it.conclude(), 'refusals', 'severity', 'count', 'uncorrected'), [
    ['action', 2, []],
    ['note', 1, undefined],
  ])
})

test('each route and reason has one finding, with its count, its last write and five senders', () => {
  const it = new Recorded({ routes: [{ path: JOBS }, { path: '/files/{f}' }], ...FLAG })
  it.record('PROPFIND /jobs/1', 'missing', 'observed', { sender: 'reader' })
  for (const sender of 'aabcdef') it.record('PUT /jobs/1', 'missing', 'observed', { sender })
  const until = it.now
  it.record('PUT /jobs/1', 'malformed', 'observed', { sender: 'g' })
  it.record('PROPFIND /files/a', 'missing', 'observed', { sender: 'h' })
  const facts = ['route', 'reason', 'count', 'until', 'senders', 'readingMethods']
  assert.deepEqual(factsOf(it.conclude(), 'refusals', ...facts), [
    [JOBS, 'missing', 8, iso(until), ['a', 'b', 'c', 'd', 'e'], ['PROPFIND']],
    [JOBS, 'malformed', 1, iso(until + 1), ['g'], []],
    ['/files/{f}', 'missing', 1, iso(until + 2), ['h'], ['PROPFIND']],
  ])
})

test('among the uncorrected writes, a program with many paths hides no other', () => {
  const it = new Recorded(OBSERVED)
  for (let i = 0; i < MAX_PATHS_PER_SENDER; i++)
    it.record(`PUT /jobs/1/x${i}`, 'missing', 'observed', from('busy'))
  it.record('PUT /jobs/1/nightly', 'missing', 'observed', from('rare'))
  const uncorrected = it
    .conclude()
    .flatMap((one) => ('uncorrected' in one && one.uncorrected) || [])
  assert.deepEqual([uncorrected.length, uncorrected[1]?.path], [20, '/jobs/1/nightly'])
})

test('a request is offered a route that passes only if it may be a reader’s', () => {
  for (const [line, result, details, ...expected] of [
    ['POST /jobs/1/search', 'missing', {}, 'pass'],
    ['POST /jobs/1/state', 'missing', {}],
    ['POST /jobs/1/search', 'malformed', {}],
    ['POST /jobs/1/search', 'unscoped', {}],
    ['POST /jobs/1/search', 'ambiguous', { headers: NO_TOKEN }, 'pass'],
    ['POST /jobs/1/search', 'unscoped', { headers: NO_TOKEN }, 'pass'],
    ['POST /search', 'unmatched', { headers: NO_TOKEN }, 'pass'],
  ] as const) {
    const it = new Recorded(FLAG)
    it.record(line, result, 'observed', details)
    const reads = it.conclude().flatMap((one) => ('reads' in one && one.reads) || [])
    assert.deepEqual(
      reads.map(({ suggestion }) => suggestion.kind),
      expected,
      `${result} ${line}`,
    )
  }
})

test('writes without a route get a suggestion, and say whether they had tokens', () => {
  for (const [file, details, isEnforcing, hasTokens] of [
    [{ routes: [{ path: JOBS }, { path: '/files/{f}', mode: 'pass' }] }, {}, true, true],
    [OBSERVED, { headers: NO_TOKEN }, false, false],
  ] as const) {
    const it = new Recorded(file)
    it.record('PUT /users/1', 'unmatched', 'refused', { headers: NO_TOKEN })
    it.record('PUT /users/2', 'unmatched', 'refused', details)
    const found = it.conclude().find((one) => one.kind === 'no_route') ?? assert.fail()
    assert.deepEqual([found.isEnforcing, found.hasTokens], [isEnforcing, hasTokens])
    assert.match(found.suggestions[0]?.route ?? '', /\/users\//)
  }
})

test('a write that would pass corrects only the refusals before it, by its last time at any replica', () => {
  const [one, other] = replicas(OBSERVED)
  other.record('PUT /jobs/1', 'accepted', 'observed')
  one.now--
  one.record('PUT /jobs/1', 'missing', 'observed')
  assert.deepEqual(ofRefusals(one, other), ['action refusals'])
  one.record('PUT /jobs/1', 'accepted', 'observed')
  assert.deepEqual(ofRefusals(one, other), [])
})

test('a request that has also come with a token stays fenced when it has one', () => {
  const it = new Recorded(FLAG)
  it.record('POST /jobs/2/search', 'accepted', 'observed', { sender: 'writer' })
  const next = restart(it, FLAG)
  for (const job of ['a', '1', '1/2'])
    next.record(`POST /jobs/${job}/search`, 'missing', 'observed')
  const reads = next.conclude().flatMap((one) => ('reads' in one && one.reads) || [])
  assert.deepEqual(
    reads.map(({ path, suggestion }) => `${suggestion.kind} ${path}`),
    ['optional /jobs/a/search', 'optional /jobs/1/2/search'],
  )
})

test('a reading method without a route is not offered a fence, and a write that no route can accept is named', () => {
  const noRoute = (...lines: string[]) => {
    const it = new Recorded(FLAG)
    for (const line of lines) it.record(line, 'unmatched', 'observed', { headers: NO_TOKEN })
    return it.conclude().find((one) => one.kind === 'no_route') ?? assert.fail()
  }
  const mixed = noRoute('PROPFIND /files/1', 'REPORT /files/1', 'PUT /users/1')
  assert.deepEqual(
    mixed.suggestions.map(({ route }) => /users|files/.exec(route)?.[0]),
    ['users'],
  )
  assert.deepEqual([mixed.reads?.length, mixed.unroutable], [2, undefined])
  assert.equal(noRoute('PUT /users/../1').unroutable?.path, '/users/../1')
})

test('a finding has an example and its writers, and lists each sender that is not corrected', () => {
  const it = new Recorded(OBSERVED)
  const writers = ['a', 'b'].map((sender) => ({ sender, userAgent: 'job' }))
  for (const { sender } of writers)
    it.record('PUT /jobs/1', 'missing', 'observed', { ...from('job'), sender })
  const examples = writers.map((writer) => ({ method: 'PUT', path: '/jobs/1', ...writer }))
  assert.deepEqual(factsOf(it.conclude(), 'refusals', 'example', 'writers', 'uncorrected'), [
    [examples[0], writers, examples],
  ])
})

test('writes that were let pass are not reported as refused', () => {
  const it = new Recorded(OPTIONAL)
  for (const handling of ['refused', 'passed'] as const)
    it.record('PUT /jobs/1', 'missing', handling)
  assert.deepEqual(factsOf(it.conclude(), 'refusals', 'handling', 'count'), [
    ['refused', 1],
    ['passed', 1],
  ])
})
