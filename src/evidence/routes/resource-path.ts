import type { RouteRef } from '../../core/routing/route.ts'

/**
 * Whether a route has only declared scopes, although its paths identify the resource that a write
 * changes. A path that ends in a fixed segment, such as `/graphql` or `/{index}/_bulk`, does not
 * identify one.
 */
export function pathNamesResource({ scope, shape }: RouteRef): boolean {
  if (scope.length > 0) return false
  return shape.rest || (shape.wanted.length > 0 && typeof shape.wanted.at(-1) !== 'string')
}
