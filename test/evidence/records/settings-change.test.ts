/** What a change of the settings leaves of the records, and what the findings then say. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MAX_PATHS_PER_SENDER } from '../../../src/evidence/records/refusal-table.ts'
import { createRouteTable } from '../../../src/explain/findings/route-table.ts'
import { after, factsOf, play, problems, restart } from '../../explain/findings/story.ts'
import { JOBS, NO_TOKEN, Recorded, TOKEN } from './recorded.ts'

const OTHER_API = { upstream: 'http://127.0.0.1:2' }
const FILES = { path: '/files/{f}' }
const V2 = { routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] }
const OBSERVED = { path: JOBS, mode: 'observe' }

const ofWrites = (it: Recorded) => problems(it).filter((line) => line.includes(' writes_'))

/** The proxy after a restart with these settings, and after a reload. */
function changed(it: Recorded, file: object): Recorded[] {
  const next = restart(it, file)
  it.reload(file)
  return [next, it]
}

test('no change of the settings alters a refusal, a recent write, a slow write or a total', () => {
  const evidenceOf = (it: Recorded): unknown =>
    JSON.parse(
      JSON.stringify(
        it.recorder
          .read()
          .routes.map(({ route, rows, recent, slowest, results }) => [
            route,
            rows,
            recent,
            slowest,
            results,
          ]),
      ),
    )
  for (const file of [OTHER_API, V2, { routes: [FILES] }, { observe: true }, { clients: [] }]) {
    const it = play(new Recorded(), '200, 500, forbidden, missing, unmatched /v2/jobs/1', {
      upstreamMs: 1,
    })
    it.record('PUT /v2/jobs/2', 'unmatched', 'observed')
    const before = evidenceOf(it)
    for (const one of changed(it, file))
      assert.deepEqual(evidenceOf(one), before, JSON.stringify(file))
  }
})

test('failures are a warning after a change that may have corrected them, until a write of their route works', () => {
  const routes = [{ path: JOBS }, FILES]
  for (const file of [
    { routes: [{ path: JOBS, scope: '/j/{job}' }, FILES] },
    { routes: [OBSERVED, FILES] },
    { routes, ...OTHER_API },
    { routes, clients: [] },
  ]) {
    for (const it of changed(after('200, 20 x forbidden', { routes }), file)) {
      assert.deepEqual(ofWrites(play(it, '200 /files/a')), [
        'warning writes_refused 20/20 forbidden',
      ])
      assert.deepEqual(factsOf(it.conclude(), 'writes_refused', 'isOutdated'), [[true]])
      assert.deepEqual(ofWrites(play(restart(it, file), '26h')), [])
      assert.deepEqual(ofWrites(play(it, '200')), [])
      it.reload({ routes })
      assert.deepEqual(ofWrites(it), [])
    }
  }
})

test('failures need action after a change of later routes or of times, and when they go on after any change', () => {
  const file = { routes: [{ path: JOBS, settle: '1m' }, FILES] }
  for (const it of changed(after('20 x 401'), file))
    assert.deepEqual(ofWrites(it), ['action writes_failing 20/20 401'])
  for (const it of changed(after('20 x 401'), OTHER_API))
    assert.deepEqual(ofWrites(play(it, '10 x 403')), ['action writes_failing 10/10 403'])
})

test('a success under earlier settings excuses no later failure', () => {
  for (const it of changed(after('200'), OTHER_API))
    assert.deepEqual(ofWrites(play(it, '404')), ['warning writes_failing 1/1 404'])
})

test('a new route may have corrected the failures of the routes after it', () => {
  const all = { path: '/**', declare: ['a'] }
  for (const it of changed(after('20 x unscoped', { routes: [all] }), {
    routes: [{ path: JOBS }, all],
  }))
    assert.deepEqual(ofWrites(it), ['warning writes_refused 20/20 unscoped'])
})

test('writes that had no route end when a write works on their new route, and those to other paths stay', () => {
  for (const it of changed(after('20 x unmatched /v2/jobs/1'), V2)) {
    assert.deepEqual(ofWrites(play(it, '200')), ['warning writes_refused 20/20 unmatched'])
    assert.deepEqual(factsOf(it.conclude(), 'no_route', 'hasRoute', 'suggestions'), [[true, []]])
    assert.deepEqual(play(it, '200 /v2/jobs/2').findings(), [])
  }
  for (const it of changed(after('12 x unmatched /v3/jobs/1, 50 x unmatched /v2/jobs/1'), V2)) {
    assert.deepEqual(ofWrites(it), ['action writes_refused 12/12 unmatched'])
    assert.deepEqual(ofWrites(play(it, '200 /v2/jobs/1')), [
      'action writes_refused 12/12 unmatched',
    ])
  }
})

