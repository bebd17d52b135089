/**
 * The section `routes` of the configuration: the keys of a route, and the checks across keys and
 * routes.
 */
import { METHODS } from 'node:http'
import * as z from 'zod'
import { buffer } from './buffer.ts'
import {
  keyStartOf,
  parsePath,
  parseScope,
  valuesLike,
  type NamedSegment,
  type PatternError,
} from './pattern.ts'
import { choice, duration, list, mapping, ONCE, report, yesOrNo } from './values.ts'
import { parseDeclared } from './declare.ts'

/** Text that `parse` accepts. `error` is for a value that is no text. */
function parsedBy(parse: (text: string) => object | PatternError, error: string) {
  return z.string({ error }).superRefine((text, context) => {
    const parsed = parse(text)
    if ('error' in parsed) context.addIssue(parsed.error)
  })
}

const pathPattern = parsedBy(parsePath, 'must be a path pattern such as /jobs/{job}/**')
const scopeTemplate = parsedBy(parseScope, 'must be a scope such as /jobs/{job}')
const declaredPattern = parsedBy(parseDeclared, 'must be a scope pattern such as /jobs/{job:int}')
const expression = parsedBy(valuesLike, 'must be a regular expression, such as [a-z0-9-]{1,40}')

/** The methods that count as reads. A route that lists GET treats GET and HEAD as writes. */
export const READS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS', 'TRACE'])
export const WRITES = METHODS.filter((method) => method !== 'CONNECT' && !READS.has(method))
const FENCED_METHOD =
  'must be a method that writes, such as PUT, DELETE or MKCOL, or GET if GET and HEAD write here, too; OPTIONS and TRACE are never fenced, and CONNECT is always refused'
const fencedMethod = z
  .string({ error: FENCED_METHOD })
  .toUpperCase()
  .refine((method) => method === 'GET' || WRITES.includes(method), { error: FENCED_METHOD })

/**
 * The characters that `allow` may list. Servers interpret them differently in a path, or RFC 3986
 * does not allow them there unencoded. `.` stands for a final dot.
 */
const ALLOWABLE = Array.from('/\\;?#%"<>[]^`{|}.')

/** Characters that are refused even if they are encoded, unless the route allows them. */
const REFUSED = ['\\', ';', '?', '#']

const STATUS = 'must be a status from 200 to 599'
export const statuses = z.array(z.int({ error: STATUS }).min(200, STATUS).max(599, STATUS), {
  error: 'must be a list of statuses, such as [200, 201]',
})

const DECLARE = "must be a list of scope patterns, such as ['/jobs/{job:int}']"
const CLIENT_ERROR = 'must be a status from 400 to 499, such as 412'

const route = mapping({
  path: pathPattern,
  segments: z
    .record(z.string(), expression, { error: 'must have names from the path as its keys' })
    .optional(),
  methods: list(fencedMethod, 'must be a list of methods; omit it to match every write').optional(),
  scope: scopeTemplate.optional(),
  declare: list(declaredPattern, DECLARE).optional(),
  missingToken: choice('reject', 'pass').default('reject'),
  missingScope: choice('reject', 'pass').optional(),
  staleStatus: z
    .int({ error: CLIENT_ERROR })
    .min(400, CLIENT_ERROR)
    .max(499, CLIENT_ERROR)
    .optional(),
  forwardToken: choice('normalized', 'verbatim').optional(),
  repeat: choice('many', 'once').default('many'),
  mode: choice('enforce', 'observe', 'pass').default('enforce'),
  settle: duration(0).optional(),
  settleAfter: statuses.optional(),
  noSettleAfter: statuses.optional(),
  onTakeover: choice('abort', 'finish').optional(),
  buffer: buffer.optional(),
  paths: choice('strict', 'literal').optional(),
  caseInsensitive: yesOrNo().default(false),
  allow: z
    .array(z.enum(ALLOWABLE, { error: `must be one of ${ALLOWABLE.join(' ')}` }), {
      error: `must be a list of single characters from ${ALLOWABLE.join(' ')}`,
    })
    .default([]),
})

/** The keys that the cross-key checks need. Those checks run even if other keys are invalid. */
const Patterns = z.object({
  path: z.string(),
  segments: z.record(z.string(), z.unknown()).optional(),
  scope: z.string().optional(),
  declare: z.array(z.string()).optional(),
  allow: z.array(z.string()),
})

const checkedRoute = route.superRefine(
  (settings, context) => {
    const pattern = parsePath(settings.path)
    if ('error' in pattern) return
    const names = new Map<string, NamedSegment>()
    for (const segment of pattern.segments)
      if (segment.kind === 'name') names.set(segment.name, segment)
    checkCharacters(settings, context)
    checkUnfenced(settings, context)
    checkMissingScope(settings, context)
    checkLiteral(settings, context)
    checkSegments(settings, names, context)
    if (settings.scope !== undefined) checkScope(settings.scope, names, context)
    else if (hasOwnScope(settings) && pattern.segments.some(({ kind }) => kind === 'any')) {
      const message =
        'must be given, because the path has a *, which has no name that a scope could use'
      report(context, ['scope'], message)
    }
  },
  { when: ({ value, issues }) => issues.length === 0 || Patterns.safeParse(value, ONCE).success },
)

type Names = ReadonlyMap<string, NamedSegment>

function checkCharacters({ path, allow }: RouteSettings, context: z.RefinementCtx): void {
  for (const character of REFUSED) {
    // Searching the whole pattern is safe, because types and names contain none of these
    // characters.
    if (!path.includes(character) || allow.includes(character)) continue
    const message = `never matches: a target with ${character} is refused, unless allow lists it`
    report(context, ['path'], message)
  }
}

