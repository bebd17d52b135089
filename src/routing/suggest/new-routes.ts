/** Suggestions for writes that have nothing to do with the configured routes. */
import { valuesOf } from '../../config/pattern.ts'
import { foldCase } from '../../http/target.ts'
import type { Summary } from './configured.ts'
import { draft, MAX_SUGGESTIONS } from './draft.ts'
import { hasUnknownMethod, listMethods, type Write } from './writes.ts'

/** Only such a segment gets from a client's path into a pattern. It has no meaning there or in YAML. */
const PLAIN = /^[\w.~@-]*[\w~-]$/
const VERSION = /^(?:api|rest|v[0-9]\w*|v?[0-9]+\.[0-9.]*[0-9])$/i
const WORD = /^[a-z][\w-]*$/i
/** What can follow an id. Other text, as in `/reports/2024/01.csv`, is more likely the name of a file. */
const ACTION = /^[a-z_][\w-]*(?:\.json)?$/i
/** Servers make up the ids of these while a job runs, so its worker cannot lease them in advance. */
const TEMPORARY =
  /(?:upload|blob|chunk|task|operation|session|transaction|^tx|^txn|cursor|scroll|token|^lock)s?$/
/** Other methods are for files, and MOVE and COPY also write to a second path. */
const API_METHODS: ReadonlySet<string> = new Set(['POST', 'PUT', 'PATCH', 'DELETE'])

/** Narrow routes, then wide ones that overlap no other scope. Incomplete if some write has none. */
export function draftRoutes(writes: readonly Write[], { parents, allow }: Summary) {
  const narrow = findNarrowPaths(writes)
  const paths = [...new Set(narrow.values())]
  const isFree = (prefix: readonly string[]) => {
    const start = ['', ...prefix, ''].join('/')
    return !paths.some((path) => path.startsWith(start)) && parents.matching(prefix).length === 0
  }

  const wide = new Map<string, Write[]>()
  let isComplete = paths.length <= MAX_SUGGESTIONS
  for (const write of writes) {
    if (narrow.has(write)) continue
    const path = findWidePath(write.segments, isFree)
    if (path === undefined || (wide.size === MAX_SUGGESTIONS && !wide.has(path))) isComplete = false
    else wide.set(path, [...(wide.get(path) ?? []), write])
  }
  const drafts = [
    ...paths.sort().map((path) => draft('narrow', { path, allow })),
    ...[...wide.keys()].sort().map((path) => {
      if (path === '/**') return draft('wide', { path, allow })
      if (path.endsWith('/**')) return draft('wide', { path, scope: '/', allow })
      // The parent of other scopes must not accept a DELETE. Any method lets it cover an upgrade.
      const seen = listMethods(wide.get(path) ?? [])
      return draft('wide', { path, methods: seen.length > 0 ? seen : ['PUT'], scope: '/', allow })
    }),
  ]
  return { drafts, isComplete }
}

/** The pattern for the shortest free prefix, or else the path itself. Undefined if it needs an unusual segment. */
function findWidePath(
  segments: readonly string[],
  isFree: (prefix: readonly string[]) => boolean,
): string | undefined {
  const prefix: string[] = []
  while (!isFree(prefix)) {
    const next = segments[prefix.length]
    if (next === undefined) return `/${prefix.join('/')}`
    if (!PLAIN.test(next)) return undefined
    prefix.push(next)
  }
  return ['', ...prefix, '**'].join('/')
}

/** The pattern of each write whose collection clearly has one resource for each id. */
function findNarrowPaths(writes: readonly Write[]): Map<Write, string> {
  const all = writes.map(readCollection)
  const narrow = new Map<Write, string>()
  // A write to `/` or `/api` may name any resource in its body.
  if (all.some(({ name }) => name === undefined)) return narrow
  for (const path of new Set(all.map((one) => one.path))) {
    if (path === undefined) continue
    const members = all.filter((one) => one.path === path)
    // These may be the same resources: /jobs/17.json, /Jobs/17, /v2/jobs/17, or /tasks/3 for /jobs/17/tasks/3.
    const isContradicted = all.some(
      (other) =>
        other.path !== path &&
        members.some((one) => other.words.has(one.name) || one.words.has(other.name)),
    )
    if (!isContradicted) for (const { write } of members) narrow.set(write, path)
  }
  return narrow
}

/** The collection of a write, the words in its path, and its narrow pattern if an id follows the collection. */
function readCollection(write: Write) {
  const { segments, method } = write
  const at = segments.findIndex((text) => !VERSION.test(text))
  const rest = at === -1 ? [] : segments.slice(at)
  const [collection = '', id = '', action] = rest
  const words = foldCase(rest.join('/')).match(/[\w-]+/g) ?? []
  const [name] = words
  const type = (['int', 'uuid'] as const).find((one) => valuesOf(one).read(id) !== undefined)
  const isClear =
    type !== undefined &&
    WORD.test(collection) &&
    !TEMPORARY.test(collection.toLowerCase()) &&
    (action === undefined || ACTION.test(action)) &&
    (API_METHODS.has(method) || hasUnknownMethod(write))
  const path = isClear ? `/${segments.slice(0, at + 1).join('/')}/{id:${type}}/**` : undefined
  return { write, name, words: new Set<string | undefined>(words), path }
}
