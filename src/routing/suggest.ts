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
import { parse } from 'yaml'
import { memoize } from '../base/memoize.ts'
import { isReadOnly } from '../base/methods.ts'
import { READS, type Config, type Route } from '../config/config.ts'
import { valuesOf } from '../config/pattern.ts'
import { hasOwnScope, MAX_ROUTES, routes as routesSchema, scopeOf } from '../config/routes.ts'
import { ONCE } from '../config/values.ts'
import { RequestHeaders } from '../http/headers.ts'
import { foldCase, readPath } from '../http/target.ts'
import { Routes, type Resolution } from './route.ts'
import type { CompiledRoute } from './scope.ts'
import { ShapeIndex } from './shape-index.ts'
import { compileShape, type Shape } from './shape.ts'

export interface UnroutedWrite {
  readonly method: string
  /** As received, without the query. At most 300 characters, and one example for each path shape. */
  readonly path: string
  readonly isUpgrade: boolean
}

export interface RouteSuggestion {
  /** One line of YAML in flow style. It belongs after "- " at the end of `routes`, in the order returned. */
  readonly route: string
  /**
   * - `narrow`: a scope for each id.
   * - `wide`: one scope for everything below a prefix, which is safe and can be split.
   * - `pass`: methods that only read.
   */
  readonly kind: 'narrow' | 'wide' | 'pass'
  /** The scope of one of its writes. Absent for `pass`. */
  readonly scope?: string
}

interface Unroutable {
  readonly write: UnroutedWrite
  readonly detail: string
}

interface Suggestions {
  readonly routes: readonly RouteSuggestion[]
  /** Writes that no route can accept, or none that is known to be safe. */
  readonly unroutable: readonly Unroutable[]
}

/** A suggestion that is not verified yet. */
type Draft = Omit<RouteSuggestion, 'scope'>

interface Write extends UnroutedWrite {
  readonly original: UnroutedWrite
  readonly segments: readonly string[]
}

const MAX_SUGGESTIONS = 6
/** Leaves room for a route that passes and a wide one. */
const MAX_EXTENSIONS = 4
/** More configured routes take too long to verify with. They match none of the writes, so they rarely matter. */
const MAX_VERIFIED_ROUTES = 100
const MAX_CACHED_WRITES = 1000
const MAX_CACHED_ROUTERS = 16

const FULL = `The configuration cannot have more than ${MAX_ROUTES} routes. Merge some of them.`
const DELETES_SCOPES =
  'This write may delete resources that other routes fence. Give it a route that declares their scopes.'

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

/** An upgrade, or a GET that names another method in a header. */
function hasUnknownMethod({ method, isUpgrade }: UnroutedWrite): boolean {
  return isUpgrade || READS.has(method)
}

function listMethods(writes: readonly UnroutedWrite[]): string[] {
  const known = writes.filter((write) => !hasUnknownMethod(write))
  return [...new Set(known.map(({ method }) => method))].sort()
}

const splitPath = memoize(MAX_CACHED_WRITES, (target): readonly string[] => {
  const path = readPath(target)
  return 'detail' in path ? target.split('/').filter((text) => text !== '') : path.segments
})

// Configured routes

/** The part of a route's path that decides its scope: `/jobs/{job}/**` for `/jobs/{job}/state`. */
interface Head {
  readonly route: Route
  readonly path: string
  /** Ignores case, because the upstream may do so. */
  readonly shape: Shape
}

interface Summary {
  readonly heads: ShapeIndex<Head>
  /** The paths above the heads: `/` and `/jobs` for `/jobs/{job}`. */
  readonly parents: ShapeIndex<{ readonly shape: Shape }>
  /** Like `compileAlone`, but after the configured routes. */
  readonly compile: (yaml: string) => Router
  /** A path with such a character is refused unless every route that might match allows it, a new one too. */
  readonly allow: readonly string[]
}

const summaries = new WeakMap<Config['routes'], Summary>()

function summarize({ routes }: Config): Summary {
  const known = summaries.get(routes)
  if (known !== undefined) return known
  const heads = new Map<string, Head>()
  for (const route of routes) {
    if (route.mode === 'pass' || route.scope === undefined) continue
    const path = cutAfterScope(route.path, route.scope)
    if (heads.has(path)) continue
    const shape = { ...compileShape({ path, caseInsensitive: true }), rest: true }
    heads.set(path, { route, path, shape })
  }
  const allow = [...new Set(routes.flatMap((route) => route.allow))]
  const earlier = routes.length > MAX_VERIFIED_ROUTES ? [] : routes
  const summary = {
    heads: new ShapeIndex([...heads.values()]),
    parents: indexParents(heads.values()),
    compile: memoize(MAX_CACHED_ROUTERS, (yaml) => createRouter(yaml, earlier)),
    allow,
  }
  summaries.set(routes, summary)
  return summary
}

function indexParents(heads: Iterable<Head>): Summary['parents'] {
  const parents = new Map<string, { shape: Shape }>()
  for (const { shape } of heads) {
    for (let length = shape.wanted.length - 1; length >= 0; length--) {
      const wanted = shape.wanted.slice(0, length)
      const long = shape.long < length ? shape.long : -1
      const key = JSON.stringify([wanted, long])
      if (parents.has(key)) break
      parents.set(key, { shape: { ...shape, wanted, long, rest: false } })
    }
  }
  return new ShapeIndex([...parents.values()])
}

