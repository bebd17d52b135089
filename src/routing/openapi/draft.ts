/** Drafts routes for the writes of an API. It fences all of them, and notes what only the user can decide. Pure. */
import { READS } from '../../config/config.ts'
import { parsePath } from '../../config/pattern.ts'
import { readPath } from '../../http/target.ts'
import {
  fullPath,
  isLiteral,
  type Operation,
  type PathSegment,
  type Variable,
} from './operation.ts'
import { patternOf, prefixOf, resourcesOf, withoutSuffix, type Resource } from './resources.ts'

export interface DraftRoute {
  readonly path: string
  readonly methods?: readonly string[]
  readonly scope?: string | undefined
  readonly declare?: readonly string[] | undefined
  /** For comments. They quote the description. */
  readonly notes: readonly string[]
}

export interface Draft {
  readonly routes: readonly DraftRoute[]
  /** Writes whose path no pattern can express. */
  readonly omitted: readonly string[]
}

interface Entry extends DraftRoute {
  readonly segments: readonly PathSegment[]
  readonly operations: readonly Operation[]
}

export function draftRoutes(operations: readonly Operation[]): Draft {
  const resources = resourcesOf(operations)
  const declarable = resources.filter(({ collection, id }) => isExpressible([...collection, ...id]))
  const literal = operations.filter(
    ({ method, segments }) => !READS.has(method) && segments.every(isLiteral),
  )
  const entries = [...literalRoutes(literal, declarable), ...resources.flatMap(resourceRoutes)]

  const routes = new Map<string, Entry>()
  const omitted: string[] = []
  for (const entry of entries) {
    const order = orderOf(entry)
    if (!isExpressible(entry.segments)) omitted.push(...entry.operations.map(labelOf))
    else if (!routes.has(order)) routes.set(order, entry)
  }
  return {
    routes: [...routes].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, route]) => route),
    omitted,
  }
}

/** Sorts literals first, then names with more text around them, then plain names. Equal for equal shapes. */
function orderOf({ segments }: Entry): string {
  const keys = segments.map((segment) => {
    if (isLiteral(segment)) return `1${segment}`
    const { before, after } = segment
    return `2${999_999 - before.length - after.length}${before}/${after}`
  })
  // A path that ends in a name would also take the longer ones.
  return [...keys, segments.every(isLiteral) ? '0' : '3'].join('\0')
}

function isExpressible(segments: readonly PathSegment[]): boolean {
  const texts = segments.map((one) => (isLiteral(one) ? one : `${one.before}x${one.after}`))
  if (texts.some((text) => /[{}*\p{Cs}]/u.test(text))) return false
  const path = readPath(`/${texts.map(encodeURIComponent).join('/')}`)
  return (
    'disputes' in path && path.disputes.length === 0 && !('error' in parsePath(patternOf(segments)))
  )
}

/** One route, and another for each further base path and each suffix of the id. All have the same scope. */
function resourceRoutes({ collection, id, writes }: Resource): Entry[] {
  const scope = scopeOf([...collection, ...id])
  const isLong = id.some((variable) => variable.isLong)
  const groups = groupByPath(writes, (operation) => {
    const prefix = prefixOf(operation)
    const rest = operation.segments.slice(prefix.length)
    const spelled = id.map((variable, i) => ({ ...variable, after: (rest[i] as Variable).after }))
    // The suffix of a value with slashes need not be in its first segment.
    const ids = isLong ? [spelled, id] : [spelled]
    return ids.map((one) => [...prefix, ...one])
  })
  return groups.map(({ segments, operations }) => ({
    segments,
    operations,
    path: `${patternOf(segments)}/**`,
    scope: scopeOf(segments) === scope ? undefined : scope,
    notes: [
      ...(isLong ? ['REVIEW: the id can have slashes. Its first segment makes the scope.'] : []),
      ...childrenNote(operations, id.length),
      ...readNotes(operations, 'add a route with mode: pass above'),
    ],
  }))
}

function scopeOf(segments: readonly PathSegment[]): string {
  return patternOf(segments.map((one) => (isLiteral(one) ? one : { ...one, type: undefined })))
}

/** A longer list of unrelated resources is not worth repeating for every POST. */
const MAX_GUESSES = 100

/** Routes for the writes that have no id in their path. */
function literalRoutes(writes: readonly Operation[], resources: readonly Resource[]): Entry[] {
  const written = resources.filter((resource) => resource.writes.length > 0)
  return groupByPath(writes, ({ segments }) => [segments]).map(({ segments, operations }) => {
    const [first] = operations
    const canonical = [...(first.bases[0] ?? []), ...prefixOf(first)]
    const methods = [...new Set(operations.map(({ method }) => method))].sort()
    const route = { segments, operations, path: patternOf(segments), methods }
    const remedy = operations.every(mayOnlyRead)
      ? 'use mode: pass instead'
      : 'pass only that: other calls to this path write'
    const reads = readNotes(operations, remedy)

    const members = membersOf(canonical, resources)
    if (members.length > 0) {
      const deletes = methods.includes('DELETE')
        ? ['REVIEW: DELETE is fenced only for the scopes that the client names.']
        : []
      return { ...route, declare: members.map(declared), notes: [...reads, ...deletes] }
    }
    const ask = (note: string) =>
      operations.every(mayOnlyRead) ? reads : [...reads, `REVIEW: ${note}`]
    // POST /user/repos creates a /repos/{repo}.
    const namesakes = written.filter(({ collection }) => collection.at(-1) === canonical.at(-1))
    const near = nearest(canonical, namesakes.length > 0 ? namesakes : written)
    const isPost = methods.includes('POST')
    if (operations.some(isBulk) || (isPost && near.length <= MAX_GUESSES)) {
      return near.length > 0
        ? {
            ...route,
            declare: near.map(declared),
            notes: ask('keep the scopes that this can write.'),
          }
        : {
            ...route,
            declare: ['/{kind}/{id}'],
            notes: ask('name the scopes that this can write.'),
          }
    }
    const scope = patternOf(canonical)
    return {
      ...route,
      scope: scope === route.path ? undefined : scope,
      notes: ask('one scope for all calls. If this writes other resources, declare them.'),
    }
  })
}

