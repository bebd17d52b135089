import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  nextRenewal,
  type RenewalEvent,
  type RenewalState,
} from '../../../../src/core/fence/replica/renewal.ts'

const UNSHARED = { sessionTtlMs: Infinity }

/** The time is 1,000. The session is renewed every 2,000 ms, and next at 2,500. */
function after(event: RenewalEvent, state: Partial<RenewalState> = {}) {
  const usual = { renewAt: 2_500, hasFailed: false, sessionTtlMs: 10_000 }
  return nextRenewal({ ...usual, ...state }, event, 1_000)
}

test('the interval counts from when the last commit was sent, and a bid does not wait for it', () => {
  const committed = { kind: 'committed', sentAt: 900, mustBid: false } as const
  assert.equal(after(committed), 2_900)
  assert.equal(after(committed, UNSHARED), Infinity)
  assert.equal(after({ ...committed, mustBid: true }), 'now')
})

test('a failed commit is retried at once if callers wait for it, and otherwise within a second', () => {
  assert.equal(after({ kind: 'failed', wasAwaited: true }), 'now')
  assert.equal(after({ kind: 'failed', wasAwaited: false }), 1_400)
  assert.equal(after({ kind: 'failed', wasAwaited: false }, UNSHARED), 2_000)
})

test('a new change hastens the retry only if the store is not shared', () => {
  assert.equal(after({ kind: 'queuedAfterFailure' }), 2_500)
  assert.equal(after({ kind: 'queuedAfterFailure' }, UNSHARED), 'now')
})

test('after a refusal a new session opens at once, unless the store is halted', () => {
  assert.equal(after({ kind: 'refused', why: 'evicted' }), 'now')
  assert.equal(after({ kind: 'refused', why: 'lost' }), 'now')
  assert.equal(after({ kind: 'refused', why: 'halted' }), 3_000)
})

test('a request for the leader hastens a renewal, but delays none and hastens no retry', () => {
  const needed = { kind: 'leaderNeeded' } as const
  assert.equal(after(needed), 1_050)
  assert.equal(after(needed, { renewAt: 1_020 }), 1_020)
  assert.equal(after(needed, { renewAt: 'now' }), 'now')
  assert.equal(after(needed, { hasFailed: true }), 2_500)
})
