import assert from 'node:assert/strict'
import path from 'node:path'
import { loadConfig, type Config, type Route } from '../../src/config/config.ts'

export const ROUTE: Route = {
  path: '/jobs/{job}/**',
  methods: undefined,
  scope: '/jobs/{job}',
  missingToken: 'reject',
  repeat: 'many',
  mode: 'enforce',
  caseInsensitive: false,
  allow: [],
}

/** What the product makes of the smallest configuration. */
export const DEFAULTS = loadDefaults()

function loadDefaults(): Config {
  const text = JSON.stringify({ upstream: { url: 'http://api' }, routes: [{ path: ROUTE.path }] })
  const loaded = loadConfig({ env: {}, flags: {}, file: 'fencing.json', text })
  assert.ok(loaded.ok)
  return loaded.config
}

/** A busy machine does not stall for so long. It is no longer, because replicas learn of some changes only at a renewal. */
export const SESSION_TTL_MS = 60_000

const LEASES = {
  prefix: '/_fencing',
  minTtlMs: 100,
  maxTtlMs: 3_600_000,
  defaultTtlMs: 600_000,
  maxWaiting: 100,
}

/** For tests of what only happens to a body that is forwarded while it arrives. */
export const STREAMING = { routes: [{ ...ROUTE, buffer: 0 }] }

/**
 * For tests that wait until an unknown outcome or a 5xx has settled, which takes `responseTimeout`.
 * The test must not hold a write at the upstream.
 */
export const SHORT_TIMEOUT = { upstream: { responseTimeoutMs: 1_000 } }

type SharedStore = Exclude<Config['store'], { type: 'sqlite' }>

export type Overrides = {
  [
    K in Exclude<
      keyof Config,
      'store' | 'listen' | 'tls' | 'clients' | 'operators' | 'cors' | 'observe' | 'podAddresses'
    >
  ]?: Config[K] extends readonly unknown[] ? Config[K] : Partial<NonNullable<Config[K]>>
} & {
  listen?: Config['listen']
  tls?: Config['tls']
  clients?: Config['clients']
  operators?: Config['operators']
  cors?: Config['cors']
  observe?: Config['observe']
  podAddresses?: Config['podAddresses']
  store?: Partial<Exclude<Config['store'], SharedStore>> | SharedStore
}

/**
 * A complete configuration on free ports. It has the product's timeouts, so a test shortens the one that it is about.
 * Only `settle` is short, because that is a wait which cannot fail.
 */
export function configFor(url: string, dataFolder: string, overrides: Overrides = {}): Config {
  return {
    clientTimeoutMs: overrides.clientTimeoutMs ?? DEFAULTS.clientTimeoutMs,
    idleTimeoutMs: overrides.idleTimeoutMs ?? DEFAULTS.idleTimeoutMs,
    maxHeaderBytes: overrides.maxHeaderBytes ?? DEFAULTS.maxHeaderBytes,
    acceptRoutes: overrides.acceptRoutes,
    shutdownDelayMs: overrides.shutdownDelayMs ?? 0,
    shutdownTimeoutMs: overrides.shutdownTimeoutMs ?? DEFAULTS.shutdownTimeoutMs,
    unmatchedWrites: overrides.unmatchedWrites ?? 'reject',
    listen: overrides.listen ?? { host: '127.0.0.1', port: 0 },
    tls: overrides.tls,
    trustedProxies: overrides.trustedProxies ?? [],
    advertise: { host: '127.0.0.1', port: 0, ...overrides.advertise },
    admin: { host: '127.0.0.1', port: 0, ...overrides.admin },
    upstream: {
      ...DEFAULTS.upstream,
      url,
      readTimeoutMs: overrides.upstream?.responseTimeoutMs ?? DEFAULTS.upstream.readTimeoutMs,
      maxConnections: 64,
      maxReads: 64,
      maxPinnedConnections: 64,
      ...overrides.upstream,
    },
    token: { header: 'Fencing-Token', ...overrides.token },
    clients: overrides.clients,
    operators: overrides.operators,
    cors: overrides.cors,
    ...(overrides.observe && { observe: overrides.observe }),
    ...(overrides.podAddresses && { podAddresses: overrides.podAddresses }),
    store:
      overrides.store?.type === 'postgres' || overrides.store?.type === 'etcd'
        ? overrides.store
        : {
            type: 'sqlite',
            path: path.join(dataFolder, 'fence.db'),
            create: false,
            ...overrides.store,
          },
    data: overrides.data ?? dataFolder,
    history: { keepMs: 86_400_000, maxBytes: 8_000_000, ...overrides.history },
    fence: {
      ...DEFAULTS.fence,
      settleMs: 300,
      isSettleConfigured: true,
      maxWaiting: 100,
      ...overrides.fence,
    },
    leases: overrides.leases === undefined ? undefined : { ...LEASES, ...overrides.leases },
    routes: overrides.routes ?? [ROUTE],
    telemetry: overrides.telemetry && { otlp: '', ...overrides.telemetry },
    log: { level: 'info', access: false, ...overrides.log },
  }
}