function checkUnfenced(settings: RouteSettings, context: z.RefinementCtx): void {
  if (settings.mode !== 'pass') return
  const waits = ['settle', 'settleAfter', 'noSettleAfter'] as const
  for (const key of ['declare', 'staleStatus', ...waits, 'onTakeover', 'buffer'] as const) {
    if (settings[key] === undefined) continue
    report(context, [key], 'has no effect with mode: pass, which fences nothing; remove it')
  }
}

function checkMissingScope(settings: RouteSettings, context: z.RefinementCtx): void {
  if (settings.missingScope === undefined || settings.declare !== undefined) return
  report(context, ['missingScope'], 'has no effect without declare; remove it')
}

function checkLiteral(settings: RouteSettings, context: z.RefinementCtx): void {
  if (settings.paths !== 'literal') return
  const scope = hasOwnScope(settings) ? scopeTemplateOf(settings) : undefined
  if (keyStartOf({ ...settings, scope }) !== undefined) return
  const message =
    'has no effect: it applies to the key after the segments that make the scope, and their number must be fixed; use a path such as /{bucket}/{job}/**'
  report(context, ['paths'], message)
}

function checkSegments(
  { segments = {}, declare = [] }: RouteSettings,
  names: Names,
  context: z.RefinementCtx,
): void {
  const declared = declare
    .map(parseDeclared)
    .flatMap((pattern) => ('error' in pattern ? [] : pattern.segments))
    .filter((segment) => segment.kind === 'name')
  for (const name of Object.keys(segments)) {
    const uses = [...names.values(), ...declared].filter((segment) => segment.name === name)
    const typed = uses.find(({ type }) => type !== undefined)
    if (uses.length === 0) report(context, ['segments', name], unknownName(name, names))
    else if (typed?.type !== undefined) {
      const place = declared.includes(typed) ? 'declare' : 'the path'
      const message = `must not name {${name}:${typed.type}}, which already has a type in ${place}`
      report(context, ['segments', name], message)
    }
  }
}

function checkScope(scope: string, names: Names, context: z.RefinementCtx): void {
  const parts = parseScope(scope)
  if ('error' in parts) return
  for (const part of parts) {
    if (part.kind !== 'path' || names.has(part.name)) continue
    report(context, ['scope'], unknownName(part.name, names))
  }
}

function unknownName(name: string, names: Names): string {
  const known = names.size === 0 ? 'has none' : `has {${[...names.keys()].join('}, {')}}`
  return `{${name}} is not a name in the path, which ${known}`
}

type RouteSettings = z.output<typeof route>

/**
 * Whether the route derives a scope from the request. A route with `declare` does so only if it
 * also has `scope`.
 */
export function hasOwnScope({ mode, scope, declare }: RouteSettings): boolean {
  return mode !== 'pass' && (scope !== undefined || declare === undefined)
}

/**
 * The scope of a route. The default is its path without the types of names and without a final
 * `/**`.
 */
export function scopeTemplateOf({ path, scope }: Pick<RouteSettings, 'path' | 'scope'>): string {
  return scope ?? (path.replace(/\/\*\*$/, '').replace(/\{([^}:*]*)[^}]*\}/g, '{$1}') || '/')
}

/**
 * Reports each route that never matches, because an earlier route with an equivalent path takes all
 * its writes. A wider path may shadow a route on purpose, so `check` only warns of that case.
 */
function checkRepeated(all: readonly RouteSettings[], context: z.RefinementCtx): void {
  const byShape = new Map<string, (Methods & { index: number })[]>()
  for (const [index, { path, caseInsensitive, methods }] of all.entries()) {
    // Types make no difference: a value that does not fit is refused, and no later route is tried.
    const shape = `${caseInsensitive} ${path.replace(/\{[^}*]*(\**)\}/g, '*$1')}`
    const earlier = byShape.get(shape) ?? []
    const first = earlier.find((one) => coversMethods(one, { methods }))
    if (first === undefined) byShape.set(shape, [...earlier, { index, methods }])
    else {
      const message = `never matches: routes[${first.index}] already matches all of its writes`
      report(context, [index, 'path'], message)
    }
  }
}

interface Methods {
  readonly methods?: readonly string[] | undefined
}

/** Whether `earlier` matches every method that `later` matches. */
export function coversMethods(earlier: Methods, later: Methods): boolean {
  if (earlier.methods === undefined) return later.methods?.includes('GET') !== true
  return later.methods?.every((method) => earlier.methods?.includes(method)) ?? false
}

const CHANGE_ID = 'must be the id from the refusal of a change of the routes, such as r1a2b3c4d'
export const changeId = z.string({ error: CHANGE_ID }).regex(/^r[0-9a-f]{8}$/, { error: CHANGE_ID })

export const MAX_ROUTES = 20_000

const ROUTES = 'must be a list of at least one route, each with a path such as /jobs/{job}/**'

const checkedRoutes = (all: z.ZodArray<typeof checkedRoute>) =>
  all.max(MAX_ROUTES, `must have at most ${MAX_ROUTES} routes`).superRefine(checkRepeated)

export const routes = checkedRoutes(list(checkedRoute, ROUTES))

/**
 * The schema of `routes` with `--observe`. The list may be empty, because the user has yet to find
 * the routes.
 */
export const optionalRoutes = () => checkedRoutes(z.array(checkedRoute, { error: ROUTES }))
