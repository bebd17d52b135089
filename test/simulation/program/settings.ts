/** Draws the configuration of a history, and its versions after each reload. */
import type { FileSettings } from '../../../src/config/config.ts'
import type { Random } from '../../support/simulation/random.ts'
import type { Feature } from './features.ts'

/** The keys of a route, `fence` and `leases` that no history varies, and why the order of writes cannot depend on them. */
export const IRRELEVANT: Readonly<Record<string, string>> = {
  'routes[].segments': 'only restricts the values that match, which the routing tests cover',
  'routes[].caseInsensitive': 'only decides the name of a scope, which the routing tests cover',
  'routes[].paths': 'only decides which spellings match, which the routing tests cover',
  'routes[].allow': 'only decides which spellings match, which the routing tests cover',
  'leases.prefix': 'only moves the lease API to another path',
}

export const API_PORT = 9000
export const SCOPES = ['/jobs/1', '/jobs/2'] as const
export type Scope = (typeof SCOPES)[number]

export const portOf = (replica: number) => 8000 + replica
export const dataFolderOf = (replica: number) => `/data/${replica}`

/** `result` takes each token once. `current` is one resource, whose scope a reload can rename. */
export type RouteName = 'result' | 'jobs' | 'drafts' | 'bulk' | 'current' | 'watched' | 'adopted'

/** With the feature `sessionTtls`, each start draws one of these. */
export const SESSION_TTLS_MS = [2_000, 2_000, 5_000] as const

/** What no reload changes. */
export type Fixed = ReturnType<typeof drawFixed>

export function drawFixed(random: Random, features: ReadonlySet<Feature>) {
  const ttlsMs = features.has('sessionTtls') ? SESSION_TTLS_MS : [random.pick([2_000, 3_000])]
  return {
    features,
    replicas: features.has('single') ? 1 : random.pick([1, 2, 2, 3]),
    /** The longest of any replica, or 0 if the store is not shared. */
    sessionTtlMs: features.has('single') ? 0 : Math.max(...ttlsMs),
    maxConnections: random.pick([3, 8]),
    maxWaiting: random.pick([2, 1024, 1024]),
    staleStatus: random.pick([undefined, 412]),
    forwardToken: random.pick([undefined, 'verbatim' as const]),
    missingScope: random.pick([undefined, 'pass' as const]),
  }
}

/** The time limits. Undefined stands for the default. */
export type Limits = ReturnType<typeof drawLimits>

export function drawLimits(random: Random, features: ReadonlySet<Feature>) {
  const isAuto = features.has('autoSettle') && random.chance(0.7)
  // After a crash, the longest time of all routes counts. So they change together.
  const scale = random.pick([0, 100, 100, 700, 700, 2_000])
  const settleMs = () => scale * random.between(1, 3)
  return {
    settleMs: isAuto ? undefined : settleMs(),
    settleAfter: random.pick([undefined, undefined, [401, 429, 500]]),
    routeSettleMs: {
      jobs: random.pick([undefined, settleMs()]),
      drafts: random.pick([undefined, 100, settleMs()]),
    } as Partial<Record<RouteName, number | undefined>>,
    routeSettleAfter: {
      jobs: random.pick([undefined, undefined, [200]]),
      drafts: random.pick([undefined, []]),
    } as Partial<Record<RouteName, number[] | undefined>>,
    // A history needs a 202 to leave work in the API, so only a case makes it final.
    noSettleAfter: random.pick([undefined, undefined, [503], [408, 500, 504]]),
    routeNoSettleAfter: {
      jobs: random.pick([undefined, undefined, [200, 429, 502]]),
      drafts: random.pick([undefined, [401, 503]]),
    } as Partial<Record<RouteName, number[] | undefined>>,
    takeoverTimeoutMs: random.pick([undefined, undefined, 0, 1_500, 8_000]),
    responseTimeoutMs: random.pick([1_500, 1_500, 4_000, 7_000]),
    readTimeoutMs: random.pick([undefined, 20_000]),
    clientTimeoutMs: random.pick([1_500, 4_000]),
    idleTimeoutMs: random.pick([undefined, 5_000]),
    shutdownDelayMs: random.pick([undefined, undefined, 700]),
    shutdownTimeoutMs: random.pick([500, 5_000, 30_000]),
    keepAliveMs: random.pick([0, 50, 1_000]),
    maxConnectionAgeMs: random.pick([2_000, 60_000]),
    minTtlMs: random.pick([100, 2_000]),
    maxTtlMs: random.pick([20_000, 90_000]),
    defaultTtlMs: random.pick([2_000, 6_000]),
    pruneAfterMs: features.has('prune') ? random.pick([1_000, 5_000]) : undefined,
    // A worker's chunked upload has two bytes, so it outgrows 1. A large one outgrows 2.
    bufferBytes: features.has('buffer')
      ? random.pick([undefined, undefined, undefined, 1, 2, 50_000])
      : 0,
    jobsBufferBytes: features.has('buffer')
      ? random.pick([undefined, undefined, undefined, 0, 50_000])
      : undefined,
  }
}

