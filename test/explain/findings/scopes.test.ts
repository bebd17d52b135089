/** The findings about single scopes. test/explain/scope/ has the rules that judge each scope. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { conclude } from '../../../src/explain/findings/conclude.ts'
import { MOST_BUSY, type ScopeView } from '../../../src/explain/views.ts'
import { BLOCKED, entry, iso, LATE, NOW, QUIET, SETTINGS } from '../../support/explain/fixtures.ts'
import { after } from './story.ts'

const stale = (at: string, token: string, mark: string) =>
  entry(at, { event: 'stale_write', token, mark, remote: '10.0.0.1' })

const IDLE = { ...QUIET, raisedAt: iso('03:00'), history: [] }

const SCOPES: ScopeView[] = [
  { ...IDLE, scope: 'slow', mark: '42', inFlight: 1, writes: BLOCKED.writes },
  { ...BLOCKED, scope: 'waiting' },
  {
    ...IDLE,
    scope: 'locked out',
    mark: '50',
    raisedBy: { by: 'operator' },
    history: [stale('03:12:30', '7', '50')],
  },
  {
    ...IDLE,
    scope: 'high mark',
    mark: '999999',
    history: [stale('03:02', '8', '999999'), stale('03:01', '7', '999999')],
  },
  {
    ...BLOCKED,
    scope: 'stuck',
    writes: BLOCKED.writes.map((write) => ({ ...write, endsBy: iso('03:10') })),
  },
  LATE,
]

function judge(busy: readonly ScopeView[], file?: object) {
  return conclude({ ...after('200', file).evidence(), now: NOW, settings: SETTINGS, busy })
}

test('each state of a scope has its kind and its severity', () => {
  assert.deepEqual(judge(SCOPES), [
    { kind: 'scopes_stuck', severity: 'action', scopes: ['stuck'], isCut: false },
    { kind: 'mark_too_high', severity: 'action', scopes: ['high mark'], isCut: false },
    { kind: 'locked_out', severity: 'action', scopes: ['locked out'], isCut: false },
    { kind: 'scopes_waiting', severity: 'warning', scopes: ['waiting'], isCut: false },
    { kind: 'no_response_yet', severity: 'warning', scopes: ['slow'], isCut: false },
  ])
})

test('with leases, nobody is locked out', () => {
  assert.ok(judge(SCOPES, { leases: true }).every(({ kind }) => kind !== 'locked_out'))
})

test('a finding says if more scopes may be affected than were examined', () => {
  const [finding] = judge(Array.from({ length: MOST_BUSY }, () => BLOCKED))
  assert.equal(finding?.kind === 'scopes_waiting' && finding.isCut, true)
})
