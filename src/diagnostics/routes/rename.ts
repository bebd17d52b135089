/** Finds out whether the current routes give an earlier write another scope. Pure. */
import { declaredScope } from '../../core/routing/declared.ts'
import { resolveExample } from './example.ts'
import type { LeasableScopes } from '../../core/routing/leasable.ts'
import type { Routes } from '../../core/routing/route.ts'

export interface Rename {
  /** The label of the route that the write has now. */
  readonly route: string
  /** The new scope. Undefined if it depends on a header or the query, which the history lacks. */
  readonly to: string | undefined
}

/** These methods may have a second scope, which comes from a header. */
const TWO_SCOPES = ['MOVE', 'COPY']

/** Undefined if the scope is the same, or if the write is now refused, or not fenced. */
export function findRename(
  routes: Routes,
  scopes: LeasableScopes,
  { method, path, scope }: { method: string; path: string; scope: string },
): Rename | undefined {
  if (TWO_SCOPES.includes(method)) return undefined
  const plain = resolveExample(routes, { method, path, isUpgrade: false })
  const resolution =
    plain.kind === 'read' ? resolveExample(routes, { method, path, isUpgrade: true }) : plain
  if (resolution.kind !== 'write' && resolution.kind !== 'refused') return undefined
  const { route } = resolution
  if (route?.config.mode !== 'enforce') return undefined
  const made = resolution.kind === 'write' ? resolution.scope : undefined
  if (made === scope) return undefined
  const to = declaredScope(route.declared, scope) ?? made
  if (to !== undefined) return to === scope ? undefined : { route: route.label, to }
  const needsMore = route.scope.some(({ kind }) => kind !== 'text' && kind !== 'name')
  const isKept = !needsMore || scopes.someRouteOf(scope, (label) => label === route.label)
  return isKept ? undefined : { route: route.label, to: undefined }
}