/** One configuration file. */
export interface Version {
  /** The proxy sends it in `Host`, so the API knows under which settings a write began. */
  readonly number: number
  readonly limits: Limits
  /** The scope of the route `current`. */
  readonly currentScope: Scope
  /** Whether `bulk` and the route before `current` declare one more pattern. */
  readonly declaresNotes: boolean
  /** One more route for the same scopes, which declares them or makes them from its path. */
  readonly extraRoute: 'declare' | 'scope' | undefined
  /** Whether the route `adopted` enforces. Otherwise it observes. */
  readonly isAdopted: boolean
}

export function firstVersion(limits: Limits): Version {
  return {
    number: 0,
    limits,
    currentScope: '/jobs/1',
    declaresNotes: false,
    extraRoute: undefined,
    isAdopted: false,
  }
}

const text = (ms: number | undefined) => (ms === undefined ? undefined : `${ms}ms`)

export function settingsOf(fixed: Fixed, version: Version, replica: number): FileSettings {
  const { features, maxWaiting } = fixed
  const { limits } = version
  const settings = {
    listen: `127.0.0.1:${portOf(replica)}`,
    admin: `127.0.0.1:${portOf(replica) + 100}`,
    data: dataFolderOf(replica),
    clientTimeout: text(limits.clientTimeoutMs),
    idleTimeout: text(limits.idleTimeoutMs),
    shutdownDelay: text(limits.shutdownDelayMs),
    shutdownTimeout: text(limits.shutdownTimeoutMs),
    upstream: {
      url: `http://127.0.0.1:${API_PORT}`,
      host: `v${version.number}`,
      responseTimeout: text(limits.responseTimeoutMs),
      readTimeout: text(limits.readTimeoutMs),
      keepAlive: text(limits.keepAliveMs),
      maxConnectionAge: text(limits.maxConnectionAgeMs),
      maxConnections: fixed.maxConnections,
    },
    // The simulation replaces the store, so only its type and `sessionTtl` count.
    store: features.has('single')
      ? { type: 'sqlite' }
      : { type: 'etcd', endpoints: ['http://127.0.0.1:1'], sessionTtl: text(fixed.sessionTtlMs) },
    fence: {
      settle: text(limits.settleMs),
      settleAfter: limits.settleAfter,
      noSettleAfter: limits.noSettleAfter,
      takeoverTimeout: text(limits.takeoverTimeoutMs),
      maxWaiting,
      buffer: limits.bufferBytes,
    },
    leases: features.has('leases') && {
      minTtl: text(limits.minTtlMs),
      maxTtl: text(limits.maxTtlMs),
      defaultTtl: text(limits.defaultTtlMs),
      pruneAfter: text(limits.pruneAfterMs),
      maxWaiting,
    },
    routes: routesOf(fixed, version),
  }
  // This drops what is undefined.
  return JSON.parse(JSON.stringify(settings)) as FileSettings
}

