import assert from 'node:assert/strict'
import { test } from 'node:test'
import fc from 'fast-check'
import type { ExchangeFacts } from '../../src/model/outcome.ts'
import { combineSettleRules, settleMsAfter } from '../../src/model/settle.ts'
import { crashSettleMs, settleRuleOf, type WaitSettings } from '../../src/config/settle.ts'

interface Given {
  readonly settle?: number | undefined
  readonly settleAfter?: number[] | undefined
  readonly noSettleAfter?: number[]
}

interface Written {
  readonly timeoutMs: number
  readonly fence: Given
  /** All of them match the write. */
  readonly routes: readonly Given[]
}

function settingsOf({ timeoutMs, fence, routes }: Written): WaitSettings {
  return {
    upstream: { responseTimeoutMs: timeoutMs },
    store: { type: 'sqlite' },
    fence: {
      settleMs: fence.settle ?? 5_000,
      isSettleConfigured: fence.settle !== undefined,
      settleAfter: fence.settleAfter ?? [],
      noSettleAfter: fence.noSettleAfter ?? [],
      bufferBytes: 0,
    },
    routes: routes.map((route) => ({ ...route, mode: 'enforce' })),
  }
}

/** The write was sent at the time 0. */
function waitMs(written: Written, facts: Partial<ExchangeFacts>, now: number): number {
  const settings = settingsOf(written)
  const rules = settings.routes.map((route) => settleRuleOf(settings, route))
  const all = { sent: 'all', lastSentAt: 0, endedBy: 'upstream', ...facts } as const
  return settleMsAfter(all, rules.reduce(combineSettleRules), now)
}

const DEFAULTS = { timeoutMs: 60_000, fence: {}, routes: [{}] }
const settling = (settle: number) => ({ ...DEFAULTS, fence: { settle } })

// prettier-ignore
for (const [name, written, status, endedAt, expected] of [
  ['without settle, a 202 waits until responseTimeout', DEFAULTS,         202,       1_000,  59_000],
  ['without settle, a late 202 waits 5 seconds',        DEFAULTS,         202,       59_000, 5_000],
  ['a 503 waits until responseTimeout',                 DEFAULTS,         503,       1_000,  59_000],
  ['a 408 waits until responseTimeout',                 DEFAULTS,         408,       5_000,  55_000],
  ['a 404 is final',                                    DEFAULTS,         404,       1_000,  0],
  ['with settle, a 202 waits that long',                settling(7_000),  202,       1_000,  7_000],
  ['with settle 0, a 202 is final',                     settling(0),      202,       1_000,  0],
  ['settle adds to responseTimeout after a 504',        settling(7_000),  504,       1_000,  66_000],
  ['settle adds to responseTimeout after a reset',      settling(200),    undefined, 1_000,  59_200],
  ['settle follows an exchange of any length',          settling(7_000),  504,       90_000, 7_000],
] as const) {
  test(name, () => assert.equal(waitMs(written, { status }, endedAt), expected))
}

const LISTED = { ...DEFAULTS, routes: [{}, { settleAfter: [500] }] }
const HASTY = { ...settling(0), timeoutMs: 2_000 }

// prettier-ignore
for (const [name, written, status, respondedAfterMs, expected] of [
  ['a quick 500 waits 5 seconds',                       DEFAULTS,         500,       1_000,  5_000],
  ['a quick 501 waits 5 seconds',                       DEFAULTS,         501,       0,      5_000],
  ['a 500 after a second waits until responseTimeout',  DEFAULTS,         500,       1_001,  58_999],
  ['a quick 520 waits until responseTimeout',           DEFAULTS,         520,       0,      60_000],
  ['a quick 408 waits until responseTimeout',           DEFAULTS,         408,       0,      60_000],
  ['settleAfter gives a quick 500 the whole wait',      LISTED,           500,       0,      60_000],
  ['a listed 500 leaves a quick 501 its short wait',    LISTED,           501,       0,      5_000],
  ['settle 0 does not make a quick 500 final',          settling(0),      500,       0,      5_000],
  ['settle does not add to the wait for a quick 500',   settling(7_000),  500,       0,      5_000],
  ['a quick 500 never waits longer than a crash',       HASTY,            500,       0,      2_000],
] as const) {
  test(name, () => assert.equal(waitMs(written, { status, respondedAfterMs }, respondedAfterMs), expected))
}

test('a 500 is not quick if it is early, or carries a gRPC timeout', () => {
  const quick = { status: 500, respondedAfterMs: 0 }
  for (const facts of [
    { ...quick, respondedAfterMs: undefined },
    { ...quick, sent: 'part' },
    { ...quick, grpcStatuses: [4] },
  ] as const)
    assert.equal(waitMs(DEFAULTS, facts, 0), 60_000)
})

test('the lists of fence and of a route add to the default statuses', () => {
  const written = { ...DEFAULTS, fence: { settleAfter: [201] }, routes: [{ settleAfter: [200] }] }
  const settles = (status: number) => waitMs(written, { status }, 0) > 0
  const statuses = [200, 201, 202, 204, 404, 408, 500, 504, 599]
  assert.deepEqual(statuses.filter(settles), [200, 201, 202, 408, 500, 504, 599])
})

