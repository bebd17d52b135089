/** The findings that concern one scope, for `show` and the page. */
import type { Advice } from '../diagnosis/advice.ts'
import type { Finding } from '../findings/finding.ts'
import type { Overview, ScopeView } from '../views.ts'
import { adviceOn, describeAll, type Statement } from './status.ts'

export interface ScopeStatus {
  readonly statements: readonly Statement[]
  /** The scope's own advice, and that of the findings. */
  readonly advice: readonly Advice[]
}

/** These do not concern a scope's writes. Any other problem without a route may, even one of an unknown kind. */
const OF_NO_SCOPE: ReadonlySet<Finding['kind']> = new Set([
  'no_route',
  'nothing_fenced_yet',
  'settling_after_restart',
  // `show` and the page mention these as gaps in the view.
  'replica_unreadable',
  'history_unreadable',
])

/** The scope's own advice covers these for its clients. */
const OF_CLIENTS: ReadonlySet<Finding['kind']> = new Set([
  'writes_refused',
  'refusals',
  'stale_forwarded',
  'writes_overlapped',
])

const SEE_STATUS: Advice = {
  what: 'See which writes of this route need attention.',
  why: 'They may be in other scopes, too.',
  command: 'fencing-proxy status',
}

/** `history` is empty for a scope without a mark. */
export function describeScopeStatus(
  { history }: Pick<ScopeView, 'history'>,
  own: readonly Advice[],
  overview: Overview,
): ScopeStatus {
  // An older release has no findings.
  if (!Object.hasOwn(overview, 'findings')) return { statements: [], advice: own }
  const routes = new Set(history.map(({ route }) => route))
  const isObserved = overview.routes.some(
    ({ route, mode }) => mode === 'observe' && routes.has(route),
  )
  const findings = overview.findings.filter((finding) => {
    if (finding.kind === 'not_enforcing') return isObserved
    if (finding.kind === 'names_conflict') {
      const names = [...finding.earlier.names, ...finding.later.names]
      return history.some(({ scope = '' }) => names.includes(scope))
    }
    if (finding.severity === 'note' && OF_CLIENTS.has(finding.kind)) return false
    if ('route' in finding) return routes.has(finding.route)
    return finding.severity !== 'note' && !OF_NO_SCOPE.has(finding.kind) && !('scopes' in finding)
  })
  const others = findings.filter(({ kind }) => !OF_CLIENTS.has(kind))
  const advice = [
    ...(others.length < findings.length ? [SEE_STATUS] : []),
    ...adviceOn(others, overview),
  ]
  return {
    statements: describeAll(findings, overview),
    advice: [...own.filter(({ isNothing }) => !isNothing || advice.length === 0), ...advice],
  }
}
