/** The sidecar's times in a run. Short, so that there are many takeovers; long enough for a busy machine. */
export const SETTLE_MS = 600
export const RESPONSE_TIMEOUT_MS = 800
/** The longest time for which a write settles. That is one that the sidecar has closed when it was overdue. */
export const LONGEST_SETTLE_MS = 10 * RESPONSE_TIMEOUT_MS + SETTLE_MS
export const SHUTDOWN_TIMEOUT_MS = 4_000

/**
 * The guarantee covers only writes that are applied within `settle` after their outcome is unknown. So
 * the upstream applies a write within the one time after its whole body, or never, and the network
 * delays requests by the other time at the most. Together they are well below `settle`.
 */
export const APPLIED_WITHIN_MS = 150
export const HELD_WITHIN_MS = 150

export const LEASE_MS = 250

/** Who grants leases, as named by `--leases`: the sidecar, or a separate source. */
export const GRANTORS = ['outside', 'sidecar'] as const

export type Grantor = (typeof GRANTORS)[number]

/** Where several sidecars share a store. The shortest that it may be. */
export const SESSION_TTL_MS = 2_000

export interface Timeouts {
  readonly settleMs: number
  readonly responseTimeoutMs: number
  readonly takeoverTimeoutMs: number
  /** Must not be shorter than the response timeout. The checker relies on that. */
  readonly clientTimeoutMs: number
}

export const TIMEOUTS: Timeouts = {
  settleMs: SETTLE_MS,
  responseTimeoutMs: RESPONSE_TIMEOUT_MS,
  takeoverTimeoutMs: 2_000,
  clientTimeoutMs: 2_000,
}

/** Over a shared store, a newer owner also waits until a dead sidecar is evicted. */
export const SHARED_TIMEOUTS: Timeouts = { ...TIMEOUTS, takeoverTimeoutMs: 4_000 }

/** Longer than all of the above together. A request without a response after this time was forgotten. */
export const SILENCE_SECONDS = 12

/** What keeps the marks, as named by `--store`. Several sidecars need one that they can share. */
export const STORES = ['sqlite', 'postgres', 'etcd'] as const

export type StoreName = (typeof STORES)[number]

/** The faults that can be caused, as named by `--faults`. */
export const FAULTS = [
  'pause-worker',
  'leave',
  'old-token',
  'stolen-token',
  'several-scopes',
  'kill-sidecar',
  'stop-sidecar',
  'pause-sidecar',
  'slow-disk',
  'failing-disk',
  'full-disk',
  'slow-network',
  'stall-network',
  'cut-network',
  'reset-upstream',
  'stall-upstream',
  'kill-upstream',
  'gateway-timeout',
  'work-after-202',
  'slow-link',
  'stall-link',
  'cut-link',
  'late-link',
  'pause-store',
  'kill-store',
  'lose-standby',
  'failover-store',
] as const

export type FaultName = (typeof FAULTS)[number]

/**
 * Whether a fault can happen over this store, with leases from there. A link is what one sidecar reaches a
 * shared store by.
 */
export function fits(fault: FaultName, store: StoreName, leases: Grantor): boolean {
  // Only the sidecar's own tokens have a seal. Anyone who knows a token from elsewhere can use it.
  if (fault === 'stolen-token') return leases === 'sidecar'
  if (fault.endsWith('-disk')) return store === 'sqlite'
  if (fault === 'lose-standby') return store === 'postgres'
  return store !== 'sqlite' || !/-(link|store)$/.test(fault)
}
