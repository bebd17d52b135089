/**
 * Drafts routes that fence the writes of an API, with notes on what only the user can decide. Pure.
 */
import { groupBy, groupsByKey } from '../../base/lists.ts'
import { READS, type Route } from '../../config/config.ts'
import { parsePath } from '../../config/pattern.ts'
import { readPath } from '../../http/target.ts'
import { Routes } from '../../core/routing/route.ts'
import { doubtsOf } from './doubts.ts'
import { indexCollections, membersOf, nearestResources } from './nearest.ts'
import {
  fullPath,
  isLiteral,
  type Operation,
  type PathSegment,
  type Variable,
} from './operation.ts'
import {
  patternOf,
  prefixOf,
  resourcesOf,
  SELECTOR,
  withSelectors,
  withoutSuffix,
  type Resource,
} from './resources.ts'
import {
  familyOf,
  isBulk,
  mayOnlyRead,
  namesOtherThing,
  nounsOf,
  subjectOf,
  wordsOf,
} from './words.ts'
import { capitalized } from '../../base/text.ts'
import { adviseOnSettle } from '../../model/settle-advice.ts'

/** A comment on a drafted route. It may quote the description. */
export interface Note {
  readonly fact?: string
  /** What the user has to decide. Many routes may have the same question. */
  readonly question?: string
}

export interface DraftRoute {
  readonly path: string
  readonly methods?: readonly string[]
  readonly scope?: string | undefined
  readonly declare?: readonly string[] | undefined
  readonly segments?: Readonly<Record<string, string>> | undefined
  readonly notes: readonly Note[]
}

export interface Draft {
  readonly routes: readonly DraftRoute[]
  /** Writes whose path no pattern can express. */
  readonly omitted: readonly string[]
}

interface Entry extends Omit<DraftRoute, 'segments'> {
  readonly patterns?: DraftRoute['segments']
  readonly segments: readonly PathSegment[]
  readonly operations: readonly Operation[]
}

export function draftRoutes(described: readonly Operation[]): Draft {
  const operations = withSelectors(described)
  const resources = resourcesOf(operations)
  const declarable = resources.filter(({ scope }) => isExpressible(scope))
  const literal = operations.filter(
    ({ method, segments }) => !READS.has(method) && segments.every(isLiteral),
  )
  const entries = [...literalRoutes(literal, declarable), ...resources.flatMap(resourceRoutes)]

  const routes = new Map<string, Entry>()
  const omitted: string[] = []
  for (const entry of entries) {
    const order = orderOf(entry)
    const same = routes.get(order)
    if (!isExpressible(entry.segments)) omitted.push(...entry.operations.map(labelOf))
    else if (same === undefined) routes.set(order, entry)
    else routes.set(order, { ...same, operations: [...same.operations, ...entry.operations] })
  }
  const sorted = [...routes]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, { patterns, ...route }]) => ({
      ...route,
      segments: patterns,
      notes: [...route.notes, ...settleNotes(route.operations)],
    }))
  return { routes: withDoubts(sorted, operations), omitted }
}

/** Adds a note for each doubt that `check` would warn of in the drafted routes. */
function withDoubts(
  drafted: readonly DraftRoute[],
  operations: readonly Operation[],
): DraftRoute[] {
  const routes = drafted.map(({ path, methods, scope, declare, segments }): Route => ({
    ...DEFAULTS,
    path,
    segments,
    methods: methods && [...methods],
    declare: declare && [...declare],
    scope:
      declare === undefined
        ? (scope ?? path.replace(/\/\*\*$|:(?:int|uuid)(?=\})/g, ''))
        : undefined,
  }))
  const doubts = doubtsOf(operations, new Routes({ routes, tokenHeader: '' }))
  const byRoute = groupsByKey(doubts, ({ route }) => route)
  return drafted.map((route) => ({
    ...route,
    notes: [...(byRoute.get(route.path) ?? []), ...route.notes],
  }))
}

const DEFAULTS = {
  mode: 'enforce',
  missingToken: 'reject',
  repeat: 'many',
  caseInsensitive: false,
  allow: [],
} satisfies Partial<Route>

/**
 * A sort key that puts literal segments first, then placeholders with more text around them, then
 * bare placeholders. Paths of the same shape have the same key.
 */
function orderOf({ segments }: Entry): string {
  const keys = segments.map((segment) => {
    if (isLiteral(segment)) return `1${segment}`
    const { before, after } = segment
    return `2${999_999 - before.length - after.length}${before}/${after}`
  })
  // A route that ends in a placeholder also matches longer paths, so it sorts after them.
  return [...keys, segments.every(isLiteral) ? '0' : '3'].join('\0')
}

