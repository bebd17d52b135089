/** Suggestions for writes to a resource that a configured route already fences. */
import { memoize } from '../../base/memoize.ts'
import type { Config, Route } from '../../config/config.ts'
import { ShapeIndex } from '../shape-index.ts'
import { compileShape, type Shape } from '../shape.ts'
import {
  compileAlone,
  createRouter,
  draft,
  MAX_CACHED_ROUTERS,
  toYaml,
  type Draft,
  type Router,
} from './draft.ts'
import type { Unroutable, Write } from './writes.ts'

/** Leaves room for a route that passes and a wide one. */
const MAX_EXTENSIONS = 4
/** More configured routes take too long to verify with. They match none of the writes, so they rarely matter. */
const MAX_VERIFIED_ROUTES = 100

const DELETES_SCOPES =
  'This write may delete resources that other routes fence. Give it a route that declares their scopes.'

/** The part of a route's path that decides its scope: `/jobs/{job}/**` for `/jobs/{job}/state`. */
interface Head {
  readonly route: Route
  readonly path: string
  /** Ignores case, because the upstream may do so. */
  readonly shape: Shape
}

export interface Summary {
  readonly heads: ShapeIndex<Head>
  /** The paths above the heads: `/` and `/jobs` for `/jobs/{job}`. */
  readonly parents: ShapeIndex<{ readonly shape: Shape }>
  /** Like `compileAlone`, but after the configured routes. */
  readonly compile: (yaml: string) => Router
  /** A path with such a character is refused unless every route that might match allows it, a new one too. */
  readonly allow: readonly string[]
}

const summaries = new WeakMap<Config['routes'], Summary>()

export function summarize({ routes }: Config): Summary {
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
export function extendRoutes(writes: readonly Write[], { heads, parents }: Summary) {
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
