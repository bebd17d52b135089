/** The findings that concern one scope, for `show` and the page. */
import { kindOf } from '../findings/kinds.ts'
import { reportsLostMarks } from '../findings/topics/marks.ts'
import type { Advice } from '../remedies/advice.ts'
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
    if (finding.severity === 'note' && inShow === 'statement') return false
    if ('route' in finding) return routes.has(finding.route)
    return finding.severity !== 'note'
  })
  const hasOwnSteps = own.some(({ isNothing }) => !isNothing)
  const others = findings.filter((finding) => kindOf(finding).inShow === 'all' || !hasOwnSteps)
  const advice = adviceOn(others, overview)
  return {
    statements: describeAll(findings, overview),
    advice: [...own.filter(({ isNothing }) => !isNothing || advice.length === 0), ...advice],
  }
}

/** The usual causes, in the proxy's response for a scope without a mark. */
export const NO_OWNER_OR_PRUNED = 'It has had no owner, or was pruned'

/** Corrects the `detail` of that response while the store may have lost the scope's mark. */
export function explainNoMark(detail: string, { findings }: Overview): string {
  if (!findings.some(reportsLostMarks)) return detail
  return detail.replace(NO_OWNER_OR_PRUNED, 'The store may have lost it')
}
