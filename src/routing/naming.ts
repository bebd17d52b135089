import { createHash } from 'node:crypto'
import type { Route } from '../config/config.ts'
import { parsePath, type Segment } from '../config/pattern.ts'

/**
 * How each route names its scopes: a digest by the path of the route. It also covers the earlier routes
 * that may take the same requests. If one of them changes, the same write may have another scope.
 *
 * `leases` says who issues the tokens. A replica without leases would let any writer take a leased scope
 * over, and so would one of an older version, which takes tokens without a seal.
 */
export function namingOf(routes: readonly Route[], leases: boolean): Record<string, string> {
  const digest = (route: Route, index: number) => {
    const rules = routes
      .slice(0, index + 1)
      .filter(({ path }) => mayMeet(path, route.path))
      .map(({ path, methods, scope, segments, caseInsensitive: folds }) => [path, methods, scope, segments, folds]) // prettier-ignore
    return createHash('sha256')
      .update(JSON.stringify([leases && 'sealed', rules]))
      .digest('base64url')
      .slice(0, 12)
  }
  return Object.fromEntries(routes.map((route, index) => [route.path, digest(route, index)]))
}

/** Whether one path may fit both patterns. In doubt, true. */
function mayMeet(one: string, other: string): boolean {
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
