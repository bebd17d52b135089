/** What suggestions need to know of the configured routes. */
import { memoize } from '../../base/memoize.ts'
import type { Config, Route } from '../../config/config.ts'
import { ShapeIndex } from '../../core/routing/shape-index.ts'
import { compileShape, type Shape } from '../../core/routing/shape.ts'
import {
  createRouter,
  MAX_CACHED_ROUTERS,
  settingsOf,
  type Router,
  type DraftSettings,
} from './draft.ts'
import { splitPattern } from './writes.ts'

/**
 * With more configured routes than this, a suggestion is verified without them, to save time. They
 * match none of the writes, so they rarely matter.
 */
const MAX_VERIFIED_ROUTES = 100

/** The part of a route's path that decides its scope: `/jobs/{job}` for `/jobs/{job}/state`. */
export interface Head {
  readonly route: Route
  readonly segments: readonly string[]
  /** Ignores case, because the upstream may do so. */
  readonly shape: Shape
}

export interface Summary {
  /** The routes without `mode: pass`. */
  readonly fencing: readonly Route[]
  readonly heads: ShapeIndex<Head>
  /**
   * The heads that end with a placeholder, by the preceding segment in lower case, such as `jobs`.
   */
  readonly collections: ReadonlyMap<string, Head>
  /** Like `compileAlone`, but appends the routes to the configured ones. */
  readonly compile: (yaml: string) => Router
  /**
   * What the configured routes list in `allow`. A path with such a character is refused unless
   * every route that might match allows it, including a new route.
   */
  readonly allow: readonly string[]
}

const summaries = new WeakMap<Config['routes'], Summary>()

export function summarize({ routes }: Config): Summary {
  const known = summaries.get(routes)
  if (known !== undefined) return known
  const fencing = routes.filter(({ mode }) => mode !== 'pass')
  const heads = new Map<string, Head>()
  const collections = new Map<string, Head>()
  for (const route of fencing) {
    if (route.scope === undefined) continue
    const path = cutAfterScope(route.path, route.scope)
    if (heads.has(path)) continue
    const shape = { ...compileShape({ path, caseInsensitive: true }), rest: true }
    const head = { route, segments: splitPattern(path), shape }
    heads.set(path, head)
    const collection = /^\/(?:[^{]*\/)?([^/{]+)\/\{[^/]*$/.exec(path)?.[1]?.toLowerCase()
    if (collection !== undefined && !collections.has(collection)) collections.set(collection, head)
  }
  const earlier = routes.length > MAX_VERIFIED_ROUTES ? [] : routes
  const summary = {
    fencing,
    heads: new ShapeIndex([...heads.values()]),
    collections,
    compile: memoize(MAX_CACHED_ROUTERS, (yaml) => createRouter(yaml, earlier)),
    allow: [...new Set(routes.flatMap((route) => route.allow))],
  }
  summaries.set(routes, summary)
  return summary
}

function cutAfterScope(path: string, scope: string): string {
  const segments = splitPattern(path)
  const last = segments.findLastIndex((text) => {
    const name = /\{([\w-]+)/.exec(text)?.[1]
    return name !== undefined && scope.includes(`{${name}}`)
  })
  const head = last === -1 ? segments : segments.slice(0, last + 1)
  // `/jobs/{job:int}.json` also fences the resource `/jobs/17`.
  return `/${head.join('/')}`.replace(/(:(?:int|uuid)\})\.\w+$/, '$1')
}

/**
 * A route for `path` with the scope and the waits of `route`. It does not inherit the `pass`
 * settings of `route`.
 */
export function likeRoute(route: Route, path: string): DraftSettings {
  const { scope, caseInsensitive, allow, settle, settleAfter } = settingsOf(route)
  const segments = Object.fromEntries(
    Object.entries(route.segments ?? {}).filter(([name]) => path.includes(`{${name}}`)),
  )
  return { path, scope, segments, caseInsensitive, allow, settle, settleAfter }
}