function declared({ collection, id }: Resource): string {
  return patternOf([...collection, ...id])
}

/** The resources of the nearest collection at or above `path`: jobs, for /jobs, /jobs/bulk and /jobs:import. */
function membersOf(path: readonly string[], resources: readonly Resource[]): Resource[] {
  const above = resources.filter(
    ({ collection }) => sharedLength(path, collection) === collection.length,
  )
  const members = nearest(path, above)
  const written = members.filter(({ writes }) => writes.length > 0)
  return written.length > 0 ? written : members
}

/** The resources that share the most leading segments with `path`. */
function nearest(path: readonly string[], resources: readonly Resource[]): Resource[] {
  const lengths = resources.map(({ collection }) => sharedLength(path, collection))
  const most = lengths.reduce((a, b) => Math.max(a, b), 0)
  return resources.filter((_, i) => lengths[i] === most)
}

function sharedLength(path: readonly string[], collection: readonly string[]): number {
  const differs = collection.findIndex((text, i) => !isSameName(path[i] ?? '', text))
  return differs === -1 ? collection.length : differs
}

function isSameName(segment: string, name: string): boolean {
  return segment === name || (segment.startsWith(name) && withoutSuffix(segment) === name)
}

/** Groups operations by the paths that `pathsOf` gives them, below each of their bases. */
function groupByPath(
  operations: readonly Operation[],
  pathsOf: (operation: Operation) => (readonly PathSegment[])[],
) {
  const groups = new Map<
    string,
    { segments: PathSegment[]; operations: [Operation, ...Operation[]] }
  >()
  for (const operation of operations) {
    const paths = operation.bases.flatMap((base) =>
      pathsOf(operation).map((path) => [...base, ...path]),
    )
    for (const segments of paths) {
      const group = groups.get(patternOf(segments))
      if (group === undefined)
        groups.set(patternOf(segments), { segments, operations: [operation] })
      else group.operations.push(operation)
    }
  }
  return [...groups.values()]
}

/** Names the collections below a resource, because a user may want to own their members separately. */
function childrenNote(operations: readonly Operation[], idLength: number): string[] {
  const children = operations.flatMap((operation) => {
    const [first, ...others] = operation.segments.slice(prefixOf(operation).length + idLength)
    if (first === undefined) return []
    if (!isLiteral(first)) return `{${first.name}}`
    return others.every(isLiteral) ? [] : first
  })
  return children.length === 0 ? [] : [`The scope includes its ${someOf(children)}.`]
}

function readNotes(operations: readonly Operation[], remedy: string): string[] {
  const reads = operations.filter(mayOnlyRead).map(labelOf)
  return reads.length === 0 ? [] : [`REVIEW: ${someOf(reads)} may only read. If so, ${remedy}.`]
}

const READING =
  'm?search|query|find|lookup|m?get|list|fetch|retrieve|describe|count|validate|verify|check|preview|render|export|explain|analy[sz]e|evaluate|calculate|estimate'
const READING_PATH = new RegExp(`\\b(?:${READING})\\b`)
const READING_SUMMARY = new RegExp(`^(?:${READING}|read|return)(?:e?s)?\\b`)
const WRITING = /\b(?:create|write|add|set|update|delete|remove)s?\b/
const BULK = /\b(?:bulk|batch|import|graphql|(?:json|xml)?rpc|soap|transactions?|txn)\b/

function mayOnlyRead({ method, path, summary }: Operation): boolean {
  if (method !== 'POST') return ['QUERY', 'SEARCH', 'PROPFIND', 'REPORT'].includes(method)
  const last = wordsOf(
    path
      .replace(/\/$/, '')
      .split('/')
      .at(-1)
      ?.replace(/\{.*\}/, '') ?? '',
  )
  const said = wordsOf(summary)
  return (READING_PATH.test(last) || READING_SUMMARY.test(said)) && !WRITING.test(`${last} ${said}`)
}

function isBulk({ path, takesList }: Operation): boolean {
  return takesList || BULK.test(wordsOf(path))
}

function wordsOf(text: string): string {
  return text
    .replace(/([a-z])([A-Z])/g, '$1 $2')
    .toLowerCase()
    .replace(/[^a-z]+/g, ' ')
    .trim()
}

function labelOf(operation: Operation): string {
  return `${operation.method} ${fullPath(operation)}`
}

const FEW = 5

function someOf(texts: readonly string[]): string {
  const all = [...new Set(texts)]
  return all.slice(0, FEW).join(', ') + (all.length > FEW ? ` and ${all.length - FEW} more` : '')
}
