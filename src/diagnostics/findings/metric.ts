/** The values of `fencing_findings`. Each replica judges only what it has in memory. Pure. */
import { conclude } from './conclude.ts'
import type { Evidence } from './evidence.ts'
import type { Finding } from './finding.ts'

/** Who can judge each kind. `status` also asks the other replicas, and reads the history and the scopes. */
export const JUDGED_BY: Readonly<Record<Finding['kind'], 'replica' | 'status'>> = {
  store_failing: 'replica',
  marks_lost: 'replica',
  below_floor: 'replica',
  condition: 'replica',
  api_unreachable: 'replica',
  writes_failing: 'replica',
  writes_refused: 'replica',
  leases_refused: 'replica',
  response_timeout: 'replica',
  settle_too_short: 'replica',
  stale_forwarded: 'replica',
  writes_overlapped: 'replica',
  not_enforcing: 'replica',
  no_route: 'replica',
  refusals: 'replica',
  names_conflict: 'replica',
  settling_after_restart: 'replica',
  nothing_fenced_yet: 'replica',
  settle_not_configured: 'replica',
  unlisted_proxy: 'replica',
  invalid_requests: 'replica',
  scopes_stuck: 'status',
  scopes_waiting: 'status',
  mark_too_high: 'status',
  locked_out: 'status',
  no_response_yet: 'status',
  replica_unreadable: 'status',
  history_unreadable: 'status',
  modes_differ: 'status',
}

export const METRIC_KINDS = Object.entries(JUDGED_BY).flatMap(([kind, judge]) =>
  judge === 'replica' ? kind : [],
)

type OwnEvidence = Pick<Evidence, 'now' | 'config' | 'routes' | 'reports' | 'settlingMs'>

/** How many findings of each kind need action. */
export function countFindings(own: OwnEvidence): Record<string, number> {
  const { fence, upstream } = own.config
  const { settleMs, takeoverTimeoutMs } = fence
  const settings = { settleMs, takeoverTimeoutMs, responseTimeoutMs: upstream.responseTimeoutMs }
  const findings = conclude({ ...own, settings, replicas: [], busy: [] })
  const urgent = findings.filter(({ severity }) => severity === 'action')
  return Object.fromEntries(
    METRIC_KINDS.map((kind) => [kind, urgent.filter((finding) => finding.kind === kind).length]),
  )
}
