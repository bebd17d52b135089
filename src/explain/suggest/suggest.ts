/**
 * Suggests routes for writes that matched none. Pure, but it caches, because the page asks once a
 * second.
 *
 * Paths do not tell which writes belong together, so no suggestion is known to be right. The routes
 * use either a scope for each id or one scope for everything. They never mix the two, because
 * different paths can lead to the same data: `POST /silences` and `DELETE /silence/17` change one
 * resource. Configured routes keep their scopes if they can, because a renamed scope starts without
 * a mark.
 */
import { groupBy, unique } from '../../base/lists.ts'
import type { Config } from '../../config/config.ts'
import type { Suggestion } from '../findings/finding.ts'
import { MAX_ROUTES } from '../../config/routes.ts'
import { routeById } from './by-id.ts'
import { likeRoute, summarize, type Summary } from './configured.ts'
import { compileAlone, draft, MAX_SUGGESTIONS, toYaml, type DraftSettings } from './draft.ts'
import type { UnroutedWrite } from './writes.ts'

interface Suggestions {
  /** The routes to append to the setting `routes`, in this order. */
  readonly routes: readonly Suggestion[]
  /** If the configured scopes cannot cover the writes: one route to replace all fencing routes. */
  readonly replacement?: Suggestion
  /** Writes that no route can accept. */
  readonly unroutable: readonly { readonly write: UnroutedWrite; readonly detail: string }[]
}

const EVERYTHING = { path: '/**' }

/**
 * `writes` must match no route of `config`. The first call with a configuration indexes its routes.
 */
export function suggestRoutes(writes: readonly UnroutedWrite[], config: Config): Suggestions {
  const resolve = compileAlone(toYaml([draft('wide', EVERYTHING)]))
  const unroutable = writes.flatMap((write) => {
    const resolution = resolve(write)
    return 'detail' in resolution ? { write, detail: resolution.detail } : []
  })
  const valid = writes.filter((write) => resolve(write).kind === 'write')
  if (valid.length === 0) return { routes: [], unroutable }

  const summary = summarize(config)
  // Writes that pass today must not be refused before their senders have tokens.
  const mode =
    config.observe === undefined && config.unmatchedWrites === 'pass' ? 'observe' : undefined
  const attempt = (kind: Suggestion['kind'], routes: readonly DraftSettings[] | undefined) =>
    routes &&
    verify(
      routes.map((route) => draft(kind, { ...route, mode })),
      valid,
      config,
    )
  const forAll = (route: DraftSettings | undefined) => route && valid.map(() => route)
  const hasIds = summary.fencing.some(({ scope }) => scope?.includes('{'))
  const byId = () =>
    attempt(hasIds || summary.fencing.length === 0 ? 'narrow' : 'wide', routeById(valid, summary))
  const routes =
    summary.fencing.length === 0
      ? (byId() ?? attempt('wide', forAll({ ...EVERYTHING, allow: summary.allow })))
      : (attempt('declared', forAll(keepDeclared(summary))) ??
        attempt('wide', forAll(keepOnlyScope(summary))) ??
        byId())
  if (routes !== undefined) return { routes, unroutable }

  const isEnforcing = summary.fencing.some((route) => route.mode === 'enforce')
  const observes = !isEnforcing && config.observe === undefined
  const replacement = draft('wide', { ...EVERYTHING, mode: observes ? 'observe' : undefined })
  return { routes: [], replacement: { ...replacement, scope: '/' }, unroutable }
}

/** If all scopes are declared, workers can declare the same names for the other paths too. */
function keepDeclared({ fencing }: Summary): DraftSettings | undefined {
  const [first] = fencing
  if (first === undefined || fencing.some(({ scope }) => scope !== undefined)) return undefined
  if (fencing.some((route) => route.caseInsensitive !== first.caseInsensitive)) return undefined
  const declare = unique(fencing.flatMap((route) => route.declare ?? []))
  const segments = fencing
    .flatMap((route) => Object.entries(route.segments ?? {}))
    .filter(([name]) => declare.some((pattern) => pattern.includes(`{${name}}`)))
  return { ...likeRoute(first, EVERYTHING.path), declare, segments: Object.fromEntries(segments) }
}

function keepOnlyScope({ fencing, allow }: Summary): DraftSettings | undefined {
  const [first] = fencing
  if (first?.scope === undefined || first.scope.includes('{')) return undefined
  if (fencing.some(({ scope }) => scope !== first.scope)) return undefined
  return { ...likeRoute(first, EVERYTHING.path), allow }
}

/**
 * Returns the distinct drafts, if they are not too many and accept all writes. `drafts` contains
 * one route for each write.
 */
function verify(
  drafts: readonly Suggestion[],
  writes: readonly UnroutedWrite[],
  config: Config,
): Suggestion[] | undefined {
  const distinct = groupBy(drafts, ({ route }) => route).map(([first]) => first)
  if (distinct.length > Math.min(MAX_SUGGESTIONS, MAX_ROUTES - config.routes.length))
    return undefined
  const results = writes.map(summarize(config).compile(toYaml(distinct)))
  if (results.some(({ kind }) => kind !== 'write')) return undefined
  return distinct.map((one) => {
    const example = results[drafts.indexOf(one)]
    const scope = example?.kind === 'write' ? example.scope : undefined
    return scope === undefined ? one : { ...one, scope }
  })
}
