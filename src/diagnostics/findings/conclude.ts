/**
 * Draws every conclusion about the deployment. Pure. The page, `status` and `show` only put the result into words.
 *
 * Each rule looks at the evidence on its own, so no finding can hide another. The proxy is healthy only if all
 * findings are notes. That takes evidence too: without a fenced write that has succeeded, there is a warning.
 */
import { judgeBelowFloor } from './below-floor.ts'
import { judgeConditions } from './conditions.ts'
import { judgeEnforcement } from './deployment.ts'
import type { Evidence } from './evidence.ts'
import type { Finding, Severity } from './finding.ts'
import { judgeInvalid } from './invalid.ts'
import { judgeLostMarks } from './lost-marks.ts'
import { judgeNames } from './names.ts'
import { judgeProxies } from './proxies.ts'
import { judgeRecentWrites } from './recent-writes.ts'
import { judgeRefusals } from './refusals.ts'
import { judgeReplicaSettings } from './replica-settings.ts'
import { judgeScopes } from './scopes.ts'
import { judgeSources } from './sources.ts'
import { judgeStreaks } from './streaks.ts'
import { judgeTimes } from './times.ts'

/** All findings, the most urgent first. */
export function conclude(evidence: Evidence): Finding[] {
  const findings = [
    ...judgeSources(evidence),
    ...judgeReplicaSettings(evidence),
    ...judgeLostMarks(evidence),
    ...judgeBelowFloor(evidence),
    ...judgeConditions(evidence),
    ...judgeStreaks(evidence),
    ...judgeRecentWrites(evidence),
    ...judgeTimes(evidence),
    ...judgeScopes(evidence),
    ...judgeRefusals(evidence),
    ...judgeInvalid(evidence),
    ...judgeNames(evidence),
    ...judgeProxies(evidence),
    ...judgeEnforcement(evidence),
  ]
  return findings.toSorted((a, b) => rank(a) - rank(b))
}

/** Within a severity, a cause comes before its effects. */
const URGENCY: readonly Finding['kind'][] = [
  'settling_after_restart',
  'scopes_waiting',
  'store_failing',
  'marks_lost',
  'condition',
  'api_unreachable',
  'writes_failing',
  'below_floor',
  'writes_refused',
  'leases_refused',
  'response_timeout',
  'settle_too_short',
  'scopes_stuck',
  'mark_too_high',
  'locked_out',
  'replica_unreadable',
  'history_unreadable',
  'modes_differ',
  'stale_forwarded',
  'writes_overlapped',
  'invalid_requests',
  'not_enforcing',
  'no_route',
  'refusals',
  'names_conflict',
  'no_response_yet',
  'nothing_fenced_yet',
  'settle_not_configured',
  'unlisted_proxy',
]

const SEVERITIES: readonly Severity[] = ['action', 'warning', 'note']

/** `not_enforcing` is a warning, but it introduces the findings about what enforcing would refuse. */
function rank({ kind, severity }: Finding): number {
  const place = kind === 'not_enforcing' ? 0 : SEVERITIES.indexOf(severity)
  return place * URGENCY.length + URGENCY.indexOf(kind)
}
