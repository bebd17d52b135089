/** Under which result and disposition each kind of write is counted. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Outcome } from '../../../src/model/outcome.ts'
import { dispositionOf, isRefusal, resultOf } from '../../../src/evidence/records/result.ts'
import { CHECK_FAILED } from '../../../src/evidence/records/types.ts'
import {
  forwarded,
  disconnected,
  refused,
  type ForwardedWrite,
} from '../../../src/core/proxy/write-event.ts'
import { JOBS, OK } from './recorded.ts'

const WRITE = { route: JOBS }
const RESET: Outcome = { kind: 'unknown', why: 'reset' }
const UNSENT: Outcome = { kind: 'unsent', why: 'unreachable' }

const sent = (
  kind: ForwardedWrite['kind'],
  decision: ForwardedWrite['decision'],
  outcome: Outcome,
) => forwarded(kind, JOBS, WRITE, decision, outcome, undefined)

test('a write counts under the decision of the fence, or else under the failure of the upstream', () => {
  for (const [event, expected] of [
    [refused(JOBS, WRITE, 'stale'), 'refused stale'],
    [refused(JOBS, WRITE, 'busy', undefined, 'barrier_timeout'), 'refused busy'],
    [refused(JOBS, WRITE, 'unavailable', undefined, CHECK_FAILED), `refused ${CHECK_FAILED}`],
    [disconnected(JOBS, WRITE, 'barrier'), 'refused left'],
    [sent('fenced', 'accepted', OK), 'fenced accepted'],
    [sent('fenced', 'accepted', RESET), 'fenced unknown'],
    [sent('fenced', 'accepted', UNSENT), 'refused unreachable'],
    [sent('observed', 'accepted', UNSENT), 'refused unreachable'],
    [sent('observed', 'skipped', OK), 'observed skipped'],
    [sent('observed', 'stale', RESET), 'observed stale'],
    [sent('observed', 'missing', UNSENT), 'observed missing'],
    [sent('passed', 'read', OK), 'passed passed'],
    [sent('passed', 'read', UNSENT), 'refused passed'],
    [{ kind: 'observed', route: JOBS, write: WRITE, decision: 'stale' }, 'observed stale'],
  ] as const)
    assert.equal(`${dispositionOf(event)} ${resultOf(event)}`, expected)
})

test('a failure of the upstream is no refusal', () => {
  const refusals = ['stale', 'superseded', 'missing', 'busy', 'unavailable', CHECK_FAILED]
  const others = ['accepted', 'passed', 'skipped', 'left', 'unreachable', 'unknown']
  assert.deepEqual([...refusals, ...others].filter(isRefusal), refusals)
})
