/** What the records forget when the settings change. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { forgetGroup } from '../../../src/evidence/records/adapt.ts'
import { MAX_PATHS_PER_SENDER, MAX_SENDERS } from '../../../src/evidence/records/refusal-table.ts'
import { createRouteRecord } from '../../../src/evidence/records/route-record.ts'
import { NO_ROUTE, type Records } from '../../../src/evidence/records/types.ts'
import { after, play, restart } from '../../explain/findings/story.ts'
import { JOBS, NO_TOKEN, Recorded, TOKEN } from './recorded.ts'

const OTHER_API = { upstream: 'http://127.0.0.1:2' }

const countedOf = ({ routes }: Records) =>
  routes[0]?.recent.counted.map(({ result }) => result).join(' ')

const unroutedOf = (it: Recorded) =>
  it
    .conclude()
    .filter((finding) => finding.kind === 'writes_refused')
    .find(({ route }) => route === NO_ROUTE)

test('a new route ends the failures that it covers, and not those of the same time', () => {
  const it = new Recorded()
  for (let i = 0; i < 20; i++) {
    it.record('PUT /v2/jobs/1', 'unmatched', 'refused')
    it.record('PUT /v3/jobs/1', 'unmatched', 'refused')
  }
  it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  const refused = it.conclude().find((finding) => finding.kind === 'writes_refused')
  assert.deepEqual([refused?.severity, refused?.count], ['action', 20])
})

test('a new route ends its failures, also if earlier writes to another path still have none', () => {
  for (const [hours, expected] of [
    [72, undefined],
    [1, 40],
  ] as const) {
    const it = new Recorded()
    for (let i = 0; i < 40; i++) it.record('PUT /v3/jobs/1', 'unmatched', 'refused')
    const until = new Date(it.now).toISOString()
    it.now += hours * 3_600_000
    for (let i = 0; i < 50; i++) {
      it.record('PUT /v2/jobs/1/state', 'unmatched', 'refused')
      it.record('PUT /v2/jobs/1/result', 'unmatched', 'refused')
    }
    it.record('PUT /wp-login.php', 'unmatched', 'refused', { headers: NO_TOKEN })
    it.record('PUT /jobs/1', 'stale', 'refused')
    it.recorder.follow()
    it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
    const refused = unroutedOf(it)
    assert.deepEqual([refused?.count, refused?.until], [expected, expected && until])
  }
})

test('failures that are no longer listed keep their time when another path gets a route', () => {
  const it = new Recorded()
  const since = new Date(it.now + 1).toISOString()
  for (let i = 0; i < 40; i++) it.record('PUT /v3/jobs/1', 'unmatched', 'refused')
  it.now += 9 * 24 * 3_600_000
  for (let i = 0; i < 50; i++) it.record('PUT /v2/jobs/1', 'unmatched', 'refused')
  it.recorder.follow()
  it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  assert.equal(unroutedOf(it), undefined)
  it.record('PUT /v3/jobs/1', 'unmatched', 'refused')
  const refused = it.conclude().find((finding) => finding.kind === 'writes_refused')
  assert.deepEqual([refused?.count, refused?.since], [41, since])
})

test('a new route ends its failures, also if they had too many paths to list', () => {
  const it = new Recorded()
  for (let i = 0; i < 2 * MAX_PATHS_PER_SENDER; i++)
    it.record(`PUT /v2/jobs/job${i}`, 'unmatched', 'refused')
  assert.equal(unroutedOf(it)?.severity, 'action')
  it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  assert.equal(unroutedOf(it), undefined)
})

test('the failures that a new route leaves have their own times, also if they are unlisted', () => {
  for (const scanned of [0, MAX_PATHS_PER_SENDER]) {
    const it = new Recorded()
    const scan = (path: string) =>
      it.record(`PUT ${path}`, 'unmatched', 'refused', { headers: NO_TOKEN })
    for (let i = 0; i < scanned; i++) scan(`/page${i}`)
    const since = new Date(it.now + 1).toISOString()
    for (let i = 0; i < 12; i++) it.record('PUT /v3/jobs/1', 'unmatched', 'refused')
    const until = new Date(it.now).toISOString()
    if (scanned > 0) scan('/last')
    it.now += 3_600_000
    for (let i = 0; i < 100; i++)
      it.record('PUT /v2/jobs/1', 'unmatched', 'refused', { sender: '10.0.0.2' })
    it.recorder.follow()
    it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
    const refused = unroutedOf(it)
    assert.deepEqual([refused?.count, refused?.since, refused?.until], [12, since, until])
  }
})

test('a route for the last of the unlisted writes does not end the failures of the others', () => {
  for (const [reason, routes] of [
    ['unmatched', []],
    ['unscoped', [{ path: '/**', declare: ['lock'] }]],
  ] as const) {
    const it = new Recorded({ routes: [{ path: JOBS }, ...routes] })
    for (let i = 0; i < MAX_SENDERS; i++)
      it.record('PUT /wp-login.php', reason, 'refused', { headers: NO_TOKEN, sender: `scan-${i}` })
    it.now += 25 * 3_600_000
    for (let i = 0; i < 40; i++) it.record('PUT /v3/jobs/1', reason, 'refused')
    it.record('PUT /v2/jobs/1', reason, 'refused', { headers: NO_TOKEN })
    it.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }, ...routes] })
    assert.ok(it.findings().includes('action writes_refused'), reason)
  }
})

test('a new route for the first and the last of many paths does not end the failures of those between', () => {
  for (const headers of [TOKEN, NO_TOKEN]) {
    const it = new Recorded()
    for (let i = 0; i < 2 * MAX_PATHS_PER_SENDER; i++)
      it.record(`PUT /api/jobs/job${i}`, 'unmatched', 'refused', { headers })
    for (let i = 0; i < 40; i++) it.record(`PUT /api/files/file${i}`, 'unmatched', 'refused')
    it.record('PUT /api/jobs/last', 'unmatched', 'refused')
    const file = { routes: [{ path: JOBS }, { path: `/api${JOBS}` }] }
    assert.equal(unroutedOf(restart(it, file))?.severity, 'action')
    it.reload(file)
    assert.equal(unroutedOf(it)?.severity, 'action')
  }
})

test('a new route ends the failures of unlisted writes, whatever else has had no route', () => {
  const others = {
    'the last has no token': ['PUT /v2/jobs/last', { headers: NO_TOKEN }],
    'another path has no token': ['PUT /wp-login.php', { headers: NO_TOKEN }],
  } as const
  for (const [name, [line, details]] of Object.entries(others)) {
    const it = new Recorded()
    for (let i = 0; i < 2 * MAX_PATHS_PER_SENDER; i++)
      it.record(`PUT /v2/jobs/job${i}`, 'unmatched', 'refused')
    it.record(line, 'unmatched', 'refused', details)
    const next = restart(it)
    next.reload({ routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
    assert.equal(unroutedOf(next), undefined, name)
  }
})

test('a new route ends the failures of unlisted writes only if it covers them all', () => {
  for (const [first, then, route, isCovered] of [
    ['PUT /v2/x', 'PUT /v2/x/log', { path: '/v2/{job}' }, false],
    ['PUT /v2/x', 'PUT /v2/x/log', { path: '/v2/{job}/**' }, true],
    ['PUT /v2/x/log', 'PUT /v2/x', { path: '/v2/{job}/log' }, false],
    ['PUT /v2/x', 'DELETE /v2/x', { path: '/v2/{job}', methods: ['PUT'] }, false],
    ['PUT /v2/x', 'DELETE /v2/x', { path: '/v2/{job}' }, true],
    ['PUT /v2/x.json', 'PUT /v2/x.xml', { path: '/v2/{job}.json' }, false],
    ['PUT /v2/1/x', 'PUT /v2/2/x', { path: '/v2/{job:int}/**' }, true],
    ['PUT /caf%C3%A9/x', 'PUT /caf%C3%A9/x', { path: '/café/{job}' }, true],
  ] as const) {
    const it = new Recorded()
    for (const line of [first, then, first]) {
      for (let i = 0; i < 2 * MAX_PATHS_PER_SENDER; i++)
        it.record(line.replace('/x', `/name${i}`), 'unmatched', 'refused')
    }
    it.reload({ routes: [{ path: JOBS }, route] })
    assert.equal(unroutedOf(it) === undefined, isCovered, `${then} with ${route.path}`)
  }
})

test('a reload or a restart forgets only the recent writes that the change may have corrected', () => {
  for (const [file, expected] of [
    [{}, '500 forbidden missing'],
    [{ routes: [{ path: JOBS, settle: '1m' }, { path: '/files/{f}' }] }, '500 forbidden missing'],
    [{ clients: [] }, '500 missing'],
    [{ routes: [{ path: JOBS, mode: 'observe' }] }, ''],
    [{ routes: [{ path: JOBS, scope: '/j/{job}' }] }, ''],
    [OTHER_API, ''],
  ] as const) {
    const it = after('500, forbidden, missing')
    assert.equal(countedOf(restart(it, file).recorder.read()), expected, JSON.stringify(file))
    it.reload(file)
    assert.equal(countedOf(it.recorder.read()), expected, JSON.stringify(file))
  }
})

test('the failures after a change outlast the next reload', () => {
  const routes = [{ path: JOBS, scope: '/j/{job}' }]
  const it = after('missing')
  it.reload({ routes })
  play(it, '500').reload({ routes, fence: { settle: '1m' } })
  assert.equal(countedOf(it.recorder.read()), '500')
})

test('an outage outlasts a reload that keeps the upstream', () => {
  const it = after('unreachable')
  it.reload({ observe: true })
  assert.equal(it.recorder.read().unreachable?.count, 1)
})

test('new clients forget who was refused a lease', () => {
  const it = after('forbidden')
  it.recorder.recordRefusedLeaseRequest('forbidden', {
    remote: 'a',
    client: undefined,
    traceId: undefined,
  })
  it.reload({ clients: [] })
  assert.deepEqual(it.recorder.read().leases.senders, [])
})

test('a group is forgotten with no more writes than it has, and only with those of its time and reason', () => {
  const writes = (result: string, since: number, until: number) => ({
    result,
    count: 2,
    since,
    until,
  })
  for (const [route, hasToken, expected] of [
    [JOBS, true, [2, 2, 2, 1]],
    [NO_ROUTE, true, [2, 2, 1, 2]],
    [NO_ROUTE, false, [2, 2, 2, 2, 2]],
  ] as const) {
    const record = createRouteRecord({ route, isPass: false }, 'enforce', '', 0)
    record.recent.counted.push(
      writes('missing', 1, 9),
      writes('missing', 21, 29),
      writes('500', 10, 20),
      writes('missing', 5, 10),
      writes('missing', 20, 25),
    )
    forgetGroup(record, {
      ...writes('', 10, 20),
      route,
      isPass: false,
      reason: 'missing',
      handling: 'refused',
      rest: undefined,
      example: { method: 'PUT', path: '/', isUpgrade: false, hasToken, sender: 'a' },
      placement: '',
      count: 3,
    })
    assert.deepEqual(
      record.recent.counted.map(({ count }) => count),
      expected,
    )
  }
})

test('unlisted writes without a route are not forgotten while listed ones with a token still have none', () => {
  const it = new Recorded()
  for (let i = 0; i < MAX_PATHS_PER_SENDER; i++) it.record(`PUT /v3/x${i}`, 'unmatched', 'refused')
  const upstream = 'http://127.0.0.1:2'
  it.reload({ upstream })
  it.recorder.follow()
  for (let i = 0; i < 40; i++) it.record(`PUT /v3/y${i}`, 'unmatched', 'refused')
  it.record('PUT /v2/jobs/1', 'unmatched', 'refused')
  it.reload({ upstream, routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
  assert.equal(unroutedOf(it)?.severity, 'action')
})

test('a new route does not end the failures of another path, if a reload had forgotten some of its own', () => {
  // With many later writes, the record has merged the earlier ones.
  for (const later of [1, 100]) {
    const it = new Recorded()
    const refuse = (version: string, count: number) => {
      for (let i = 0; i < count; i++) {
        it.now += 1_000
        it.record(`PUT /${version}/jobs/1`, 'unmatched', 'refused')
      }
    }
    refuse('v2', 3)
    it.reload(OTHER_API)
    refuse('v3', 1)
    refuse('v2', later)
    it.reload({ ...OTHER_API, routes: [{ path: JOBS }, { path: `/v2${JOBS}` }] })
    assert.equal(unroutedOf(it)?.count, 1)
  }
})
