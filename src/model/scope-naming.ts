/**
 * Compares how two configurations name their scopes, and which writes they fence. Reloads, replicas
 * and leases all decide with these rules. docs/contributing/replica-protocol.md has the safety
 * argument. Pure.
 */

/** The label of a write that has no route. */
export const NO_ROUTE = 'none'

/** A digest of how each route names its scopes, by route label. */
export type Digests = Readonly<Record<string, string>>

/** How a configuration names its scopes. Sessions store this, so other versions read it too. */
export interface Naming {
  /**
   * Other sessions treat a changed digest as proof that the route's earlier writes have ended. So a
   * session keeps its old digest when a reload only appends patterns.
   */
  readonly names: Digests
  /** The routes whose digests depend on a `declare`, by label. */
  readonly declared?: Readonly<Record<string, Declared>> | undefined
  /**
   * The labels under which writes may be forwarded without fencing, including `NO_ROUTE`. Undefined
   * if nothing is observed. Routes with different methods can share a label, so each entry lists the
   * positions of those that do not observe. A session removes an entry only after its observed writes
   * have ended and settled.
   */
  readonly unfenced?: Readonly<Record<string, readonly number[]>> | undefined
}

export interface Declared {
  /** The digest of the configuration in use, even if `names` keeps an older one. */
  readonly digest: string
  /** The digest that the route would have if every `declare` were empty. */
  readonly base: string
  /**
   * The `declare` list of each route with this label. Routes with different methods can share a
   * label.
   */
  readonly lists: readonly PatternList[]
}

export interface PatternList {
  readonly patterns: readonly string[]
  /**
   * The patterns from this index on can be appended safely: none changes the spelling of a scope
   * that the routes accept without that pattern.
   */
  readonly safeFrom: number
}

/** The route's digest in the configuration in use. Undefined if there is no such route. */
export function routeDigest({ names, declared }: Naming, route: string): string | undefined {
  return declared?.[route]?.digest ?? names[route]
}

/** Whether the route is the same in both namings, except for patterns appended in `longer`. */
export function extendsRoute(longer: Naming, shorter: Naming, route: string): boolean {
  const [long, short] = [longer.declared?.[route], shorter.declared?.[route]]
  if (short === undefined) return longer.names[route] === shorter.names[route]
  if (long?.base !== short.base) return false
  return short.lists.every(({ patterns }, list) =>
    patterns.every((pattern, i) => long.lists[list]?.patterns[i] === pattern),
  )
}

/** Whether `now` only adds routes and patterns to `before`, and renames no scope. */
export function onlyAdds(now: Naming, before: Naming): boolean {
  return Object.keys(before.names).every((route) => {
    if (routeDigest(now, route) === routeDigest(before, route)) return true
    const isSafe = ({ patterns }: PatternList, list: number) =>
      patterns.length >= (now.declared?.[route]?.lists[list]?.safeFrom ?? 0)
    return extendsRoute(now, before, route) && (before.declared?.[route]?.lists ?? []).every(isSafe)
  })
}

/** Whether `other` may forward a write without fencing, although `own` fences it on this route. */
export function mayBypass(other: Naming, own: Naming, route: string): boolean {
  if (other.unfenced === undefined || !enforces(own, route)) return false
  // Without the route, `other` may give the write any label that covers other requests there.
  if (!(route in other.names))
    return Object.keys(other.unfenced).some(
      (label) => label === NO_ROUTE || !isSameRoute(own, other, label),
    )
  const enforcingThere = other.unfenced[route]
  if (enforcingThere === undefined) return false
  if (!isSameRoute(own, other, route)) return true
  return own.unfenced?.[route]?.some((position) => !enforcingThere.includes(position)) ?? true
}

/** Whether the route covers the same requests in both namings. */
function isSameRoute(one: Naming, other: Naming, route: string): boolean {
  return extendsRoute(one, other, route) || extendsRoute(other, one, route)
}

/** Returns `own.unfenced`, extended so that it also covers the unfenced writes of `other`. */
export function mergeUnfenced(own: Naming, other: Naming): Naming['unfenced'] {
  if (other.unfenced === undefined) return own.unfenced
  const merged = { ...other.unfenced, ...own.unfenced }
  for (const route of Object.keys(own.names)) {
    if (!mayBypass(other, own, route)) continue
    const enforcing = isSameRoute(own, other, route) ? (other.unfenced[route] ?? []) : []
    merged[route] = enforcing.filter((at) => own.unfenced?.[route]?.includes(at) ?? true)
  }
  return merged
}

export function enforces({ unfenced }: Naming, route: string): boolean {
  return unfenced?.[route]?.length !== 0
}

/** False for the session of a command, which has no routes. */
export function enforcesNothing(naming: Naming): boolean {
  const routes = Object.keys(naming.names)
  return naming.unfenced !== undefined && !routes.some((route) => enforces(naming, route))
}

/** A text that changes whenever the route's requests or modes change. */
export function versionOf(naming: Naming, route: string): string {
  return JSON.stringify([routeDigest(naming, route), naming.unfenced?.[route]])
}

/**
 * The routes of `before` whose writes may safely run concurrently with writes under `now`. An
 * appended pattern counts as a rename if another route is changed or removed at the same time,
 * because the pattern may replace that route. A route that begins to enforce is not kept either.
 */
export function keptRoutes(now: Naming, before: Naming): ReadonlySet<string> {
  const routes = Object.keys(before.names).filter((route) => !mayBypass(before, now, route))
  if (onlyAdds(now, before)) return new Set(routes)
  return new Set(routes.filter((route) => routeDigest(now, route) === routeDigest(before, route)))
}

/**
 * Whether a session that announces `now` after `before` has ended its earlier writes on the route.
 */
export function hasDrained(now: Naming, before: Naming, route: string): boolean {
  const isRenamed = now.names[route] !== before.names[route] || !extendsRoute(now, before, route)
  return isRenamed || (route in now.names && mayBypass(before, now, route))
}
