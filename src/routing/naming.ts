import { createHash } from 'node:crypto'
import type { Route } from '../config/config.ts'
import { parsePath, type Segment } from '../config/pattern.ts'

/**
 * A digest of each route's scope naming rules, by route path. It includes earlier routes that may
 * match the same requests, because changing one of those can give a write another scope.
 *
 * It also includes `leases`, which decides who issues tokens. A replica without leases would let any
 * writer take over a leased scope. So would an older version that accepts unsealed tokens.
 */
export function namingOf(routes: readonly Route[], leases: boolean): Record<string, string> {
  const digest = (route: Route, index: number) => {
    const rules = routes
      .slice(0, index + 1)
      .filter(({ path }) => mayOverlap(path, route.path))
      .map(({ path, methods, scope, segments, caseInsensitive: folds }) => [path, methods, scope, segments, folds]) // prettier-ignore
    return createHash('sha256')
      .update(JSON.stringify([leases && 'sealed', rules]))
      .digest('base64url')
      .slice(0, 12)
  }
  return Object.fromEntries(routes.map((route, index) => [route.path, digest(route, index)]))
}

/** Whether some path may match both patterns. True if in doubt. */
function mayOverlap(one: string, other: string): boolean {
  const [a, b] = [parsePath(one), parsePath(other)]
  if ('error' in a || 'error' in b) return true
  for (let i = 0; ; i++) {
    const [x, y] = [a.segments[i], b.segments[i]]
    if (x === undefined) return y === undefined || a.rest
    if (y === undefined) return b.rest
    if (isLong(x) || isLong(y)) return true
    if (x.kind !== 'literal' || y.kind !== 'literal') continue
    if (x.text.toLowerCase() !== y.text.toLowerCase()) return false
  }
}

function isLong(segment: Segment): boolean {
  return segment.kind === 'name' && segment.many === true
}
