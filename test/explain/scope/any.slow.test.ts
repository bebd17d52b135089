import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc, { type Arbitrary } from 'fast-check'
import type { Overview, ScopeView, WriteView } from '../../../src/explain/views.ts'
import { version } from '../../../src/base/version.ts'
import {
  HISTORY_EVENTS,
  type HistoryEntry,
  type HistoryEvent,
} from '../../../src/evidence/history/history.ts'
import { diagnosisOf } from '../../../src/explain/scope/diagnosis.ts'
import { concluded, summaryOf } from '../../support/explain/concluded.ts'
import { NOW, SETTINGS } from '../../support/explain/fixtures.ts'

/** Clients choose names, paths and more. The clocks of replicas differ. */
const TEXT = fc.oneof(
  fc.constantFrom(
    'worker-a',
    'worker-b',
    '10.1.4.9',
    'unix:',
    '__proto__',
    'a\u202eb',
    '\u001b[2J',
  ),
  fc.string({ unit: 'binary', maxLength: 300 }),
)
const TOKEN = fc.constantFrom('0', '7', '8', '9', '10', '1.2', 'no token')
const AT = fc
  .oneof(fc.integer({ min: -60_000, max: 5_000 }), fc.integer({ min: -1e9, max: 1e9 }))
  .map((ms) => new Date(NOW + ms).toISOString())
const COUNT = fc.integer({ min: 1, max: 1e6 })

/** A later release may record other events. */
const EVENT = fc.oneof(
  { arbitrary: fc.constantFrom(...HISTORY_EVENTS), weight: 10 },
  { arbitrary: TEXT.map((name) => name as HistoryEvent), weight: 1 },
)
const RESULT = fc.oneof(
  TEXT,
  fc.constantFrom('observed', 'overlapped', 'overtaken', 'timeout', 'missing', 'left'),
)

/** Some of the fields, or none. */
const some = <T>(model: { [K in keyof T]: Arbitrary<T[K]> }) =>
  fc.record<T, never>(model, { requiredKeys: [] })

const RAISER = some({
  holder: TEXT,
  by: TEXT,
  requestId: TEXT,
  remote: TEXT,
  client: TEXT,
  traceId: TEXT,
})

const ENTRY: Arbitrary<HistoryEntry> = fc
  .tuple(
    fc.record({ event: EVENT, at: AT, until: AT, count: COUNT }),
    RAISER,
    some({
      token: TOKEN,
      mark: TOKEN,
      result: RESULT,
      method: TEXT,
      path: TEXT,
      replica: TEXT,
      scope: TEXT,
    }),
  )
  .map(([entry, raiser, more]) => ({ ...entry, ...raiser, ...more }))

const WRITE: Arbitrary<WriteView> = fc
  .tuple(
    fc.record({ token: TOKEN, method: TEXT, path: TEXT, since: AT, silentSince: fc.option(AT) }),
    RAISER,
    some({ endsBy: AT }),
  )
  .map(([write, raiser, more]) => ({ ...write, ...raiser, ...more }))

const LEASE = fc.record({
  holder: TEXT,
  token: TOKEN,
  ttlMs: COUNT,
  since: AT,
  heardAt: AT,
  until: AT,
})

const few = <T>(each: Arbitrary<T>) => fc.array(each, { maxLength: 3 })

const VIEW: Arbitrary<ScopeView> = fc
  .tuple(
    fc.record({
      scope: TEXT,
      mark: TOKEN,
      raisedAt: AT,
      inFlight: fc.nat(2),
      waiting: fc.nat(2),
      settlingUntil: fc.constant(null),
      asking: few(fc.record({ holder: TEXT, since: AT })),
      writes: few(WRITE),
      waits: few(WRITE),
      settling: few(fc.record({ token: TOKEN, until: AT })),
      history: fc.array(ENTRY, { maxLength: 12 }),
    }),
    some({ raisedBy: RAISER, lease: LEASE, settlingElsewhereUntil: AT, trouble: TEXT }),
  )
  .map(([view, more]) => ({ ...view, ...more }))

const REPLICA = fc.record({ address: TEXT, trouble: TEXT }, { requiredKeys: ['address'] })

const OVERVIEW: Arbitrary<Overview> = fc
  .tuple(
    fc.record({
      now: fc.constant(new Date(NOW).toISOString()),
      version: fc.constant(version()),
      upstream: TEXT,
      total: fc.nat(3_000),
      leases: fc.boolean(),
      settings: fc.constant(SETTINGS),
      busy: few(VIEW),
      recent: few(ENTRY),
      replicas: few(REPLICA),
    }),
    some({ trouble: TEXT }),
  )
  .map(([overview, more]) => concluded({ ...overview, ...more }))

/** Every text in a value, but not the scopes, which are as the admin port takes them. */
function textsIn(value: unknown): string[] {
  if (typeof value === 'string') return [value]
  if (typeof value === 'number') assert.ok(Number.isFinite(value), 'a number is not finite')
  if (typeof value !== 'object' || value === null) return []
  return Object.entries(value).flatMap(([key, part]) => (key === 'scope' ? [] : textsIn(part)))
}

function assertReadable(value: unknown): void {
  for (const text of textsIn(value)) {
    assert.doesNotMatch(text, /\p{C}|undefined|NaN|Infinity|\[object|function /u)
  }
}

test('whatever a view has, its diagnosis is readable, and its timeline is in order', () => {
  fc.assert(
    fc.property(VIEW, (view) => {
      const diagnosis = diagnosisOf(view, SETTINGS, NOW)
      assertReadable(diagnosis)
      assert.ok(diagnosis.verdict.length > 0 && diagnosis.advice.length > 0)
      for (const { spans, dots } of diagnosis.lanes) {
        let last = -Infinity
        for (const { from, to } of spans) {
          assert.ok(last <= from && from < to && to <= NOW, 'spans are in order and do not overlap')
          last = to
        }
        assert.ok(dots.every(({ at, count }) => at <= NOW && count > 0))
      }
    }),
    { numRuns: 500 },
  )
})

test('whatever an overview has, its summary is readable', () => {
  fc.assert(
    fc.property(OVERVIEW, (overview) => {
      const { title, text, problems, groups } = summaryOf(overview)
      assertReadable({ title, text, problems, groups })
      assert.ok(title.length > 0 && text.length > 0)
      assert.ok(groups.every(({ scopes }) => scopes.length > 0))
    }),
    { numRuns: 200 },
  )
})
