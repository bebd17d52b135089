/** The table of routes: every write is in a total, and every refusal in a row. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createRouteTable, MAX_IDLE_ROUTES } from '../../../src/explain/findings/route-table.ts'
import { RequestHeaders } from '../../../src/http/headers.ts'
import { MAX_PATHS_PER_SENDER } from '../../../src/evidence/records/refusal-table.ts'
import { JOBS, NO_TOKEN, Recorded } from '../../evidence/records/recorded.ts'
import { after, iso, play, replicas } from './story.ts'

const FILES = '/files/{f}'

const rowsOf = (...args: Parameters<typeof createRouteTable>) =>
  createRouteTable(...args).flatMap(({ refusals }) =>
    refusals.map(({ count, reason, path, sender, isRest }) => [
      count,
      reason,
      path,
      sender,
      isRest,
    ]),
  )

test('the writes of all replicas add up', () => {
  const [one, other] = replicas()
  const start = one.now
  play(other, '200, missing /jobs/2, 500', { upstreamMs: 9 })
  play(one, '200, missing', { upstreamMs: 3 })
  const [view] = createRouteTable(one.evidence(other.recorder.read()))
  const { refusals = [], slowest, ...totals } = view ?? {}
  assert.deepEqual(totals, {
    route: JOBS,
    mode: 'enforce',
    declare: undefined,
    writes: 5,
    fenced: 2,
    results: [
      { result: 'accepted', count: 3 },
      { result: 'missing', count: 2 },
    ],
    since: iso(start + 1),
    lastFailureAt: iso(start + 3),
    lastTimeoutAt: undefined,
    lastSuccessAt: iso(start + 4),
    scopes: [{ scope: '/jobs/1', reason: '500', at: iso(start + 3) }],
  })
  assert.equal(slowest?.durationMs, 9)
  assert.deepEqual(
    refusals.map(({ count, since, until }) => [count, since, until]),
    [[2, iso(start + 2), iso(start + 5)]],
  )
})

test('the routes have the order of the settings, and then come removed routes and writes without one', () => {
  const it = after('unmatched /x, 200 /old/1, 2 x 200', {
    routes: [{ path: '/old/{id}' }, { path: JOBS }],
  })
  const passing = { path: JOBS, methods: ['POST'], mode: 'pass' }
  it.reload({ routes: [passing, { path: FILES, declare: ['a'] }, { path: JOBS }] })
  assert.deepEqual(
    createRouteTable(it.evidence()).map(({ route, mode, writes, declare }) => [
      route,
      mode,
      writes,
      declare,
    ]),
    [
      [JOBS, 'pass', 0, undefined],
      [FILES, 'enforce', 0, ['a']],
      [JOBS, 'enforce', 2, undefined],
      ['others', 'enforce', 1, undefined],
      ['none', 'enforce', 1, undefined],
    ],
  )
})

test('of many routes, all that have writes are listed, and the first idle ones', () => {
  const routes = Array.from({ length: 2 * MAX_IDLE_ROUTES }, (_, i) => ({ path: `/r${i}/{id}` }))
  const table = createRouteTable(after('200 /r39/1', { routes }).evidence())
  assert.deepEqual([table.length, table.at(-1)?.writes], [MAX_IDLE_ROUTES, 1])
})

test('refusals are told apart by reason, path and sender, and the further paths of a sender are counted', () => {
  const it = after('missing /jobs/1/a, missing /jobs/1/b, malformed /jobs/1/a')
  play(it, 'missing /jobs/1/a', { sender: 'flood' })
  for (let i = 1; i < MAX_PATHS_PER_SENDER + 3; i++)
    play(it, `missing /jobs/1/x${i}`, { sender: 'flood' })
  assert.deepEqual(
    rowsOf(it.evidence()).filter(([, , path, , isRest]) => isRest === true || !/x/.test(`${path}`)),
    [
      [1, 'missing', '/jobs/{n}/a', '10.0.0.1', false],
      [1, 'missing', '/jobs/{n}/b', '10.0.0.1', false],
      [1, 'missing', '/jobs/{n}/a', 'flood', false],
      [3, 'missing', '/jobs/{n}/x22', 'flood', true],
      [1, 'malformed', '/jobs/{n}/a', '10.0.0.1', false],
    ],
  )
})

test('old refusals stay counted without their details', () => {
  for (const [file, hours] of [
    [{}, 8 * 24],
    [{ history: { keep: '1d' } }, 24],
  ] as const) {
    const it = after('missing /jobs/1/a, missing /jobs/1/b', file)
    assert.equal(rowsOf(play(it, `${hours - 1}h`).evidence()).length, 2)
    assert.deepEqual(rowsOf(play(it, '2h').evidence()), [[2, 'missing', '', '', true]])
  }
  const it = play(new Recorded({ history: { keep: '1d' } }), '200', { upstreamMs: 1 })
  assert.equal(createRouteTable(play(it, '25h').evidence())[0]?.slowest, undefined)
})

test('a write stays under the route that it had, and no route shows a time that it does not have', () => {
  const it = new Recorded({ observe: true })
  it.record('PUT /files/a', 'unmatched', 'observed', { headers: NO_TOKEN })
  play(it, 'incomplete')
  it.reload({ routes: [{ path: JOBS }, { path: FILES }], observe: true })
  assert.deepEqual(
    createRouteTable(it.evidence()).map((one) => [one.route, one.lastSuccessAt, one.lastFailureAt]),
    [
      [JOBS, undefined, undefined],
      [FILES, undefined, undefined],
      ['none', iso(it.now - 1), undefined],
    ],
  )
})

test('a row has the last time of any replica, and the further paths of each sender have their own', () => {
  const [one, other] = replicas()
  for (const [it, sender] of [
    [one, 'a'],
    [one, 'b'],
    [other, 'b'],
  ] as const) {
    for (let i = 0; i <= MAX_PATHS_PER_SENDER; i++) play(it, `missing /jobs/1/x${i}`, { sender })
  }
  const refusals = createRouteTable(one.evidence(other.recorder.read()))[0]?.refusals ?? []
  assert.deepEqual(
    refusals.filter(({ isRest }) => isRest).map(({ sender, count }) => `${count} ${sender}`),
    ['1 a', '2 b'],
  )
  assert.equal(refusals.at(-1)?.until, iso(one.now))
})

test('refusals are told apart by disposition, method and program', () => {
  const it = new Recorded()
  it.record('PUT /jobs/1', 'missing', 'refused')
  it.record('POST /jobs/1', 'missing', 'refused')
  it.record('PUT /jobs/1', 'missing', 'refused', {
    headers: new RequestHeaders(['User-Agent', 'job']),
  })
  it.record('PUT /jobs/1', 'missing', 'passed')
  const refusals = createRouteTable(it.evidence())[0]?.refusals ?? []
  assert.deepEqual(
    refusals.map(({ handling, method, userAgent }) => [handling, method, userAgent]),
    [
      ['refused', 'PUT', undefined],
      ['refused', 'POST', undefined],
      ['refused', 'PUT', 'job'],
      ['passed', 'PUT', undefined],
    ],
  )
})

test('the writes of a replica that only observes a route are not shown as enforced', () => {
  const [one, other] = replicas({}, { observe: true })
  play(one, '200')
  other.record('PUT /jobs/1', 'accepted', 'observed')
  assert.deepEqual(
    createRouteTable(one.evidence(other.recorder.read())).map(({ mode, writes }) => [mode, writes]),
    [
      ['enforce', 1],
      ['observe', 1],
    ],
  )
})
