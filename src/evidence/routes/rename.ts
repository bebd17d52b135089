/** Finds out whether the current routes give an earlier write another scope. Pure. */
import type { Token } from '../../model/token.ts'
import { declaredScope } from '../../core/routing/declared.ts'
import { resolveExample } from './example.ts'
import type { LeasableScopes } from '../../core/routing/leasable.ts'
import type { Routes } from '../../core/routing/route.ts'
import type { CompiledRoute } from '../../core/routing/scope.ts'

export interface Rename {
  /** The route that the write has now. */
  readonly route: CompiledRoute
  /** The scope that has protected the write's resource until now. */
  readonly from: string
  /** The new scope. Undefined if it depends on a header or the query, which the history lacks. */
  readonly to: string | undefined
}

export interface MarkedRename extends Rename {
  /** The stored mark of `from`. */
  readonly token: Token
}

export interface RouteChange {
  /** Undefined if the earlier routes are unknown. */
  readonly before: Routes | undefined
  /** The scopes of `before`. */
  readonly scopesBefore: LeasableScopes | undefined
  /** The versions before that, newest first. */
  readonly earlier: readonly Routes[]
  readonly routes: Routes
  /** The scopes of `routes`. */
  readonly scopes: LeasableScopes
}

/** A request in the history. It may be older than the earlier routes. */
export interface RecordedWrite {
  /** The label that its route had. */
  readonly label: string
  readonly method: string
  readonly path: string
  readonly scope: string
  readonly wasObserved: boolean
  /** Whether it may have passed unfenced, and only named its scope, as a read does. */
  readonly mayBeRead: boolean
}

interface Match {
  readonly route: CompiledRoute
  /** Undefined unless the path alone determines a scope. */
  readonly scope: string | undefined
}

/** These methods may have a second scope, which comes from a header. */
const TWO_SCOPES = ['MOVE', 'COPY']

/**
 * Returns nothing if the write keeps its scopes, or if it is now refused, or not fenced.
 *
 * The old scope comes from the earlier routes where possible, and not from the history. The
 * recorded scope may have been renamed before, and its mark must not be used a second time.
 */
export function findRenames(change: RouteChange, write: RecordedWrite): Rename[] {
  const now = match(change.routes, write)
  if (now === undefined) return []
  const { route } = now
  const was = lastMatch(change, write)
  const renames = findRenamedDestination(change, write, was, route)
  if (!wasProtected(change, write, was)) return renames
  const from = was?.scope ?? write.scope
  const name = (was && declaredScope(was.route.declared, write.scope)) ?? from
  const respelled = declaredScope(route.declared, name) ?? name
  if (respelled !== name) renames.push({ route, from: name, to: respelled })
  if (hasNewScope(change, from, was, now)) renames.push({ route, from, to: now.scope })
  return renames
}

/** The write's match in the last routes that gave it a scope. */
function lastMatch({ before, earlier }: RouteChange, write: RecordedWrite): Match | undefined {
  let was = before && match(before, write)
  if (!write.mayBeRead) for (const routes of earlier) was ??= match(routes, write)
  return was
}

/** Finds a recorded scope that the Destination of a MOVE or COPY had, and that no longer exists. */
function findRenamedDestination(
  { routes, scopes, scopesBefore }: RouteChange,
  { label, method, scope, wasObserved }: RecordedWrite,
  was: Match | undefined,
  ofSource: CompiledRoute,
): Rename[] {
  if (!TWO_SCOPES.includes(method) || wasObserved || scope === was?.scope) return []
  const didExist = scopesBefore === undefined || scopesBefore.named(scope) !== undefined
  if (!didExist || scopes.named(scope) !== undefined) return []
  const route = routes.all.find((one) => one.label === label) ?? ofSource
  return [{ route, from: scope, to: undefined }]
}

function match(routes: Routes, { method, path }: RecordedWrite): Match | undefined {
  const plain = resolveExample(routes, { method, path, isUpgrade: false })
  const resolution =
    plain.kind === 'read' ? resolveExample(routes, { method, path, isUpgrade: true }) : plain
  if (resolution.kind === 'write') return resolution
  if (resolution.kind !== 'refused') return undefined
  const { route } = resolution
  return route === undefined || route.config.mode === 'pass'
    ? undefined
    : { route, scope: undefined }
}

/** Whether the old scope is known to have fenced the write's path. */
function wasProtected(
  { before }: RouteChange,
  { method, wasObserved, mayBeRead }: RecordedWrite,
  was: Match | undefined,
): boolean {
  if (was?.scope !== undefined) return !wasObserved || was.route.config.mode === 'enforce'
  if (wasObserved || TWO_SCOPES.includes(method)) return false
  return !mayBeRead || before === undefined || was !== undefined
}

/** Whether the write's route derives a scope other than `from`. */
function hasNewScope(
  { scopes }: RouteChange,
  from: string,
  was: Match | undefined,
  { route, scope }: Match,
): boolean {
  // With `declare`, `from` may be a further scope that the client has listed beside the route's own.
  const mayBeListed = was === undefined && route.config.declare !== undefined
  if (mayBeListed && scopes.named(from) !== undefined) return false
  if (scope !== undefined) return scope !== from
  const needsMore = route.scope.some(({ kind }) => kind !== 'text' && kind !== 'name')
  if (!needsMore || was?.route.config.scope === route.config.scope) return false
  return !scopes.someRouteOf(from, (label) => label === route.label)
}
