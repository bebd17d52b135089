/** The findings that concern one scope, for `show` and the page. */
import { NIGHTLY_MS } from '../../base/duration.ts'
import type { HistoryEntry } from '../../evidence/history/history.ts'
import type { Finding } from '../findings/finding.ts'
import { kindOf } from '../findings/kinds.ts'
import type { Advice } from '../remedies/advice.ts'
import { causeOf, isMistake, isOverlapped, isRead, wasLetThrough } from '../scope/entries.ts'
import type { Overview, ScopeView } from '../views.ts'
import { adviceOn, describeAll, withoutRepetitions, type Statement } from './status.ts'

export interface ScopeStatus {
  readonly statements: readonly Statement[]
  /** The scope's own advice, and that of the findings. */
  readonly advice: readonly Advice[]
}

/** `history` is empty for a scope without a mark. */
export function describeScopeStatus(
  { scope: shown, history }: Pick<ScopeView, 'history'> & { readonly scope?: string },
  own: readonly Advice[],
  overview: Overview,
): ScopeStatus {
  const routes = new Set(history.map(({ route }) => route))
  const isObserved = overview.routes.some(
    ({ route, mode }) => mode === 'observe' && routes.has(route),
  )
  const now = Date.parse(overview.now)
  const recent = history.filter(({ until }) => now - Date.parse(until) < NIGHTLY_MS)
  const isHere = (finding: Finding) => recent.some((entry) => reports(finding, entry))
  const findings = withoutRepetitions(overview).filter((finding) => {
    const { inShow } = kindOf(finding)
    if (inShow === 'nothing') return false
    if (finding.kind === 'not_enforcing') return isObserved
    if (finding.kind === 'resource_incomplete') return finding.scopes.some((one) => one === shown)
    if (finding.kind === 'names_conflict') {
      const names = [...finding.earlier.names, ...finding.later.names]
      return history.some(({ scope = '' }) => names.includes(scope))
    }
    if ('name' in finding && finding.name !== undefined)
      return history.some(({ scope }) => scope === finding.name)
    if (finding.severity === 'note' && inShow === 'statement') return isHere(finding)
    if ('route' in finding) return routes.has(finding.route)
    return finding.severity !== 'note'
  })
  const hasOwnSteps = own.some(({ isNothing }) => !isNothing)
  const others = findings.filter(
    (finding) => kindOf(finding).inShow === 'all' || isHere(finding) || !hasOwnSteps,
  )
  // The statements name their scopes, so a step that only leads to one adds nothing here.
  const advice = adviceOn(others, overview).filter(
    ({ scope, text }) => scope === undefined && own.every((step) => step.text !== text),
  )
  return {
    statements: describeAll(findings, overview),
    advice: [...own.filter(({ isNothing }) => !isNothing || advice.length === 0), ...advice],
  }
}

/** Whether the finding is about refusals or late writes like these. */
function reports(finding: Finding, entry: HistoryEntry): boolean {
  if (!('reason' in finding) || !('route' in finding) || finding.route !== entry.route) return false
  if (finding.kind === 'writes_overlapped') return isOverlapped(entry)
  const hold = 'hold' in finding ? finding.hold : undefined
  if ((hold ?? finding.reason) !== causeOf(entry)) return false
  if (finding.kind === 'stale_forwarded') return wasLetThrough(entry) && !isRead(entry)
  // Such a note would only distract from the state of the scope.
  return finding.severity !== 'note' || isMistake(entry)
}