test('a success on a new route does not end the failures of unlisted writes, which may have other paths', () => {
  const earlier = new Recorded()
  for (let i = 0; i < MAX_PATHS_PER_SENDER; i++) play(earlier, `unmatched /v2/jobs/job${i}`)
  for (const it of changed(play(earlier, '9 x unmatched /v3/jobs/1, unmatched /v2/jobs/last'), V2))
    assert.deepEqual(ofWrites(play(it, '200 /v2/jobs/1')), [
      'warning writes_refused 10/10 unmatched',
    ])
})

test('an observed write needs action under its new route too, unless the settings now let it pass', () => {
  const renamed = { ...OBSERVED, path: '/jobs/{id}/**' }
  for (const [reason, route, ...expected] of [
    ['missing', renamed, 'action refusals'],
    ['missing', { path: renamed.path }, 'note refusals'],
    ['missing', { ...OBSERVED, missingToken: 'pass' }],
    ['missing', { ...OBSERVED, mode: 'pass' }],
    ['stale', renamed, 'action stale_forwarded'],
    ['stale', { ...OBSERVED, missingToken: 'pass' }, 'action stale_forwarded'],
    ['unscoped', { ...OBSERVED, declare: ['a'] }, 'action refusals'],
    ['unscoped', { ...OBSERVED, declare: ['a'], missingScope: 'pass' }],
  ] as const) {
    const earlier = new Recorded({ routes: [OBSERVED] })
    earlier.record('PUT /jobs/1', reason, 'observed', {
      headers: reason === 'missing' ? NO_TOKEN : TOKEN,
    })
    for (const it of changed(earlier, { routes: [route] })) {
      const found = it.findings().filter((line) => /refusals|stale/.test(line))
      assert.deepEqual(found, expected, `${reason} ${JSON.stringify(route)}`)
      const rows = createRouteTable(it.evidence()).flatMap(({ refusals }) => refusals)
      assert.deepEqual(
        rows.map(({ isOutdated }) => isOutdated),
        [expected.length === 0 || undefined],
      )
    }
  }
})

test('a request without a token that did not fit its route ends with a route on which the token is optional', () => {
  const earlier = new Recorded({ routes: [OBSERVED] })
  earlier.record('POST /jobs/search', 'ambiguous', 'observed', { headers: NO_TOKEN })
  const optional = { path: '/jobs/search', missingToken: 'pass', mode: 'observe' }
  for (const it of changed(earlier, { routes: [optional, OBSERVED] }))
    assert.deepEqual(it.findings(), ['warning not_enforcing'])
})

test('an observed write that had no route is contradicted when the same request would pass', () => {
  const earlier = new Recorded({ observe: true })
  earlier.record('PUT /v2/jobs/1', 'unmatched', 'observed')
  for (const it of changed(earlier, { ...V2, observe: true })) {
    it.record('POST /v2/jobs/1', 'accepted', 'observed')
    assert.deepEqual(it.findings(), ['warning not_enforcing', 'warning no_route'])
    it.record('PUT /v2/jobs/2', 'accepted', 'observed', { sender: 'another' })
    assert.deepEqual(it.findings(), ['warning not_enforcing'])
  }
})

test('a write that was let pass needs action once the settings would refuse it', () => {
  const earlier = new Recorded({ routes: [{ ...OBSERVED, missingToken: 'pass' }] })
  earlier.record('PUT /jobs/1', 'missing', 'passed')
  for (const it of changed(earlier, { routes: [OBSERVED] }))
    assert.deepEqual(factsOf(it.conclude(), 'refusals', 'severity', 'handling'), [
      ['action', 'observed'],
    ])
})

test('failures at the API of writes that had no route end when a write works after a change of the routes', () => {
  const earlier = new Recorded({ observe: true })
  earlier.record('PUT /v2/jobs/1', 'unmatched', 'observed', {
    outcome: { kind: 'responded', status: 500 },
  })
  for (const it of changed(earlier, V2)) {
    assert.deepEqual(ofWrites(it), ['warning writes_failing 1/1 500'])
    assert.deepEqual(ofWrites(play(it, '200 /v2/jobs/1')), [])
  }
})

test('an outage outlasts a reload that keeps the upstream', () => {
  for (const it of changed(after('unreachable'), { observe: true }))
    assert.equal(it.recorder.read().unreachable?.count, 1)
})