function routesOf({ features, ...fixed }: Fixed, version: Version): object[] {
  const { routeSettleMs, routeSettleAfter, routeNoSettleAfter } = version.limits
  const waits = (route: RouteName) => ({
    settle: text(routeSettleMs[route]),
    settleAfter: routeSettleAfter[route],
    noSettleAfter: routeNoSettleAfter[route],
  })
  const scope = '/jobs/{job}'
  const declare = ['/jobs/{job:int}']
  const extended = version.declaresNotes ? [...declare, '/notes'] : declare
  const missingToken = features.has('tokenless') || features.has('subscribers') ? 'pass' : undefined
  const rulesOfJobs = {
    ...waits('jobs'),
    onTakeover: features.has('finish') ? 'finish' : undefined,
    buffer: version.limits.jobsBufferBytes,
    forwardToken: fixed.forwardToken,
  }
  const extra = {
    declare: { path: '/extra', declare },
    scope: { path: '/extra/{job:int}', scope },
  }
  return [
    { path: '/jobs/{job:int}/result', scope, repeat: 'once', staleStatus: fixed.staleStatus },
    { path: '/jobs/{job:int}/**', ...rulesOfJobs },
    {
      path: '/drafts/{job:int}/**',
      scope,
      ...waits('drafts'),
      mode: features.has('observe') ? 'observe' : undefined,
      missingToken,
    },
    {
      path: '/bulk',
      methods: ['GET', 'POST'],
      declare: extended,
      missingToken,
      missingScope: fixed.missingScope,
    },
    // No worker uses it. It makes a further pattern change the same digest as a rename does.
    { path: '/current', methods: ['PATCH'], declare: extended },
    { path: '/current', scope: version.currentScope },
    { path: '/watched', declare: ['/items/{item:int}'], mode: 'observe' },
    { path: '/adopted/{job:int}', scope, mode: version.isAdopted ? undefined : 'observe' },
    ...(version.extraRoute === undefined ? [] : [extra[version.extraRoute]]),
    ...(features.has('declared') ? [{ path: '/**', declare, ...rulesOfJobs }] : []),
  ]
}

// What the manual says of the waits. It is restated here, so that an error in `src/` cannot hide itself.

const DEFAULT_SETTLE_MS = 5_000
const DEFAULT_BUFFER_BYTES = 1e9

/** 520 and 599 stand for the other server errors. */
const DEFAULT_OPEN_STATUSES = [202, 408, 500, 501, 502, 503, 504, 520, 599]

/** The API may work for at most this long after a quick error. */
export const QUICK_ERROR_SETTLE_MS = 5_000

/** A takeover waits for a whole body for at most this many times `responseTimeout`. */
export const WHOLE_BODY_TIMEOUTS = 10

/** Newer owners wait for an overdue write until this many times `responseTimeout` after its sending. */
export const OVERDUE_TIMEOUTS = 10

/** The first list that has the status decides. */
function listOf(limits: Limits, route: RouteName, status: number) {
  if (limits.routeSettleAfter[route]?.includes(status)) return 'settleAfter'
  if (limits.routeNoSettleAfter[route]?.includes(status)) return 'noSettleAfter'
  if (limits.settleAfter?.includes(status)) return 'settleAfter'
  return limits.noSettleAfter?.includes(status) ? 'noSettleAfter' : undefined
}

function settleAfterOf(limits: Limits, routes: readonly RouteName[]): number[] {
  const ofRoutes = routes.flatMap((route) => limits.routeSettleAfter[route] ?? [])
  return [...(limits.settleAfter ?? []), ...ofRoutes].filter((status) =>
    routes.some((route) => listOf(limits, route, status) === 'settleAfter'),
  )
}

/** The statuses that would settle without `noSettleAfter`. */
export function finalStatusesOf(limits: Limits, routes: readonly RouteName[]): number[] {
  return DEFAULT_OPEN_STATUSES.filter((status) =>
    routes.every((route) => listOf(limits, route, status) === 'noSettleAfter'),
  )
}

