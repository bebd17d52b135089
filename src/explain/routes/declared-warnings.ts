/** Warns where declared scopes protect less than the configuration suggests. Pure. */
import type { Config } from '../../config/config.ts'
import { allowedNames, segmentsOf } from '../../core/routing/declared.ts'
import type { Routes } from '../../core/routing/route.ts'
import type { CompiledRoute } from '../../core/routing/scope.ts'
import { sampleOf, spanIn } from '../../core/routing/shape.ts'

type Clients = NonNullable<Config['clients']>

export function declaredWarnings({ clients = [] }: Config, { all }: Routes): string[] {
  return [...fallingThrough(all), ...unlimitedPaths(clients, all), ...unusedPrefixes(clients, all)]
}

/** Whether the route has only declared scopes, so that the path does not affect a write's scope. */
function onlyDeclares({ config, scope }: CompiledRoute): boolean {
  return config.declare !== undefined && scope.length === 0
}

function fallingThrough(all: readonly CompiledRoute[]): string[] {
  return all.flatMap((route, i) => {
    const { shape, label } = route
    if (!onlyDeclares(route) || (!shape.rest && shape.long === -1)) return []
    const earlier = all
      .slice(0, i)
      .find((one) => one.scope.length > 0 && spanIn(shape, sampleOf(one.shape)) !== 0)
    if (earlier === undefined) return []
    return `routes[${i}] ${label} declares its scopes, and gets the writes that routes[${all.indexOf(earlier)}] ${earlier.label} misses. If the API accepts another spelling of such a path, as in capital letters, that write passes under any allowed name. Use either names or paths, or declare only on the paths that need it.`
  })
}

/**
 * Warns of routes that let a client write to any of their paths, although `clients` limits its
 * scopes. Skips a route for one fixed path, such as `/graphql`, because it gives access to no other
 * path.
 */
function unlimitedPaths(clients: Clients, all: readonly CompiledRoute[]): string[] {
  const limited = clients.filter(({ scopes }) => !scopes.includes('/'))
  return all.flatMap((route, i) => {
    const { rest, wanted } = route.shape
    if (!onlyDeclares(route) || (!rest && wanted.every((one) => typeof one === 'string'))) return []
    const names = limited
      .filter(({ scopes }) => scopes.some((prefix) => declaresBelow(route, prefix)))
      .map(({ name }) => name)
    if (names.length === 0) return []
    return `clients limits the scopes of ${names.join(', ')}, but not ${names.length === 1 ? 'its' : 'their'} paths: under any scope that it owns, a client can write every path of routes[${i}] ${route.label}, which declares its scopes. To limit paths, use routes by path, or the API's own permissions.`
  })
}

/**
 * Warns of a client's prefixes that cover no allowed name. It checks only if all scopes are
 * declared, because then their patterns are known.
 */
function unusedPrefixes(clients: Clients, all: readonly CompiledRoute[]): string[] {
  if (!all.some(onlyDeclares) || all.some(({ scope }) => scope.length > 0)) return []
  return clients.flatMap(({ scopes }, i) =>
    scopes.flatMap((prefix, j) =>
      prefix === '/' || all.some((route) => declaresBelow(route, prefix))
        ? []
        : `clients[${i}].scopes[${j}] ${prefix} covers no allowed name. It limits names, not paths, and must match whole segments, with or without a leading slash as the name has it. ${allowedNames(all)}`,
    ),
  )
}

/** Whether the route may allow a name that a client's prefix covers. */
function declaresBelow({ declared }: CompiledRoute, prefix: string): boolean {
  const segments = segmentsOf(prefix.normalize('NFC').replace(/\/$/, ''))
  const root = prefix.startsWith('/') ? '/' : ''
  return declared.overlapping(segments, true).some((pattern) => pattern.root === root)
}
