import type { RouteRef } from '../../core/routing/route.ts'

/**
 * Whether a route has only declared scopes, although its paths say what a write changes. They do not if they end in
 * a fixed segment, as `/graphql` and `/{index}/_bulk` do.
 */
export function pathNamesResource({ scope, shape }: RouteRef): boolean {
  if (scope.length > 0) return false
  return shape.rest || (shape.wanted.length > 0 && typeof shape.wanted.at(-1) !== 'string')
}
