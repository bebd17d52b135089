/** What a change of the routes makes of the refusals that were recorded before it. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MAX_PATHS_PER_SENDER } from '../../../src/evidence/records/refusal-table.ts'
import { JOBS, NO_TOKEN, Recorded, TOKEN } from './recorded.ts'

const OBSERVED = { path: JOBS, mode: 'observe' }
const RENAMED = { path: '/jobs/{id}/**', mode: 'observe' }

const groupsOf = (it: Recorded) =>
  it.recorder
    .read()
    .routes.flatMap(({ rows }) => rows)
    .map(({ route, handling, reason }) => `${route} ${handling} ${reason}`)

test('an observed write stays listed, unless its reason lay in a route that it no longer has', () => {
  const optional = { ...OBSERVED, missingToken: 'pass' }
  for (const [reason, route, ...expected] of [
    ['missing', RENAMED, `${RENAMED.path} observed missing`],
    ['missing', optional, `${JOBS} passed missing`],
    ['missing', { ...OBSERVED, mode: 'pass' }],
    ['stale', RENAMED, `${RENAMED.path} observed stale`],
    ['stale', optional, `${JOBS} observed stale`],
    ['stale', { ...OBSERVED, mode: 'pass' }],
    ['stale', { ...OBSERVED, path: '/files/{f}' }, 'none observed unmatched'],
    ['unscoped', optional, `${JOBS} observed unscoped`],
    ['unscoped', RENAMED],
    ['ambiguous', OBSERVED, `${JOBS} observed ambiguous`],
    ['ambiguous', optional],
    ['ambiguous', RENAMED],
  ] as const) {
    const it = new Recorded({ routes: [OBSERVED] })
    it.record('PUT /jobs/1', reason, 'observed', {
      headers: reason === 'missing' ? NO_TOKEN : TOKEN,
    })
    it.reload({ routes: [route] })
    assert.deepEqual(groupsOf(it), expected, `${reason} ${JSON.stringify(route)}`)
  }
})

test('a write is classified again after each change', () => {
  const it = new Recorded({ routes: [OBSERVED] })
  it.record('PUT /jobs/1', 'missing', 'observed')
  it.reload({ routes: [RENAMED] })
  it.reload({ routes: [OBSERVED] })
  assert.deepEqual(groupsOf(it), [`${JOBS} observed missing`])
})

test('an overlap is no further write, also when it is classified again', () => {
  const it = new Recorded({ routes: [OBSERVED] })
  it.recorder.recordOverlap(it.request('PUT /jobs/1'), JOBS, it.settings.recording)
  it.reload({ routes: [{ ...OBSERVED, missingToken: 'pass' }] })
  assert.deepEqual(groupsOf(it), [`${JOBS} observed overlapped`])
  const [record] = it.recorder.read().routes
  assert.deepEqual([record?.results, record?.observed], [{}, 0])
  it.reload({ routes: [RENAMED] })
  assert.deepEqual(groupsOf(it), [])
})

test('a real refusal never gets another reason, and stays counted', () => {
  const it = new Recorded()
  it.record('PUT /files/a', 'unmatched', 'refused', { headers: NO_TOKEN })
  it.reload({ routes: [{ path: '/files/{f}' }] })
  assert.deepEqual(groupsOf(it), [])
  assert.deepEqual(it.recorder.read().routes[0]?.results, { unmatched: 1 })
})

test('a write that is now a read is no longer listed', () => {
  const it = new Recorded({ routes: [{ ...OBSERVED, methods: ['GET'] }] })
  it.record('GET /jobs/1', 'missing', 'observed')
  it.reload({ routes: [OBSERVED] })
  assert.deepEqual(groupsOf(it), [])
})

test('a write takes its counts and its times to its new route', () => {
  const it = new Recorded({ routes: [OBSERVED] })
  it.record('PUT /files/a', 'unmatched', 'observed', { headers: NO_TOKEN })
  const since = it.now
  it.record('PUT /files/b', 'unmatched', 'observed', { headers: NO_TOKEN })
  it.record('PUT /files/a', 'unmatched', 'observed', { headers: NO_TOKEN })
  it.record('PUT /files/b', 'unmatched', 'observed', { headers: NO_TOKEN })
  it.reload({ routes: [{ ...OBSERVED, path: '/files/{f}' }] })
  const [none, files] = it.recorder.read().routes
  assert.deepEqual([none?.results, none?.observed], [{ unmatched: 0 }, 0])
  assert.deepEqual(
    [files?.results, files?.observed, files?.since, files?.until],
    [{ missing: 4 }, 4, since, it.now],
  )
})

test('writes that were only counted do not follow their example to another route', () => {
  for (const [route, further, listed] of [
    [{ ...OBSERVED, missingToken: 'pass' }, 2, MAX_PATHS_PER_SENDER + 1],
    [RENAMED, 2, MAX_PATHS_PER_SENDER],
    [RENAMED, 1, MAX_PATHS_PER_SENDER + 1],
  ] as const) {
    const it = new Recorded({ routes: [OBSERVED] })
    for (let i = 0; i < MAX_PATHS_PER_SENDER + further; i++)
      it.record(`PUT /jobs/1/x${i}`, 'missing', 'observed')
    it.reload({ routes: [route] })
    assert.equal(groupsOf(it).length, listed)
  }
})