function isExpressible(segments: readonly PathSegment[]): boolean {
  const texts = segments.map((one) => (isLiteral(one) ? one : `${one.before}x${one.after}`))
  // U+FFFD stands for a character that was lost.
  if (texts.some((text) => /[{}*\p{Cs}\ufffd]/u.test(text))) return false
  const path = readPath(`/${texts.map(encodeURIComponent).join('/')}`)
  return (
    'disputes' in path && path.disputes.length === 0 && !('error' in parsePath(patternOf(segments)))
  )
}

/**
 * The routes of a resource: one for each base path and each suffix of the id. All have the same
 * scope.
 */
function resourceRoutes(resource: Resource): Entry[] {
  const { id, writes } = resource
  const scope = scopeOf(resource.scope)
  const isLong = id.some((variable) => variable.isLong === true)
  const groups = groupByPath(writes, (operation) => {
    const prefix = prefixOf(operation)
    const rest = operation.segments.slice(prefix.length)
    const spelled = id.map((variable, i) => ({ ...variable, after: (rest[i] as Variable).after }))
    // If the id can contain slashes, its first segment may lack the suffix. So route both forms.
    const ids = isLong ? [spelled, id] : [spelled]
    return ids.map((one) => [...prefix, ...one])
  })
  // If the formats are not listed, the id must exclude dots. Otherwise an unknown format would
  // become part of the id.
  const hasOpenFormat = writes.some(({ format }) => format === 'open')
  const patterns = id.flatMap(({ name, type, pattern }, i) => {
    const isLoose = hasOpenFormat && i === id.length - 1 && type !== 'int' && type !== 'uuid'
    const expression = pattern ?? (isLoose ? '[^.]+' : undefined)
    return expression === undefined ? [] : [[name, expression] as const]
  })
  return groups.map(({ segments, operations }) => ({
    segments,
    operations,
    path: `${patternOf(segments)}/**`,
    scope: scopeOf(segments) === scope ? undefined : scope,
    patterns: patterns.length === 0 ? undefined : Object.fromEntries(patterns),
    notes: [
      ...(isLong ? [SLASHES] : []),
      ...(hasOpenFormat ? [OPEN_FORMAT] : []),
      ...(resource.scope.every(isLiteral) ? [NO_ID] : []),
      ...childrenNote(operations, id.length),
      ...readNotes(operations, 'add a route with mode: pass above'),
    ],
  }))
}

const SLASHES = { question: 'the id can have slashes. Its first segment makes the scope.' }
const NO_ID = { question: 'one scope for all values, because the parameter seems to have a verb.' }
const OPEN_FORMAT = {
  question: 'the formats are not listed. Add routes for any besides json and xml.',
}

function scopeOf(segments: readonly PathSegment[]): string {
  return patternOf(segments.map((one) => (isLiteral(one) ? one : { ...one, type: undefined })))
}

/**
 * The question for a write that may not touch its collection's members. Its route declares their
 * scopes anyway, because `/jobs/current` may be another name of `/jobs/17`.
 */
const NO_MEMBER =
  'if this writes a setting or a resource of its own, and none of the declared ones, remove declare.'

/**
 * The most resources to declare on a guess. A longer list of unrelated resources is not worth
 * repeating for every POST.
 */
const MAX_GUESSES = 100

/** Routes for the writes that have no id in their path. */
function literalRoutes(writes: readonly Operation[], resources: readonly Resource[]): Entry[] {
  const written = resources.filter((resource) => resource.writes.length > 0)
  const families = familiesOf(writes, written)
  const [ofAll, ofWritten] = [indexCollections(resources), indexCollections(written)]
  const byNoun = new Map(
    groupBy(written, ({ noun }) => noun).map((group) => [group[0].noun, indexCollections(group)]),
  )
  byNoun.delete('')
  return groupByPath(writes, ({ segments }) => [segments]).map(({ segments, operations }) => {
    const [first] = operations
    const canonical = [...(first.bases[0] ?? []), ...prefixOf(first)]
    const methods = [...new Set(operations.map(({ method }) => method))].sort()
    const route = { segments, operations, path: patternOf(segments), methods }
    const remedy = operations.every(mayOnlyRead)
      ? 'use mode: pass instead'
      : 'pass only that: other calls to this path write'
    const reads = readNotes(operations, remedy)
    const ask = (question: string) =>
      operations.every(mayOnlyRead) ? reads : [...reads, { question }]

    const members = membersOf(canonical, ofAll)
    if (members[0] !== undefined) {
      const deletes = methods.includes('DELETE')
        ? [{ question: 'DELETE is fenced only for the scopes that the client names.' }]
        : []
      const { collection } = members[0]
      const isUnclear = namesOtherThing(collection, canonical.slice(collection.length))
      const notes = isUnclear ? ask(NO_MEMBER) : reads
      return { ...route, declare: declared(members), notes: [...notes, ...deletes] }
    }
    // POST /user/repos creates a /repos/{repo}, and PATCH /user changes a /users/{user}.
    const near = nearestResources(
      canonical,
      byNoun.get(subjectOf(canonical.at(-1) ?? '')) ?? ofWritten,
    )
    // The calls of a family may write one resource, so they all declare, or they all have one
    // scope.
    const family = families.get(familyOf(first)) as Family
    if (
      family.namesResource ||
      ((family.posts || methods.includes('POST')) && near.length <= MAX_GUESSES)
    ) {
      return near.length > 0
        ? { ...route, declare: declared(near), notes: ask('keep the scopes that this can write.') }
        : {
            ...route,
            declare: ['/{kind}/{id}'],
            notes: ask('name the scopes that this can write.'),
          }
    }
    const { scope } = family
    return {
      ...route,
      scope: scope === route.path ? undefined : scope,
      notes: ask('one scope for all calls. If this writes other resources, declare them.'),
    }
  })
}

