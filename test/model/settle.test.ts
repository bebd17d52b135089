import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ExchangeFacts } from '../../src/model/outcome.ts'
import {
  announcesWork,
  combineSettleRules,
  longestSettleMs,
  settleMsAfter,
} from '../../src/model/settle.ts'

const RULE = {
  isConfigured: false,
  statuses: [400],
  finalStatuses: [] as number[],
  afterEndMs: 5,
  afterSendMs: 60,
}
const NOW = 1_000

/** By default, the last byte was sent 10 ms ago. */
function settleMs(facts: Omit<ExchangeFacts, 'endedBy'>, rule = RULE) {
  return settleMsAfter({ lastSentAt: NOW - 10, endedBy: 'upstream', ...facts }, rule, NOW)
}

const [ENDED, UNKNOWN] = [0, 50]

for (const [name, facts, expected] of [
  ['a write that was never sent has ended', { sent: 'nothing' }, ENDED],
  ['a response ends a complete request', { sent: 'all', status: 200 }, ENDED],
  ['a 202 settles', { sent: 'all', status: 202 }, UNKNOWN],
  ['a 504 is an unknown outcome', { sent: 'all', status: 504 }, UNKNOWN],
  ['a 408 is an unknown outcome', { sent: 'all', status: 408 }, UNKNOWN],
  ['a status above 599 counts as a 5xx', { sent: 'all', status: 600 }, UNKNOWN],
  ['a 499 ends a write', { sent: 'all', status: 499 }, ENDED],
  ['a listed 400 is an unknown outcome', { sent: 'all', status: 400 }, UNKNOWN],
  ['a request without a response settles', { sent: 'all' }, UNKNOWN],
  ['an early response does not end an upload', { sent: 'part', status: 200 }, UNKNOWN],
  ['a closed WebSocket with messages settles', { sent: 'messages', status: 101 }, UNKNOWN],
  ['a challenge ends an upload', { sent: 'part', status: 401, hasChallenge: true }, ENDED],
  ['a 401 without a challenge ends no upload', { sent: 'part', status: 401 }, UNKNOWN],
  ['only a 401 is a challenge', { sent: 'part', status: 403, hasChallenge: true }, UNKNOWN],
  ['DEADLINE_EXCEEDED counts as a 504', { sent: 'all', status: 200, grpcStatuses: [4] }, UNKNOWN],
  ['UNAVAILABLE counts beside OK', { sent: 'all', status: 200, grpcStatuses: [0, 14] }, UNKNOWN],
  ['INTERNAL counts as a 500', { sent: 'all', status: 200, grpcStatuses: [13] }, UNKNOWN],
  ['other gRPC errors end a write', { sent: 'all', status: 200, grpcStatuses: [5] }, ENDED],
  ['a write sent long ago still settles after its end', { sent: 'all', lastSentAt: 0 }, 5],
  ['an unknown time of sending counts as now', { sent: 'part', lastSentAt: undefined }, 60],
] as const) {
  test(name, () => assert.equal(settleMs(facts), expected))
}

test('a gRPC timeout settles like a failure, even if its status is listed', () => {
  const facts = { sent: 'all', status: 202, grpcStatuses: [4] } as const
  assert.equal(settleMs(facts, { ...RULE, isConfigured: true }), UNKNOWN)
})

test('a gRPC server error settles as long as a 500 or its listed status, whichever is longer', () => {
  const rule = { ...RULE, isConfigured: true, statuses: [200] }
  const facts = { sent: 'all', status: 200, grpcStatuses: [13] } as const
  assert.equal(settleMs(facts, rule), UNKNOWN)
  const quick = { ...facts, respondedAfterMs: 10 }
  assert.equal(settleMs(quick, { ...rule, afterEndMs: 9_000 }), 9_000)
})

test('the longest settle time is the greater of the two', () => {
  assert.equal(longestSettleMs(RULE), 60)
  assert.equal(longestSettleMs({ ...RULE, afterEndMs: 90 }), 90)
})

test('two rules together wait whenever one does, and as long', () => {
  const other = {
    isConfigured: true,
    statuses: [400, 500],
    finalStatuses: [503],
    afterEndMs: 30,
    afterSendMs: 0,
  }
  for (const both of [combineSettleRules(RULE, other), combineSettleRules(other, RULE)]) {
    assert.deepEqual(
      { ...both, statuses: both.statuses.toSorted() },
      {
        isConfigured: false,
        statuses: [400, 500],
        finalStatuses: [],
        afterEndMs: 30,
        afterSendMs: 60,
      },
    )
  }
  assert.equal(combineSettleRules(other, other).isConfigured, true)
})

test('only a status that settles and is below 400 announces later work', () => {
  const announcing = [200, 202, 400, 504].filter((status) => announcesWork(status, RULE))
  assert.deepEqual(announcing, [202])
})
