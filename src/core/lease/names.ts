/** Decides whether a lease has to wait, because a reload or another replica may name its resources differently. */
import type { Replica } from '../fence/replica/replica.ts'
import type { Digests, ScopeRenames } from '../fence/scope-renames.ts'
import type { LeasableScopes } from '../routing/leasable.ts'

interface Naming {
  readonly scopes: LeasableScopes
  readonly renames: ScopeRenames
  readonly replica: Replica
  /** Whether the current routes give every write of a route with this digest the same scopes. */
  readonly keepsNames: (route: string, digest: string) => boolean
}

/** Whether no write to the scope's resources can be in flight under another name. No lease begins otherwise. */
export function isNamed(naming: Naming, scope: string): boolean {
  const { replica } = naming
  if (isBeingRenamed(naming, scope)) return false
  return !mayDiffer(naming, scope, (route) => replica.disputes(route), replica.disputedNames)
}

/** Resolves to `isNamed`, after the writes from before a reload of this replica have had their time to end. */
export async function whenNamed(naming: Naming, scope: string): Promise<boolean> {
  while (isBeingRenamed(naming, scope)) {
    if (!(await naming.renames.released())) break
  }
  return isNamed(naming, scope)
}

function isBeingRenamed(naming: Naming, scope: string): boolean {
  const { renames } = naming
  return mayDiffer(naming, scope, (route) => renames.holdsAny([route]), renames.formerNames)
}

/**
 * A changed route may have taken its requests from any route of the `other` settings that is gone. If none is gone,
 * routes were only added, and one unchanged route proves that everybody has the name.
 */
function mayDiffer(
  { scopes, keepsNames }: Naming,
  scope: string,
  isChanged: (route: string) => boolean,
  other: readonly Digests[],
): boolean {
  if (other.length === 0 || !scopes.someRouteOf(scope, isChanged)) return false
  const isKept = (names: Digests) =>
    Object.entries(names).every(([route, digest]) => keepsNames(route, digest))
  return !other.every(isKept) || !scopes.someRouteOf(scope, (route) => !isChanged(route))
}
