/** Tells what is wrong now from what has happened earlier, or has long been so. Pure. */
import type { Overview } from '../views.ts'
import { MINUTE } from '../words.ts'
import type { Finding } from './finding.ts'
import { isOngoing } from './streaks.ts'

/** When the event happened, if the finding is about one that may be over. */
export function eventTimeOf(finding: Finding): string | undefined {
  switch (finding.kind) {
    case 'response_timeout':
    case 'resource_incomplete':
    case 'writes_cut_off':
      return finding.at
    case 'stale_forwarded':
    case 'writes_overlapped':
      return finding.until
    default:
      return undefined
  }
}

/** Whether requests fail, wait or go wrong now. */
export function isPresent(finding: Finding, now: number): boolean {
  if (finding.severity === 'note') return false
  const at = eventTimeOf(finding)
  if (at !== undefined) return now - Date.parse(at) < MINUTE
  switch (finding.kind) {
    case 'condition':
      return finding.severity === 'action' || finding.event === 'routes_waiting'
    case 'below_floor':
      return isOngoing(Date.parse(finding.at), now)
    case 'reads_refused':
      return !finding.isObserved && isOngoing(Date.parse(finding.until), now)
    // These are about the settings, or about what enforcing would refuse.
    case 'not_enforcing':
    case 'nothing_fenced_yet':
    case 'no_route':
    case 'refusals':
    case 'names_conflict':
    case 'unlisted_proxy':
      return false
    default:
      return !('until' in finding) || isOngoing(Date.parse(finding.until), now)
  }
}

/** Whether a write has worked after this time, on `route` if that is given. */
export function hasWorkedSince({ routes }: Overview, at: string, route?: string): boolean {
  return routes.some((one) => (route ?? one.route) === one.route && (one.lastSuccessAt ?? '') > at)
}
