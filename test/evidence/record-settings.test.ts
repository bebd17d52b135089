/** What the records are told about the settings. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { NO_ROUTE, OTHER_ROUTES } from '../../src/evidence/records/types.ts'
import { JOBS, Recorded } from './records/recorded.ts'

const settingsOf = (file: object) => new Recorded(file).settings.recording

const PASSING = { path: JOBS, methods: ['POST'], mode: 'pass' }

const KEYS = {
  fencing: { route: JOBS, isPass: false },
  passing: { route: JOBS, isPass: true },
  none: { route: NO_ROUTE, isPass: false },
  others: { route: OTHER_ROUTES, isPass: false },
}

test('a route covers every path only if it has no literal segment, and ends in **', () => {
  for (const [path, isCatchAll] of [
    ['/**', true],
    ['/{tenant}/*/**', true],
    ['/{rest**}', true],
    ['/{tenant}', false],
    ['/jobs/**', false],
    ['/{tenant}/jobs/**', false],
  ] as const)
    assert.equal(
      settingsOf({ routes: [{ path, scope: '/' }] }).catchAll.has(path),
      isCatchAll,
      path,
    )
})

test('a change outdates the recent writes of the routes that it concerns', () => {
  const routes = [PASSING, { path: JOBS }]
  const before = settingsOf({ routes })
  const all = Object.keys(KEYS)
  for (const [change, expected] of [
    [{ routes: [PASSING, { path: JOBS, settle: '1m', settleAfter: [504], staleStatus: 412 }] }, []],
    [{ routes: [PASSING, { path: JOBS, scope: '/j/{job}' }] }, ['fencing', 'others']],
    [{ routes: [{ ...PASSING, methods: ['PUT'] }, { path: JOBS }] }, ['passing', 'others']],
    [{ routes: [...routes, { path: '/files/{f}' }] }, ['others']],
    [{ routes, unmatchedWrites: 'pass' }, ['none']],
    [{ routes, upstream: 'http://127.0.0.1:2' }, all],
    [{ routes, upstream: { url: 'http://127.0.0.1:1', host: 'api' } }, all],
    [{ routes, token: { max: 1_000 } }, all],
  ] as const) {
    const now = settingsOf(change)
    const changed = Object.entries(KEYS).flatMap(([name, key]) =>
      now.digestOf(key) === before.digestOf(key) ? [] : name,
    )
    assert.deepEqual(changed, expected, JSON.stringify(change))
  }
})

test('the limits are those of the settings', () => {
  const { keepMs, responseTimeoutMs, settle } = settingsOf({
    history: { keep: '1d' },
    upstream: { url: 'http://127.0.0.1:1', responseTimeout: '2s' },
    fence: { settleAfter: [200] },
  })
  assert.deepEqual([keepMs, responseTimeoutMs], [86_400_000, 2_000])
  assert.ok(settle.statuses.includes(200))
})

test('a record has the mode of its route, and none if that was removed', () => {
  for (const [file, expected] of [
    [{}, ['enforce', undefined, 'enforce', 'enforce']],
    [{ routes: [PASSING], unmatchedWrites: 'pass' }, [undefined, 'pass', 'pass', 'observe']],
    [{ observe: true }, ['observe', undefined, 'observe', 'observe']],
  ] as const) {
    const settings = settingsOf(file)
    assert.deepEqual(
      Object.values(KEYS).map((key) => settings.modeOf(key)),
      expected,
    )
  }
})

test('an example has the route and the refusal that its method and path decide', () => {
  const declaring = { path: '/files/**', declare: ['a'] }
  const lenient = {
    routes: [{ ...declaring, missingToken: 'pass', missingScope: 'pass' }],
    unmatchedWrites: 'pass',
  }
  const files = { route: declaring.path, isPass: false }
  for (const [file, line, hasToken, key, reason, ...passes] of [
    [{}, 'PUT /jobs/1', true, KEYS.fencing, undefined],
    [{}, 'PUT /jobs/1', false, KEYS.fencing, 'missing'],
    [{}, 'PUT /a/../b', true, KEYS.none, 'ambiguous'],
    [{}, 'PUT /other', true, KEYS.none, 'unmatched'],
    [lenient, 'PUT /other', true, KEYS.none, 'unmatched', 'unmatched'],
    [lenient, 'PUT /files/a', false, files, 'missing', 'missing', 'unscoped'],
    [{ routes: [declaring] }, 'PUT /files/a', true, files, undefined],
    [{ routes: [PASSING] }, 'POST /jobs/1', false, KEYS.passing, undefined],
  ] as const) {
    const [method = '', path = ''] = line.split(' ')
    const example = { method, path, hasToken, isUpgrade: false, sender: 'a' }
    assert.deepEqual(settingsOf(file).match(example), { ...key, reason, passes }, line)
  }
})
