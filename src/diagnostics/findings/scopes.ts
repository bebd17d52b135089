/** Findings about single scopes. Pure. */
import { situationOf } from '../diagnosis/situation.ts'
import { urgencyOf, type Urgency } from '../diagnosis/urgency.ts'
import { MOST_BUSY } from '../views.ts'
import type { Evidence } from './evidence.ts'
import type { Finding, ScopesAffected, Severity } from './finding.ts'

const KINDS: readonly (readonly [Urgency, ScopesAffected['kind'], Severity])[] = [
  ['stuck', 'scopes_stuck', 'action'],
  ['high mark', 'mark_too_high', 'action'],
  ['locked out', 'locked_out', 'action'],
  ['waiting', 'scopes_waiting', 'warning'],
  ['slow', 'no_response_yet', 'warning'],
]

export function* judgeScopes(evidence: Evidence): Iterable<Finding> {
  const { busy, config, now } = evidence
  const settings = { ...evidence.settings, leases: config.leases !== undefined }
  const urgencies = busy.map((view) => urgencyOf(situationOf(view, settings, now)))
  for (const [urgency, kind, severity] of KINDS) {
    const scopes = busy.filter((_, i) => urgencies[i] === urgency).map(({ scope }) => scope)
    if (scopes.length > 0) yield { kind, severity, scopes, isCut: busy.length >= MOST_BUSY }
  }
}