const [SETTLES, FINAL] = [{ settleAfter: [503] }, { noSettleAfter: [503] }]
const REFUSED = { status: 503, respondedAfterMs: 2_000 }

// prettier-ignore
for (const [name, fence, routes, expected] of [
  ['noSettleAfter under fence makes a status final',    FINAL,                     [{}],                       0],
  ['noSettleAfter on a route makes a status final',     {},                        [FINAL],                    0],
  ['the noSettleAfter of a route adds to that of fence', FINAL,                    [{ noSettleAfter: [202] }], 0],
  ['noSettleAfter leaves other statuses alone',         { noSettleAfter: [202] },  [{}],                       60_000],
  ['the noSettleAfter of a route overrides fence',      SETTLES,                   [FINAL],                    0],
  ['the settleAfter of a route overrides fence',        FINAL,                     [SETTLES],                  60_000],
  ['settleAfter wins under fence',                      { ...SETTLES, ...FINAL },  [{}],                       60_000],
  ['settleAfter wins on a route',                       {},                        [{ ...SETTLES, ...FINAL }], 60_000],
  ['a status is final only if both routes say so',      {},                        [FINAL, {}],                60_000],
] as [string, Given, Given[], number][]) {
  test(name, () => assert.equal(waitMs({ ...DEFAULTS, fence, routes }, REFUSED, 0), expected))
}

test('noSettleAfter covers no early response, grpc-status, broken connection or crash', () => {
  const written = { ...DEFAULTS, fence: { noSettleAfter: [200, 500, 503, 504] } }
  for (const facts of [
    { status: 503, sent: 'part' },
    { status: 503, respondedAfterMs: undefined },
    { status: 503, grpcStatuses: [14] },
    { status: 503, grpcStatuses: [13], respondedAfterMs: 0 },
    { status: 200, grpcStatuses: [13] },
    { status: undefined },
  ] as const)
    assert.equal(waitMs(written, { ...REFUSED, ...facts }, 0), 60_000)
  assert.equal(crashSettleMs(settingsOf(written)), 60_000)
})

test('a crash waits responseTimeout, plus settle if that is set', () => {
  const waits = [DEFAULTS, settling(200)].map((written) => crashSettleMs(settingsOf(written)))
  assert.deepEqual(waits, [60_000, 60_200])
})

test('an overdue write that the proxy closes waits for the rest of its limit, and then for settle', () => {
  const facts = { endedBy: 'stopping', overdueUntil: 600_000 } as const
  assert.equal(waitMs(settling(7_000), facts, 100_000), 507_000)
})

/** The waits of 2.0.0, computed without the proxy's code. */
function releasedWaits(written: Written, facts: Partial<ExchangeFacts>, now: number) {
  const { timeoutMs, fence, routes } = written
  const settles = routes.map(({ settle }) => settle ?? fence.settle)
  const listed = [fence, ...routes].flatMap(({ settleAfter = [] }) => settleAfter)
  const afterEndMs = Math.max(...settles.map((ms) => ms ?? 5_000))
  const afterSendMs = timeoutMs + Math.max(...settles.map((ms) => ms ?? 0))
  const crashMs = Math.max(afterEndMs, afterSendMs)
  const { sent, status, hasChallenge, grpcStatuses } = facts
  const isAnswered = sent === 'all' || (status === 401 && hasChallenge === true)
  if (sent === 'nothing') return { crashMs, ms: 0 }
  if (isAnswered && status !== undefined && grpcStatuses?.includes(4) !== true) {
    if (![202, 502, 503, 504, ...listed].includes(status)) return { crashMs, ms: 0 }
    if (status < 400 && !settles.includes(undefined)) return { crashMs, ms: afterEndMs }
  }
  return { crashMs, ms: Math.max(afterEndMs, afterSendMs - now) }
}

test('no write waits less than on 2.0.0, or longer than after a crash', () => {
  const optional = <T>(value: fc.Arbitrary<T>) => fc.option(value, { nil: undefined, freq: 2 })
  const ms = fc.oneof(fc.nat(200_000), fc.constantFrom(0, 200, 5_000, 60_000))
  const status = fc.constantFrom(200, 201, 202, 401, 408, 500, 501, 502, 503, 504, 520)
  const given = fc.record({ settle: optional(ms), settleAfter: optional(fc.uniqueArray(status)) })
  const written = fc.record({
    timeoutMs: ms,
    fence: given,
    routes: fc.array(given, { minLength: 1, maxLength: 3 }),
  })
  const facts = fc.record({
    sent: fc.constantFrom('nothing', 'part', 'all', 'all', 'messages'),
    status: fc.option(status, { nil: undefined }),
    respondedAfterMs: optional(fc.nat(2_000)),
    hasChallenge: fc.boolean(),
    grpcStatuses: optional(fc.subarray([0, 4, 13])),
  })
  fc.assert(
    fc.property(written, facts, ms, (written, facts, now) => {
      const { ms, crashMs } = releasedWaits(written, facts, now)
      const wait = waitMs(written, facts, now)
      assert.ok(wait >= ms && wait <= crashMs)
      assert.equal(crashSettleMs(settingsOf(written)), crashMs)
    }),
    { numRuns: 10_000 },
  )
})
