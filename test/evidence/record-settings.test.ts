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
    [
      {
        routes: [
          PASSING,
          { path: JOBS, settle: '1m', settleAfter: [504], noSettleAfter: [503], staleStatus: 412 },
        ],
      },
      [],
    ],
    [{ routes: [PASSING, { path: JOBS, scope: '/j/{job}' }] }, ['fencing', 'none', 'others']],
    [{ routes: [{ ...PASSING, methods: ['PUT'] }, { path: JOBS }] }, all],
    [{ routes: [...routes, { path: '/files/{f}' }] }, ['none', 'others']],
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
