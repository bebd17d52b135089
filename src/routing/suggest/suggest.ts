/**
 * Suggests routes for writes that matched none. Pure, but it caches, because the page asks once a second.
 *
 * A scope that is too wide only makes workers take turns, but two scopes for one resource let a stale write through.
 * So a write gets the first of these that applies:
 *
 * 1. The scope of a configured route that fences its resource for other methods or paths.
 * 2. A scope for its id, if all writes to its collection agree on that.
 * 3. The scope `/`. All wide routes share it, also those of later calls, because `/_bulk` and `/index/_doc/1` may
 *    write to one document.
 */
import { isReadOnly } from '../../base/methods.ts'
import type { Config } from '../../config/config.ts'
import { MAX_ROUTES } from '../../config/routes.ts'
import { extendRoutes, summarize } from './configured.ts'
import {
  compileAlone,
  draft,
  MAX_SUGGESTIONS,
  toYaml,
  type Draft,
  type RouteSuggestion,
} from './draft.ts'
import { draftRoutes } from './new-routes.ts'
import {
  listMethods,
  splitPath,
  type Unroutable,
  type UnroutedWrite,
  type Write,
} from './writes.ts'

interface Suggestions {
  readonly routes: readonly RouteSuggestion[]
  /** Writes that no route can accept, or none that is known to be safe. */
  readonly unroutable: readonly Unroutable[]
}

const FULL = `The configuration cannot have more than ${MAX_ROUTES} routes. Merge some of them.`

/** `writes` must match no route of `config`. The first call with a configuration indexes its routes. */
export function suggestRoutes(writes: readonly UnroutedWrite[], config: Config): Suggestions {
  if (writes.length === 0) return { routes: [], unroutable: [] }
  const summary = summarize(config)
  const { allow } = summary
  const anything = compileAlone(toYaml([draft('wide', { path: '/**' })]))
  const invalid: Unroutable[] = []
  const valid: Write[] = []
  for (const write of writes) {
    const resolution = anything.resolve(write)
    if ('detail' in resolution) invalid.push({ write, detail: resolution.detail })
    else valid.push({ ...write, original: write, segments: splitPath(write.path) })
  }

  const reads = valid.filter(onlyReads)
  const passing = { path: '/**', methods: listMethods(reads), mode: 'pass', allow }
  const fencing = valid.filter((write) => !onlyReads(write))
  const { extensions, unrelated, unsafe } = extendRoutes(fencing, summary)
  const first = reads.length === 0 ? extensions : [draft('pass', passing), ...extensions]
  const accepted = valid.filter(({ original }) => !unsafe.some(({ write }) => write === original))
  const limit = Math.min(MAX_SUGGESTIONS, MAX_ROUTES - config.routes.length)
  const attempt = (last: Draft[]) => verify([...first, ...last].slice(0, limit), accepted, config)

  const { drafts, isComplete } = draftRoutes(unrelated, summary)
  // A route for all paths would also accept the unsafe writes.
  const canWiden = unsafe.length === 0
  let result = isComplete || !canWiden ? attempt(drafts) : undefined
  if (result === undefined || (canWiden && result.unroutable.length > 0))
    result = attempt([draft('wide', { path: '/**', allow })])
  return { routes: result.routes, unroutable: [...invalid, ...unsafe, ...result.unroutable] }
}

function onlyReads({ method, isUpgrade }: UnroutedWrite): boolean {
  return isReadOnly(method) && !isUpgrade
}

/** Keeps the drafts that accept a write, and lists the writes that none accepts. */
function verify(drafts: readonly Draft[], writes: readonly Write[], config: Config): Suggestions {
  const router = summarize(config).compile(toYaml(drafts))
  const isFull = config.routes.length + drafts.length >= MAX_ROUTES
  const results = writes.map(({ original: write }) => ({ write, ...router.resolve(write) }))
  return {
    routes: drafts.flatMap((one, i) => {
      const route = router.added[i]
      const example = results.find(
        (result) => (result.kind === 'write' || result.kind === 'pass') && result.route === route,
      )
      if (example === undefined) return []
      const scope = example.kind === 'write' ? example.scope : undefined
      return scope === undefined ? one : { ...one, scope }
    }),
    unroutable: results.flatMap((result) => {
      if (!('detail' in result)) return []
      const detail = isFull && result.kind === 'unmatched' ? FULL : result.detail
      return { write: result.write, detail }
    }),
  }
}