function cutAfterScope(path: string, scope: string): string {
  const segments = path.split('/').filter((text) => text !== '' && text !== '**')
  const last = segments.findLastIndex((text) => {
    const name = /\{([\w-]+)/.exec(text)?.[1]
    return name !== undefined && scope.includes(`{${name}}`)
  })
  const head = last === -1 ? segments : segments.slice(0, last + 1)
  // `/jobs/{job:int}.json` also fences the resource `/jobs/17`.
  return `/${head.join('/')}`.replace(/(:(?:int|uuid)\})\.\w+$/, '$1')
}

/** Gives each write to a resource that a configured route fences the scope of that route. */
function extendRoutes(writes: readonly Write[], { heads, parents }: Summary) {
  const tried = new Map<Head, { extension: Draft; router: Router }>()
  const extensions = new Set<Draft>()
  const unrelated: Write[] = []
  const unsafe: Unroutable[] = []
  for (const write of writes) {
    const [head] = heads
      .matching(write.segments)
      .sort((a, b) => b.shape.wanted.length - a.shape.wanted.length)
    if (head === undefined) {
      if (write.method === 'DELETE' && parents.matching(write.segments).length > 0)
        unsafe.push({ write: write.original, detail: DELETES_SCOPES })
      else unrelated.push(write)
      continue
    }
    if (!tried.has(head) && tried.size < MAX_EXTENSIONS) {
      const extension = extend(head)
      tried.set(head, {
        extension,
        router: compileAlone(toYaml(hasChildren(head, heads) ? [] : [extension])),
      })
    }
    const found = tried.get(head)
    if (found?.router.resolve(write).kind === 'write') extensions.add(found.extension)
    else {
      const detail = `The route ${head.route.path} may fence the same resource. If it does, give this write a route with the same scope.`
      unsafe.push({ write: write.original, detail })
    }
  }
  return { extensions: [...extensions], unrelated, unsafe }
}

/** Whether other scopes lie below a head. A route for all of its paths would be a second scope for their resources. */
function hasChildren({ shape: { wanted } }: Head, heads: ShapeIndex<Head>): boolean {
  const segments = wanted.map((text) => (typeof text === 'string' ? text : undefined))
  return heads.overlapping(segments, true).some(({ shape }) => shape.wanted.length > wanted.length)
}

function extend({ route, path }: Head): Draft {
  const { scope = '', segments = {}, caseInsensitive, allow } = route
  return draft(scope.includes('{') ? 'narrow' : 'wide', {
    path: path === '/' ? '/**' : `${path}/**`,
    scope,
    segments: Object.fromEntries(
      Object.entries(segments).filter(([name]) => path.includes(`{${name}}`)),
    ),
    caseInsensitive,
    allow,
  })
}

// New routes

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
function draftRoutes(writes: readonly Write[], { parents, allow }: Summary) {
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

// YAML and its verification

type Value = string | boolean | readonly string[] | Readonly<Record<string, string>>

/** Leaves out the settings that are false or empty. */
function draft(kind: Draft['kind'], settings: Readonly<Record<string, Value>>): Draft {
  const entries = Object.entries(settings)
    .map(([key, value]) => `${key}: ${formatValue(value)}`)
    .filter((entry) => !/: (?:false|\[\]|\{ {2}\})$/.test(entry))
  return { kind, route: `{ ${entries.join(', ')} }` }
}

function formatValue(value: Value): string {
  if (typeof value === 'boolean') return String(value)
  if (typeof value === 'string') return quote(value)
  if (Array.isArray(value)) return `[${value.map(quote).join(', ')}]`
  const entries = Object.entries(value).map(([key, text]) => `'${key}': ${quote(text)}`)
  return `{ ${entries.join(', ')} }`
}

/** A YAML scalar in printable ASCII. */
function quote(text: string): string {
  if (/^(?:pass|(?!TRUE|FALSE|NULL)[A-Z]+)$/.test(text)) return text
  if (/^[ -~]*$/.test(text)) return `'${text.replaceAll("'", "''")}'`
  const escape = (unit: string) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`
  return JSON.stringify(text).replace(/[^ -~]/g, escape)
}

function toYaml(drafts: readonly Draft[]): string {
  return drafts.map(({ route }) => `- ${route}\n`).join('')
}

interface Router {
  /** The routes from the text. */
  readonly added: readonly CompiledRoute[]
  resolve(write: UnroutedWrite): Resolution
}

const NO_HEADERS = new RequestHeaders([])

/** Loads a list of routes as the configuration would. If one is invalid, all are left out. */
function createRouter(yaml: string, earlier: readonly Route[]): Router {
  const parsed = routesSchema.safeParse(parse(yaml), ONCE).data ?? []
  const added = parsed.map((one) => (hasOwnScope(one) ? { ...one, scope: scopeOf(one) } : one))
  const routes = new Routes({ routes: [...earlier, ...added], tokenHeader: '' })
  // A long path with unusual characters can take a millisecond.
  const resolve = memoize(MAX_CACHED_WRITES, (line) => {
    const space = line.indexOf(' ')
    const [method, path] = [line.slice(0, space), line.slice(space + 1)]
    return method === ''
      ? routes.resolveUpgrade(path, NO_HEADERS)
      : routes.resolve(method, path, NO_HEADERS)
  })
  return {
    added: routes.all.slice(earlier.length),
    resolve: (write) => resolve(`${hasUnknownMethod(write) ? '' : write.method} ${write.path}`),
  }
}

const compileAlone = memoize(MAX_CACHED_ROUTERS, (yaml) => createRouter(yaml, []))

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
