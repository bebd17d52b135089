/**
 * Loads the configuration. The schema uses the keys and units of the file, and defines the types, defaults,
 * environment variable names and error messages. Components get a complete Config, and never read a source of
 * settings themselves.
 */
import { METHODS } from 'node:http'
import { isIP } from 'node:net'
import { dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import * as z from 'zod'
import { $ZodArray, $ZodDiscriminatedUnion, $ZodObject } from 'zod/v4/core'
import { formatDuration, MAX_DURATION_MS } from '../base/duration.ts'
import {
  address,
  addressOrIp,
  upstreamUrl,
  choice,
  count,
  days,
  duration,
  list,
  mapping,
  megabytes,
  origin,
  addressOrSocket,
  report,
  socketPathIn,
  yesOrNo,
} from './values.ts'
import { describeFound, formatPath, nearest, type ConfigError } from './errors.ts'
import { HEADER_NAME, parsePath, parseScope, valuesLike, type NamedSegment } from './pattern.ts'
import { withoutPassword } from './postgres-url.ts'
import { DEFAULT_SETTLE_MS, longestWaitMs } from './settle.ts'
import { gather, type RawSettings, type Key, type Sources } from './sources.ts'
import { store, STORE_TYPES, STORES } from './store.ts'
import { clientTls, serverTls } from './tls.ts'

export type Config = DeepReadonly<ReturnType<typeof complete>>
export type Route = Config['routes'][number]

/**
 * A Config in the keys and units of the file. It can be printed and loaded again, except that passwords in URLs
 * are masked.
 */
export type FileSettings = z.input<typeof Settings>

export type Loaded =
  | { readonly ok: true; readonly config: Config; readonly settings: FileSettings }
  | { readonly ok: false; readonly errors: readonly ConfigError[] }

/**
 * Reads all sources, and reports all errors at once. Flags override the environment, which overrides the file,
 * which overrides the defaults.
 */
export function loadConfig(sources: Sources): Loaded {
  const { given, errors } = gather(sources, KEYS)
  if (given === undefined) return { ok: false, errors }
  const parsed = Settings.safeParse(given.settings, ONCE)
  if (!parsed.success) {
    const found = parsed.error.issues.flatMap((issue) => explain(issue, given))
    return { ok: false, errors: [...errors, ...found] }
  }
  if (errors.length > 0) return { ok: false, errors }
  const settings = fillIn(parsed.data)
  return {
    ok: true,
    config: complete(settings),
    // Computed on demand, because it is only used for display.
    get settings() {
      return z.encode(Settings, hideSecrets(settings))
    },
  }
}

/** Parse options. Without them zod compiles a parser, which takes longer than parsing one configuration. */
const ONCE = { jitless: true }

/** The data directory of a process, and the source that set it. */
export interface DataFolder {
  readonly path: string
  readonly from: string
}

/**
 * Finds the data directory in `sources`, ignoring errors in other settings. Returns undefined if they do not
 * set it, or an error if the file cannot be read.
 */
export function dataFolderOf(sources: Sources): DataFolder | ConfigError | undefined {
  if (sources.flags.data !== undefined) return { path: sources.flags.data, from: '--data' }
  const { given, errors } = gather({ ...sources, lenient: true }, KEYS)
  if (given === undefined) return errors[0]
  const named = (...path: string[]) => {
    const value = valueAt(given.settings, path)
    return typeof value === 'string' && value !== '' ? { path: value, from: given.from(path) } : undefined // prettier-ignore
  }
  const store = storeType(given) === 'sqlite' ? named('store', 'path') : undefined
  return named('data') ?? (store && { ...store, path: dirname(store.path) })
}

/** The default data directory, relative to the working directory. */
export const DATA = 'data'

// Routes

const pathPattern = z
  .string({ error: 'must be a path pattern such as /jobs/{job}/**' })
  .superRefine((path, context) => {
    const pattern = parsePath(path)
    if ('error' in pattern) context.addIssue(pattern.error)
  })

const scopeTemplate = z
  .string({ error: 'must be a scope such as /jobs/{job}' })
  .superRefine((scope, context) => {
    const parts = parseScope(scope)
    if ('error' in parts) context.addIssue(parts.error)
  })

/** Methods that only read, unless a route lists GET. */
export const READS: ReadonlySet<string> = new Set(['GET', 'HEAD', 'OPTIONS', 'TRACE'])
const WRITES = METHODS.filter((method) => method !== 'CONNECT' && !READS.has(method))
const FENCED_METHOD = 'must be a method that writes, such as PUT, DELETE or MKCOL, or GET if GET and HEAD write here, too; OPTIONS and TRACE are never fenced, and CONNECT is always refused' // prettier-ignore
const fencedMethod = z
  .string({ error: FENCED_METHOD })
  .toUpperCase()
  .refine((method) => method === 'GET' || WRITES.includes(method), { error: FENCED_METHOD })

/** Characters that servers read differently in a path, or that RFC 3986 does not allow there unencoded. */
const ALLOWABLE = Array.from('/\\;?#%"<>[]^`{|}')

/** Characters that are refused even if they are encoded, unless the route allows them. */
const REFUSED = ['\\', ';', '?', '#']

const EXPRESSION = 'must be a regular expression, such as [a-z0-9-]{1,40}'
const expression = z.string({ error: EXPRESSION }).superRefine((text, context) => {
  const values = valuesLike(text)
  if ('error' in values) context.addIssue(values.error)
})

const STATUS = 'must be a status from 200 to 599'
const statuses = z.array(z.int({ error: STATUS }).min(200, STATUS).max(599, STATUS), {
  error: 'must be a list of statuses, such as [202, 502, 504], or [] for none',
})

const route = mapping({
  path: pathPattern,
  segments: z
    .record(z.string(), expression, { error: 'must have names from the path as its keys' })
    .optional(),
  methods: list(fencedMethod, 'must be a list of methods; omit it to match every write').optional(),
  scope: scopeTemplate.optional(),
  missingToken: choice('reject', 'pass').default('reject'),
  repeat: choice('many', 'once').default('many'),
  mode: choice('enforce', 'observe', 'pass').default('enforce'),
  settle: duration(0).optional(),
  settleAfter: statuses.optional(),
  onTakeover: choice('abort', 'finish').optional(),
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
    checkSegments(settings, names, context)
    if (settings.scope !== undefined) checkScope(settings.scope, names, context)
    else if (settings.mode !== 'pass' && pattern.segments.some(({ kind }) => kind === 'any')) {
      const message = 'must be given, because the path has a *, which has no name that a scope could use' // prettier-ignore
      report(context, ['scope'], message)
    }
  },
  { when: ({ value }) => Patterns.safeParse(value, ONCE).success },
)

type Names = ReadonlyMap<string, NamedSegment>

function checkCharacters({ path, allow }: RouteSettings, context: z.RefinementCtx): void {
  for (const character of REFUSED) {
    // Types and names contain none of these.
    if (!path.includes(character) || allow.includes(character)) continue
    const message = `never matches: a target with ${character} is refused, unless allow lists it`
    report(context, ['path'], message)
  }
}

function checkUnfenced(settings: RouteSettings, context: z.RefinementCtx): void {
  if (settings.mode !== 'pass') return
  for (const key of ['settle', 'settleAfter', 'onTakeover'] as const) {
    if (settings[key] === undefined) continue
    report(context, [key], 'has no effect with mode: pass, which fences nothing; remove it')
  }
}

function checkSegments(
  { segments = {} }: RouteSettings,
  names: Names,
  context: z.RefinementCtx,
): void {
  for (const name of Object.keys(segments)) {
    const type = names.get(name)?.type
    if (!names.has(name)) report(context, ['segments', name], unknownName(name, names))
    else if (type !== undefined) {
      const message = `must not name {${name}:${type}}, which already has a type in the path`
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

/** The scope of a route. The default is its path without the types of names and without a final `/**`. */
function scopeOf({ path, scope }: RouteSettings): string {
  return scope ?? (path.replace(/\/\*\*$/, '').replace(/\{([^}:*]*)[^}]*\}/g, '{$1}') || '/')
}

/**
 * Whether `earlier` matches every write that `later` matches. Only routes with equal paths are compared. A
 * wider path may shadow a route on purpose, so `check` only warns of that.
 */
function covers(earlier: RouteSettings, later: RouteSettings): boolean {
  // Types make no difference: a value that does not fit is refused, and no later route is tried.
  const shape = ({ path }: RouteSettings) => path.replace(/\{[^}*]*(\**)\}/g, '*$1')
  return (
    shape(earlier) === shape(later) &&
    earlier.caseInsensitive === later.caseInsensitive &&
    coversMethods(earlier, later)
  )
}

interface Methods {
  readonly methods?: readonly string[] | undefined
}

/** Whether `earlier` matches every method that `later` matches. */
export function coversMethods(earlier: Methods, later: Methods): boolean {
  if (earlier.methods === undefined) return later.methods?.includes('GET') !== true
  return later.methods?.every((method) => earlier.methods?.includes(method)) ?? false
}

const ROUTES = 'must be a list of at least one route, each with a path such as /jobs/{job}/**'
const routes = list(checkedRoute, ROUTES).superRefine((all, context) => {
  for (const [i, later] of all.entries()) {
    const first = all.findIndex((earlier) => covers(earlier, later))
    if (first === i) continue
    const message = `never matches: routes[${first}] already matches all of its writes`
    report(context, [i, 'path'], message)
  }
})

// Leases

const PREFIX = 'must be a path such as /_fencing: segments of letters, digits, . _ ~ and -'

const leases = mapping(
  {
    prefix: z
      .string({ error: PREFIX })
      .regex(/^(\/(?!\.{1,2}(\/|$))[A-Za-z0-9._~-]+)+$/, { error: PREFIX })
      .default('/_fencing'),
    minTtl: duration(1).prefault('100ms'),
    maxTtl: duration(1).prefault('24h'),
    defaultTtl: duration(1).prefault('15s'),
    maxWaiting: count(0).default(1024),
  },
  'must be {}, which turns leases on, or have keys such as maxTtl',
).superRefine(({ minTtl, maxTtl, defaultTtl }, context) => {
  const wrong = (key: string, message: string) => report(context, [key], message)
  if (minTtl > maxTtl)
    wrong('minTtl', `must not be above maxTtl, which is ${formatDuration(maxTtl)}`)
  else if (defaultTtl < minTtl || defaultTtl > maxTtl) {
    const range = `from minTtl to maxTtl: ${formatDuration(minTtl)} to ${formatDuration(maxTtl)}`
    wrong('defaultTtl', `must be ${range}`)
  }
})

// Top-level settings

const ADDRESS = 'must be host:port, such as 127.0.0.1:8080, [::1]:8080, or 0.0.0.0:8080 for every address' // prettier-ignore
const LISTEN = `${ADDRESS}; or a Unix socket, unix:/run/jobs/fence.sock, with a path of up to 107 bytes`
const UPSTREAM = 'must be an origin, http://host:port or https://host:port, without path, query or credentials, because the target of each request is forwarded unchanged; or a Unix socket, unix:/run/jobs/api.sock, with a path of up to 107 bytes' // prettier-ignore

const PROXY =
  "must be an IP address or a network, such as 10.0.0.7 or 10.0.0.0/8, or 'unix:', in quotes, for every client of a Unix socket"
const trustedProxy = z.string({ error: PROXY }).refine(isProxy, { error: PROXY })

function isProxy(text: string): boolean {
  const [address = '', bits, ...rest] = text.split('/')
  const family = isIP(address)
  if (family === 0 || rest.length > 0) return text === 'unix:'
  return bits === undefined || (/^(0|[1-9][0-9]{0,2})$/.test(bits) && Number(bits) <= (family === 4 ? 32 : 128)) // prettier-ignore
}

/** Headers that have another meaning, and so cannot carry the token. */
const RESERVED_HEADERS = [
  ...['authorization', 'connection', 'content-.*', 'cookie', 'destination', 'expect'],
  ...['fencing-(result|scope)', 'host', 'keep-alive', 'max-forwards', 'proxy-.*', 'te', 'trailer'],
  ...['transfer-encoding', 'upgrade', 'via', 'x-forwarded-.*', 'x-request-id'],
]
const IS_RESERVED = new RegExp(`^(${RESERVED_HEADERS.join('|')})$`, 'i')
const HEADER = 'must be the name of a header with no other meaning, such as Fencing-Token'

const COLLECTOR = 'must be the origin of an OpenTelemetry collector that accepts OTLP over HTTP, such as http://127.0.0.1:4318; spans go to /v1/traces there' // prettier-ignore
const FOLDER = 'must be the path of a folder'
const ADVERTISED =
  'must name one address at which the other replicas reach this one, such as 10.0.0.7:8080; the port defaults to that of listen'

/** Wildcard addresses: 0.0.0.0, :: and its longer forms. */
const EVERY_ADDRESS = /^[0.:]+$/

const SETTLE = 'must be given if replicas share the store: choose more than the longest time that the API works on one request, including the time in its queue' // prettier-ignore

/** These detect missing settings that a shared store requires, even if other settings are invalid. */
const SharedStore = z.object({ type: z.enum(['postgres', 'etcd']) })
const LacksSettle = z.object({
  store: SharedStore,
  fence: z.object({ settle: z.undefined().optional() }),
})
const LacksAdvertise = z.object({
  store: SharedStore,
  leases: z.object({}),
  listen: z.union([
    z.object({ host: z.string().regex(EVERY_ADDRESS) }),
    z.object({ path: z.string() }),
  ]),
  advertise: z.undefined().optional(),
})

const Settings = mapping({
  listen: addressOrSocket(LISTEN).prefault('0.0.0.0:8080'),
  tls: serverTls.exactOptional(),
  admin: address(ADDRESS).prefault('127.0.0.1:9901'),
  advertise: addressOrIp(ADVERTISED)
    .refine(({ host }) => !EVERY_ADDRESS.test(host), { error: ADVERTISED })
    .optional(),
  trustedProxies: list(trustedProxy, 'must be a list of IP addresses and networks').optional(),
  clientTimeout: duration(1).prefault('30s'),
  shutdownTimeout: duration(0).prefault('30s'),
  upstream: mapping({
    url: upstreamUrl(UPSTREAM),
    tls: clientTls.exactOptional(),
    responseTimeout: duration(1).prefault('60s'),
    maxConnections: count(1).default(256),
    maxReads: count(1).default(1024),
    maxPinnedConnections: count(1).default(1024),
    keepAlive: duration(1).prefault('1s'),
  }).prefault({} as { url: string }),
  token: mapping({
    header: z
      .string({ error: HEADER })
      .refine((name) => HEADER_NAME.test(name) && !IS_RESERVED.test(name), { error: HEADER })
      .default('Fencing-Token'),
  }).prefault({}),
  store: store.prefault({}),
  data: z.string({ error: FOLDER }).min(1, { error: FOLDER }).optional(),
  history: mapping({
    keep: days().prefault('30d'),
    maxSize: megabytes(1).prefault('64MB'),
  }).prefault({}),
  fence: mapping({
    takeoverTimeout: duration(0).optional(),
    settle: duration(0).optional(),
    settleAfter: statuses.default([202, 502, 504]),
    maxWaiting: count(0).default(1024),
  }).prefault({}),
  leases: leases.optional(),
  routes,
  unmatchedWrites: choice('reject', 'pass').default('reject'),
  telemetry: mapping({ otlp: origin(COLLECTOR) }).exactOptional(),
  log: mapping({
    level: choice('trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent').default('info'),
  }).prefault({}),
})
  .superRefine((settings, context) => {
    const { listen, admin, token, upstream } = settings
    if ('port' in listen && listen.port !== 0 && isDeepStrictEqual(listen, admin)) {
      const message = 'must differ from listen'
      report(context, ['admin'], message)
    }
    if (upstream.tls !== undefined && !upstream.url.startsWith('https:')) {
      report(context, ['upstream', 'tls'], 'must not be given, unless upstream.url begins with https://') // prettier-ignore
    }
    for (const [i, { scope = '' }] of settings.routes.entries()) {
      const parts = parseScope(scope)
      const header = token.header.toLowerCase()
      if ('error' in parts) continue
      if (!parts.some((part) => part.kind === 'header' && part.name === header)) continue
      const message = 'must not use the token, because every token would then have its own scope'
      report(context, ['routes', i, 'scope'], message)
    }
  })
  .superRefine((_, context) => report(context, ['fence', 'settle'], SETTLE), {
    when: ({ value }) => LacksSettle.safeParse(value, ONCE).success,
  })
  .superRefine((_, context) => report(context, ['advertise'], ADVERTISED), {
    when: ({ value }) => LacksAdvertise.safeParse(value, ONCE).success,
  })

/** Fills in the defaults that depend on other settings. */
function fillIn(settings: z.output<typeof Settings>) {
  const { listen } = settings
  const routes = settings.routes.map((route) =>
    route.mode === 'pass' ? route : { ...route, scope: scopeOf(route) },
  )
  const takeoverTimeout = settings.fence.takeoverTimeout ?? defaultTakeoverTimeoutMs(settings)
  const others = { ...settings, routes, fence: { ...settings.fence, takeoverTimeout } }
  if (settings.store.type === 'postgres' || settings.store.type === 'etcd') {
    return {
      ...others,
      store: settings.store,
      data: settings.data ?? DATA,
      advertise: settings.advertise ?? ('path' in listen || EVERY_ADDRESS.test(listen.host) ? undefined : listen), // prettier-ignore
    }
  }
  const path = settings.store.path ?? join(settings.data ?? DATA, 'fence.db')
  return {
    ...others,
    store: { ...settings.store, type: 'sqlite' as const, path },
    data: settings.data ?? dirname(path),
  }
}

/** Outlasts the longest wait for older writes, with time to spare for the commits. */
function defaultTakeoverTimeoutMs(settings: z.output<typeof Settings>): number {
  const { upstream, store, fence, routes } = settings
  const waitMs = longestWaitMs({
    upstream: { responseTimeoutMs: upstream.responseTimeout },
    store: 'sessionTtl' in store ? completeStore(store) : { type: 'sqlite' },
    fence: settleOf(fence),
    routes,
  })
  return Math.min(Math.max(30_000, waitMs + 5_000), MAX_DURATION_MS)
}

/** `fillIn` leaves `settle` unset, because no explicit value is equivalent to its default. */
function settleOf({ settle, settleAfter }: z.output<typeof Settings>['fence']) {
  return {
    settleMs: settle ?? DEFAULT_SETTLE_MS,
    isSettleConfigured: settle !== undefined,
    settleAfter,
  }
}

function hideSecrets(settings: ReturnType<typeof fillIn>): z.output<typeof Settings> {
  const { store } = settings
  if (store.type !== 'postgres' || store.url === undefined) return settings
  return { ...settings, store: { ...store, url: withoutPassword(store.url) } }
}

function complete(settings: ReturnType<typeof fillIn>) {
  // prettier-ignore
  const { listen, admin, upstream, token, store, fence, leases, unmatchedWrites, log } = settings
  const socket = socketPathIn(upstream.url)
  return {
    /** The data port: an address, or the path of a Unix socket. */
    listen,
    /** The files for TLS on the data port. Clients need a certificate if there is a `clientCa`. */
    tls: settings.tls,
    /**
     * Where other replicas reach the data port. Port 0 means the port that `listen` is bound to. Undefined if
     * there are no other replicas, or if they do not need it.
     */
    advertise: settings.advertise,
    admin,
    /** IP addresses and networks whose forwarding headers are trusted; `unix:` for Unix sockets. */
    trustedProxies: settings.trustedProxies ?? [],
    /** The longest wait for a request head, and between two chunks of a body. */
    clientTimeoutMs: settings.clientTimeout,
    shutdownTimeoutMs: settings.shutdownTimeout,
    upstream: {
      /** An origin, such as `http://127.0.0.1:9000`. */
      url: socket === undefined ? upstream.url : 'http://localhost',
      /** The upstream's Unix socket, if it has one. */
      socketPath: socket,
      /** Undefined if all TLS settings are the defaults. */
      tls: upstream.tls,
      responseTimeoutMs: upstream.responseTimeout,
      /** Connections for writes. */
      maxConnections: upstream.maxConnections,
      /** Connections for reads. */
      maxReads: upstream.maxReads,
      maxPinnedConnections: upstream.maxPinnedConnections,
      keepAliveMs: upstream.keepAlive,
    },
    token,
    store: completeStore(store),
    /** The data directory. */
    data: settings.data,
    history: {
      keepMs: settings.history.keep,
      maxBytes: settings.history.maxSize,
    },
    fence: {
      takeoverTimeoutMs: fence.takeoverTimeout,
      ...settleOf(fence),
      /** Per scope. */
      maxWaiting: fence.maxWaiting,
    },
    /** Undefined if there is no lease service, because tokens come from elsewhere. */
    leases: leases && {
      /** The path of the service, without a final slash. */
      prefix: leases.prefix,
      minTtlMs: leases.minTtl,
      maxTtlMs: leases.maxTtl,
      defaultTtlMs: leases.defaultTtl,
      /** Per scope. */
      maxWaiting: leases.maxWaiting,
    },
    /** The first match wins. `methods` are in upper case, and GET includes HEAD. */
    routes: settings.routes,
    unmatchedWrites,
    /** The origin that receives spans. Undefined if tracing is off. */
    telemetry: settings.telemetry,
    log,
  }
}

function completeStore(store: ReturnType<typeof fillIn>['store']) {
  if (store.type === 'sqlite') return store
  const { sessionTtl, ...others } = store
  return { ...others, sessionTtlMs: sessionTtl }
}

type DeepReadonly<T> = T extends object ? { readonly [K in keyof T]: DeepReadonly<T[K]> } : T

// From the schema to names and words

/** Removes any default and `optional` from a schema. */
function unwrap(schema: z.core.$ZodType): z.core.$ZodType {
  const optional =
    schema instanceof z.ZodDefault ||
    schema instanceof z.ZodPrefault ||
    schema instanceof z.ZodOptional ||
    schema instanceof z.ZodExactOptional
  return optional ? unwrap(schema.unwrap()) : schema
}

function shapeOf(schema: z.core.$ZodType): Readonly<Record<string, z.core.$ZodType>> | undefined {
  if (schema instanceof $ZodDiscriminatedUnion) {
    const options = schema._zod.def.options.map((option) => Object.entries(shapeOf(option) ?? {}))
    return Object.fromEntries(options.flat())
  }
  return schema instanceof $ZodObject ? schema._zod.def.shape : undefined
}

/** The settings below `schema` that an environment variable can set: all except lists of mappings. */
function keysOf(schema: z.core.$ZodType, path: readonly string[] = []): Key[] {
  const inner = unwrap(schema)
  const shape = shapeOf(inner)
  if (shape !== undefined) {
    return Object.entries(shape).flatMap(([key, value]) => keysOf(value, [...path, key]))
  }
  if (inner instanceof z.ZodArray && shapeOf(inner.element) !== undefined) return []
  return [{ path, fromText: (text) => fromText(inner, text) }]
}

/** Converts the text of an environment variable to the type that `schema` expects. */
function fromText(schema: z.core.$ZodType, text: string): unknown {
  if (schema instanceof z.ZodArray) {
    if (text === '[]') return []
    return text.split(',').map((item) => fromText(schema.element, item.trim()))
  }
  if (schema instanceof z.ZodNumber && /^[0-9]+$/.test(text)) return Number(text)
  if (schema instanceof z.ZodBoolean && /^(true|false)$/.test(text)) return text === 'true'
  return text
}

const KEYS = keysOf(Settings)

function schemaBelow(schema: z.core.$ZodType, key: PropertyKey): z.core.$ZodType | undefined {
  if (schema instanceof $ZodArray) return schema._zod.def.element
  return shapeOf(schema)?.[String(key)]
}

/** The keys of the mapping at `path`. */
function namesAt(path: readonly PropertyKey[]): string[] {
  let schema: z.core.$ZodType | undefined = Settings
  for (const key of path) schema = schema && schemaBelow(unwrap(schema), key)
  return Object.keys((schema && shapeOf(unwrap(schema))) ?? {})
}

function explain(issue: z.core.$ZodIssue, given: RawSettings): ConfigError[] {
  if (issue.code === 'unrecognized_keys') {
    return issue.keys.map((key) => unknownKey([...issue.path, key], given))
  }
  const value = valueAt(given.settings, issue.path)
  return [
    {
      path: formatPath(issue.path),
      from: value === undefined ? '' : given.from(issue.path),
      found: describeFound(value),
      allowed: issue.message,
    },
  ]
}

function unknownKey(path: readonly PropertyKey[], given: RawSettings): ConfigError {
  const key = String(path.at(-1))
  const isOfStore = path.length === 2 && path[0] === 'store'
  const owners = isOfStore
    ? STORE_TYPES.filter((type) => Object.hasOwn(STORES[type].shape, key))
    : []
  if (owners.length > 0) {
    const allowed = `belongs to type ${owners.join(' or ')}; remove it, or change store.type, which is ${storeType(given)}`
    return { path: formatPath(path), from: given.from(path), found: '', allowed }
  }
  const names = isOfStore ? Object.keys(STORES[storeType(given)].shape) : namesAt(path.slice(0, -1))
  const elsewhere = KEYS.map((known) => formatPath(known.path))
  const near = nearest(key, names) ?? nearest(key, elsewhere)
  const hint = near === undefined ? '' : `did you mean ${near}? `
  const allowed = `unknown key; ${hint}known here are ${names.join(', ')}`
  return { path: formatPath(path), from: given.from(path), found: '', allowed }
}

function storeType({ settings }: RawSettings): keyof typeof STORES {
  const type = valueAt(settings, ['store', 'type'])
  return STORE_TYPES.find((known) => known === type) ?? 'sqlite'
}

function valueAt(settings: unknown, path: readonly PropertyKey[]): unknown {
  let value = settings
  for (const key of path) value = isIndexable(value) ? value[key] : undefined
  return value
}

function isIndexable(value: unknown): value is Record<PropertyKey, unknown> {
  return typeof value === 'object' && value !== null
}
