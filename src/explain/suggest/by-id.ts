/** Suggests routes that give each id a scope of its own. */
import { valuesOf } from '../../config/pattern.ts'
import { scopeTemplateOf } from '../../config/routes.ts'
import { likeRoute, type Head, type Summary } from './configured.ts'
import type { DraftSettings } from './draft.ts'
import { isPlain, splitPath, type UnroutedWrite } from './writes.ts'

/** A route for each write, in their order. Undefined unless every write has an id. */
export function routeById(
  writes: readonly UnroutedWrite[],
  summary: Summary,
): DraftSettings[] | undefined {
  const hasOnlyIds = summary.fencing.every(({ scope }) => scope?.includes('{') ?? true)
  const newScopes = new Map<string, string>()
  const routes: DraftSettings[] = []
  for (const { method, path } of writes) {
    // These methods also write to a second path, which is not recorded.
    if (method === 'MOVE' || method === 'COPY') return undefined
    const segments = splitPath(path)
    const route =
      extendHead(segments, summary) ??
      aliasHead(segments, summary) ??
      (hasOnlyIds ? routeCollection(segments, newScopes, summary) : undefined)
    if (route === undefined) return undefined
    routes.push(route)
  }
  return routes
}

const below = (segments: readonly string[]) => ['', ...segments, '**'].join('/')

/** Suggests a route for a resource that a configured route fences for other methods or paths. */
function extendHead(segments: readonly string[], { heads }: Summary): DraftSettings | undefined {
  const [head] = heads.matching(segments).sort((a, b) => b.segments.length - a.segments.length)
  if (head === undefined || hasChildren(head, heads)) return undefined
  const spelled = head.segments.map((text, i) => {
    const sent = segments[i] ?? ''
    return isPlain(sent) && sent.toLowerCase() === text.toLowerCase() ? sent : text
  })
  return likeRoute(head.route, below(spelled))
}

/**
 * Whether other scopes lie below a head. A route for all of its paths would be a second scope for
 * their resources.
 */
function hasChildren({ shape: { wanted } }: Head, heads: Summary['heads']): boolean {
  const segments = wanted.map((text) => (typeof text === 'string' ? text : undefined))
  return heads.overlapping(segments, true).some(({ shape }) => shape.wanted.length > wanted.length)
}

/** `/v2/jobs/17` may be the resource `/jobs/17`, so it gets that scope. */
function aliasHead(segments: readonly string[], summary: Summary): DraftSettings | undefined {
  for (const [i, text] of segments.slice(0, -1).entries()) {
    if (!isPlain(text) || typeOf(text) !== undefined) break
    const head = summary.collections.get(text.toLowerCase())
    if (head === undefined || hasChildren(head, summary.heads)) continue
    return likeRoute(head.route, below([...segments.slice(0, i + 1), ...head.segments.slice(-1)]))
  }
  return undefined
}

/**
 * Suggests a route for a new collection. `scopes` maps the names of the new collections to their
 * scopes, so that two paths to one collection share a scope.
 */
function routeCollection(
  segments: readonly string[],
  scopes: Map<string, string>,
  { heads, allow }: Summary,
): DraftSettings | undefined {
  const at = segments.findIndex((text, i) => i > 0 && isCollection(segments[i - 1]) && typeOf(text))
  const prefix = segments.slice(0, at)
  if (at === -1 || !prefix.every(isPlain)) return undefined
  if (heads.overlapping([...prefix, undefined], true).length > 0) return undefined
  const path = below([...prefix, `{id:${typeOf(segments[at] ?? '')}}`])
  const name = prefix.at(-1)?.toLowerCase() ?? ''
  if (!scopes.has(name)) scopes.set(name, scopeTemplateOf({ path }))
  return { path, scope: scopes.get(name), allow }
}

/** The number in `/api/2` is a version, and `_doc` and `_update` are operations on one resource. */
function isCollection(segment = ''): boolean {
  return /^(?!api$)[a-z][\w-]*$/i.test(segment)
}

function typeOf(segment: string): 'int' | 'uuid' | undefined {
  return (['int', 'uuid'] as const).find((type) => valuesOf(type).read(segment) !== undefined)
}