/** The statuses after which the API may work on. */
export function openStatusesOf(limits: Limits, routes: readonly RouteName[]): number[] {
  const final = finalStatusesOf(limits, routes)
  const defaults = DEFAULT_OPEN_STATUSES.filter((status) => !final.includes(status))
  return [...defaults, ...settleAfterOf(limits, routes)]
}

/** Whether a replica may take the response for a quick error, if it comes `afterMs` after the request's first byte. */
export function mayBeQuickError(
  limits: Limits,
  routes: readonly RouteName[],
  status: number,
  afterMs: number,
): boolean {
  const isListed = settleAfterOf(limits, routes).includes(status)
  return [500, 501].includes(status) && !isListed && afterMs * SLOWEST_RATE <= 1_000
}

/** Undefined if the route has no `settle`. */
export function settleMsOf(limits: Limits, route: RouteName): number | undefined {
  return limits.routeSettleMs[route] ?? limits.settleMs
}

/** How long after its last bytes the API may apply a write, if it responds `respondsInMs` after them. */
export function allowedWorkMs(
  limits: Limits,
  routes: readonly RouteName[],
  respondsInMs = limits.responseTimeoutMs,
): number {
  const timesMs = routes.map((route) => {
    const settleMs = settleMsOf(limits, route)
    if (settleMs !== undefined) return respondsInMs + settleMs
    return Math.max(DEFAULT_SETTLE_MS, limits.responseTimeoutMs)
  })
  return Math.max(...timesMs)
}

/** How long a write under any of these versions may take effect after its replica is gone. */
export function longestSettleMs(versions: readonly Version[]): number {
  const routes = ['jobs', 'drafts', 'bulk'] as const
  return Math.max(...versions.map(({ limits }) => allowedWorkMs(limits, routes)))
}

/** A replica's clock may be this much slower than another. The API's limits hold on the fastest, which is true time. */
export const SLOWEST_RATE = 0.9

/** Until when a write settles. `isQueued`: the API has responded with a status below 400. */
export function settledAt(
  limits: Limits,
  routes: readonly RouteName[],
  exchange: { readonly lastBytesAt: number; readonly endedAt: number; readonly isQueued: boolean },
): number {
  const { lastBytesAt, endedAt, isQueued } = exchange
  const timeoutAt = lastBytesAt + limits.responseTimeoutMs
  const times = routes.map((route) => {
    const settleMs = settleMsOf(limits, route)
    if (settleMs === undefined) return Math.max(endedAt + DEFAULT_SETTLE_MS, timeoutAt)
    return (isQueued ? endedAt : Math.max(endedAt, timeoutAt)) + settleMs
  })
  return Math.max(...times)
}

/** For how long a lease is certain. The next leader reads the rest of a long one from the wall clock. */
export function promisedMs({ features }: Fixed, ttlMs: number): number {
  return ttlMs > 60_000 && features.has('clockJump') ? 30_000 : ttlMs
}

/** The largest body that the route takes, or 0 if it streams. */
export function bufferBytesOf(limits: Limits, route: RouteName = 'jobs'): number {
  const ofRoute = route === 'jobs' ? limits.jobsBufferBytes : undefined
  return ofRoute ?? limits.bufferBytes ?? DEFAULT_BUFFER_BYTES
}

/** The longest time from a takeover until every older write has ended, if the API takes each body within `responseTimeout` and no write is overdue. */
export function longestWaitMs({ features, sessionTtlMs }: Fixed, limits: Limits): number {
  const buffers = limits.bufferBytes !== 0 || bufferBytesOf(limits) > 0
  const exchangeMs = (features.has('finish') || buffers ? 2 : 1) * limits.responseTimeoutMs
  return exchangeMs + sessionTtlMs + allowedWorkMs(limits, ['jobs', 'drafts', 'bulk'])
}