/** The writes without an id whose paths begin with the same noun. */
interface Family {
  readonly posts: boolean
  /** Whether the request probably identifies the resources that it writes. */
  readonly namesResource: boolean
  readonly scope: string
}

function familiesOf(
  writes: readonly Operation[],
  resources: readonly Resource[],
): Map<string, Family> {
  const kinds = new Set(resources.map(({ kind }) => kind))
  const families = groupBy(writes, familyOf).map((family): [string, Family] => {
    const [first] = family
    const prefix = prefixOf(first)
    const end = prefix.findIndex((text) => nounsOf(text).length > 0)
    const last = prefix[end] ?? ''
    const isAlone = family.every((one) => prefixOf(one).join('/') === prefix.join('/'))
    const head =
      isAlone || end === -1 ? prefix : [...prefix.slice(0, end), withoutSuffix(last) || last]
    return [
      familyOf(first),
      {
        posts: family.some((one) => one.method === 'POST' && !mayOnlyRead(one)),
        namesResource:
          kinds.has(familyOf(first)) || family.some((one) => isBulk(one) || hasIdInQuery(one)),
        scope: patternOf([...(first.bases[0] ?? []), ...head.filter((text) => text !== SELECTOR)]),
      },
    ]
  })
  return new Map(families)
}

function hasIdInQuery({ parameters }: Operation): boolean {
  return parameters.some(
    ({ location, name }) => location === 'query' && /^ids?$/.test(wordsOf(name).at(-1) ?? ''),
  )
}

function declared(resources: readonly Resource[]): string[] {
  const patterns = resources.map(({ scope }) => patternOf(scope))
  return groupBy(patterns, (text) => text.replace(/\{[\w-]+/g, '{')).map(([first]) => first)
}

/** Groups operations by the paths that `pathsOf` gives them, below each of their bases. */
function groupByPath(
  operations: readonly Operation[],
  pathsOf: (operation: Operation) => (readonly PathSegment[])[],
) {
  const placed = operations.flatMap((operation) =>
    operation.bases.flatMap((base) =>
      pathsOf(operation).map((path) => ({ operation, segments: [...base, ...path] })),
    ),
  )
  return groupBy(placed, ({ segments }) => patternOf(segments)).map(([first, ...others]) => ({
    segments: first.segments,
    operations: [first.operation, ...others.map(({ operation }) => operation)] as const,
  }))
}

/**
 * A note that lists the collections below a resource, because a user may want separate scopes for
 * their members.
 */
function childrenNote(operations: readonly Operation[], idLength: number): Note[] {
  const children = operations.flatMap((operation) => {
    const [first, ...others] = operation.segments.slice(prefixOf(operation).length + idLength)
    if (first === undefined) return []
    if (!isLiteral(first)) return `{${first.name}}`
    return others.every(isLiteral) ? [] : first
  })
  return children.length === 0 ? [] : [{ fact: `The scope includes its ${someOf(children)}.` }]
}

function readNotes(operations: readonly Operation[], remedy: string): Note[] {
  const reads = operations.filter(mayOnlyRead).map(labelOf)
  return reads.length === 0
    ? []
    : [{ fact: `${someOf(reads)} may only read.`, question: `If so, ${remedy}.` }]
}

function settleNotes(operations: readonly Operation[]): Note[] {
  const writes = operations.filter(({ statuses }) => statuses.includes('202')).map(labelOf)
  return writes.length === 0
    ? []
    : [
        {
          fact: `${someOf(writes)} can respond 202.`,
          question: `${capitalized(adviseOnSettle(202))}.`,
        },
      ]
}

function labelOf(operation: Operation): string {
  return `${operation.method} ${fullPath(operation)}`
}

const FEW = 5

function someOf(texts: readonly string[]): string {
  const all = [...new Set(texts)]
  return all.slice(0, FEW).join(', ') + (all.length > FEW ? ` and ${all.length - FEW} more` : '')
}
