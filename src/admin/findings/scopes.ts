/** Findings about single scopes. Pure. */
import { situationOf, urgencyOf, type Urgency } from '../diagnosis/situation.ts'
import { MOST_BUSY } from '../views.ts'
import type { Evidence } from './evidence.ts'
import type { Finding, ScopesAffected, Severity } from './finding.ts'

const KINDS: readonly (readonly [Urgency, ScopesAffected['kind'], Severity])[] = [
  ['stuck', 'scopes_stuck', 'action'],
  ['high mark', 'mark_too_high', 'action'],
  ['locked out', 'locked_out', 'action'],
  ['slow', 'no_response_yet', 'warning'],
]

export function* judgeScopes({ busy, settings, now }: Evidence): Iterable<Finding> {
  const urgencies = busy.map((view) => urgencyOf(situationOf(view, settings, now)))
  for (const [urgency, kind, severity] of KINDS) {
    const scopes = busy.filter((_, i) => urgencies[i] === urgency).map(({ scope }) => scope)
    if (scopes.length > 0) yield { kind, severity, scopes, isCut: busy.length >= MOST_BUSY }
  }
}
