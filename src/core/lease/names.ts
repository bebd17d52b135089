/**
 * Decides whether a grant must wait because its scope may have another name. The settings before a
 * reload, or the settings of another replica, may map the same resources to a different scope, or
 * may not fence them.
 */
import { keptRoutes, type Naming } from '../../model/scope-naming.ts'
import type { Replica } from '../fence/replica/replica.ts'
import type { ScopeRenames } from '../fence/scope-renames.ts'
import type { LeasableScopes } from '../routing/leasable.ts'

interface NameSources {
  readonly scopes: LeasableScopes
  readonly renames: ScopeRenames
  readonly replica: Replica
  readonly currentNames: () => Naming
}

/**
 * Returns true if no write to the scope's resources can be in flight under another scope name. A
 * lease may begin only then.
 */
export function isNamed(sources: NameSources, scope: string): boolean {
  const { replica } = sources
  if (isBeingRenamed(sources, scope)) return false
  return !mayDiffer(sources, scope, (route) => replica.disputes(route), replica.disputedNames)
}

/**
 * If a reload of this replica may have renamed the scope, waits until the earlier writes have ended
 * or the wait times out. Resolves to the result of `isNamed`.
 */
export async function whenNamed(sources: NameSources, scope: string): Promise<boolean> {
  while (isBeingRenamed(sources, scope)) {
    if (!(await sources.renames.released())) break
  }
  return isNamed(sources, scope)
}

function isBeingRenamed(sources: NameSources, scope: string): boolean {
  const { renames } = sources
  return mayDiffer(sources, scope, (route) => renames.holdsAny([route]), renames.formerNames)
}

/**
 * Whether any of the `other` settings may use a different name for `scope`. That is possible only
 * if a changed route produces the scope. Such a route may have taken over the requests of any route
 * of `other` that no longer exists. If the current settings keep all routes of `other`, then one
 * unchanged route that produces the scope proves that all settings use this name.
 */
function mayDiffer(
  { scopes, currentNames }: NameSources,
  scope: string,
  isChanged: (route: string) => boolean,
  other: readonly Naming[],
): boolean {
  if (other.length === 0 || !scopes.someRouteOf(scope, isChanged)) return false
  const isKept = (naming: Naming) =>
    keptRoutes(currentNames(), naming).size === Object.keys(naming.names).length
  return !other.every(isKept) || !scopes.someRouteOf(scope, (route) => !isChanged(route))
}
