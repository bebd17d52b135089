import { Overrides } from '../admin/overrides.ts'
import { LiveScopes } from '../admin/peers/live.ts'
import { Local } from '../admin/peers/local.ts'
import { PeerClient } from '../admin/peers/client.ts'
import { PeerEndpoint } from '../admin/peers/endpoint.ts'
import type { LeaseEndpoint } from '../lease/dependencies.ts'
import type { UpstreamTls, Forwarder, ForwardSettings } from '../proxy/upstream/exchange.ts'
import { Pins } from '../proxy/upstream/http1/pins.ts'
import type { Clock } from '../base/clock.ts'
import type { Config } from '../config/config.ts'
import { crashSettleMs } from '../config/settle.ts'
import { Fence } from '../fence/fence.ts'
import { reportTakeovers } from './events.ts'
import type { History } from '../telemetry/history/history.ts'
import type { BarrierSettings, Barrier } from '../fence/barrier.ts'
import { Leases } from '../lease/leases.ts'
import { Relay } from '../lease/relay.ts'
import { reportLeases } from '../lease/report.ts'
import { createLeaseEndpoint } from '../lease/endpoint.ts'
import type { Log } from '../base/log.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import { ScopeRenames } from '../fence/scope-renames.ts'
import type { ThrottledLog } from '../telemetry/throttled-log.ts'
import type { Replica } from '../fence/replica/replica.ts'
import { Clients } from '../http/client.ts'
import { LeasableScopes } from '../routing/leasable.ts'
import { namingOf } from '../routing/naming.ts'
import { Routes } from '../routing/route.ts'
import { Revisions } from './revision.ts'
import { Seals } from '../fence/seal.ts'
import type { Store } from '../store/store.ts'
import type { Tracing } from '../telemetry/tracing.ts'

/** Parts that tests replace. */
export interface TrafficBuilders {
  clock: Clock
  barrier(settings: BarrierSettings, clock: Clock): Barrier
  forwarder(settings: ForwardSettings): Forwarder
}

/** What the fence stands on, and where it reports. */
interface Ground {
  readonly store: Store
  readonly replica: Replica
  readonly metrics: Metrics
  readonly log: Log
  readonly refusals: ThrottledLog
  readonly history: History
  readonly tracing: Tracing | undefined
}

/** A commit has at least this long to reach the disk, even if `takeoverTimeout` is shorter. */
export const LEAST_COMMIT_MS = 1_000

/** How many marks the fence keeps in memory. */
const CACHED_MARKS = 50_000

/**
 * After a crash, newer owners have to wait only in scopes that were used within the last two of these.
 * Where nobody shares the store, it is six times as long, because leaving and coming back costs a
 * commit each.
 */
const IDLE_MS = 10_000

/**
 * Builds all that a request meets on its way. Most of it lives as long as the process. What depends on the
 * configuration alone is in `revisions`. Only the lease door has to be started.
 */
export function createTraffic(
  config: Config,
  tls: UpstreamTls | undefined,
  build: TrafficBuilders,
  { store, replica, metrics, log, refusals, history, tracing }: Ground,
) {
  const { clock } = build
  const settings = settingsOf(config)
  const routes = routesOf(config, log)
  const barrier = build.barrier(settings.barrier, clock)
  const takeovers = reportTakeovers(metrics, log, history)
  const fence = new Fence(replica, barrier, settings.fence, clock, takeovers)
  const names = new ScopeRenames(sessionInfoOf(config).names, settings.barrier, clock, barrier)
  const isDisputed = (route: string) => replica.disputes(route)
  const clients = new Clients(config.trustedProxies)
  const scopes = new LeasableScopes(routes)

  let leases: Leases | undefined
  let leaseEndpoint: LeaseEndpoint | undefined
  let relay: Relay | undefined
  const isShared = config.store.type !== 'sqlite'
  // Replicas also use the key to know each other.
  const seals = new Seals(store, clock, settings.fence.commitTimeoutMs)
  replica.onSessionOpened(() => seals.forgetKey())
  if (settings.leaseEndpoint !== undefined) {
    const events = reportLeases(metrics, log, history)
    leases = new Leases(fence, barrier, replica, settings.leases, clock, events)
    relay = new Relay(replica, refusals, seals)
    const whenNamed = async (scope: string) => {
      for (;;) {
        const makers = scopes.routesOf(scope)
        if (!makers.some((route) => names.holds(route))) return !makers.some(isDisputed)
        if (!(await names.released())) return false
      }
    }
    const about = { metrics, log, refusals, history }
    const dependencies = { leases, scopes, whenNamed, seals, clients, relay, ...about }
    leaseEndpoint = createLeaseEndpoint(dependencies, settings.leaseEndpoint)
  }

  const overrides = new Overrides({ fence, leases, scopes, history, log, clock })
  const local = new Local(new LiveScopes(barrier, leases, clock), history, overrides, clock)
  const others = isShared ? new PeerClient(replica, seals) : undefined
  const peerEndpoint = isShared ? new PeerEndpoint(seals, replica, local, clock) : undefined

  const revisions = new Revisions(
    {
      ...{ fence, barrier, names, isDisputed, leaseEndpoint, peerEndpoint, clients },
      seals: leases && seals,
      ...{ metrics, log, refusals, history, tracing },
      pins: new Pins(),
      createForwarder: (forwarding) => build.forwarder(forwarding),
      mayContinue: isShared ? () => replica.isValid : undefined,
    },
    config,
    routes,
    tls,
  )

  return {
    ...{ fence, barrier, leases, leaseEndpoint, relay, revisions, scopes, seals, local, others },
    /**
     * Applies a configuration that was read again. Returns the routes whose writes wait, because their
     * scopes have new names. If this throws, everything stays as it was.
     */
    follow(next: Config, renewed: UpstreamTls | undefined): readonly string[] {
      const nextRoutes = routesOf(next, log)
      revisions.follow(next, nextRoutes, renewed)
      scopes.follow(nextRoutes)
      clients.trust(next.trustedProxies)
      const changed = settingsOf(next)
      Object.assign(settings.barrier, changed.barrier)
      Object.assign(settings.fence, changed.fence)
      Object.assign(settings.leases, changed.leases)
      if (settings.leaseEndpoint !== undefined)
        Object.assign(settings.leaseEndpoint, changed.leaseEndpoint)
      const about = sessionInfoOf(next)
      return names.follow(about.names, () => replica.tell(about))
    },
    /** Uses other certificates for the connections to the backend. */
    renew(current: Config, renewed: UpstreamTls): void {
      revisions.follow(current, routesOf(current, log), renewed)
    },
  }
}

/**
 * The settings of parts that live as long as the process. These parts read them whenever they need them, so
 * a reload changes them in place.
 */
function settingsOf(config: Config) {
  const { fence, leases, store, clientTimeoutMs } = config
  const { takeoverTimeoutMs } = fence
  return {
    barrier: { ...fence },
    fence: {
      ...fence,
      cachedMarks: CACHED_MARKS,
      idleMs: store.type === 'sqlite' ? 6 * IDLE_MS : IDLE_MS,
      commitTimeoutMs: Math.max(takeoverTimeoutMs, LEAST_COMMIT_MS),
      leases: leases !== undefined,
    },
    leases: {
      maxWaiting: leases?.maxWaiting ?? 0,
      takeoverTimeoutMs,
      commitTimeoutMs: LEAST_COMMIT_MS,
    },
    leaseEndpoint: leases && { ...leases, clientTimeoutMs },
  }
}

function routesOf({ routes, token }: Config, log: Log): Routes {
  return new Routes({
    routes,
    tokenHeader: token.header.toLowerCase(),
    onLooseName({ label }, name, text) {
      log.warn(
        { event: 'loose_name', route: label, name, text },
        `{${name}} takes any text, and many frameworks find the same resource under several spellings; if it is a number, write {${name}:int}`,
      )
    },
  })
}

/** What the other replicas, and the next run, have to know. */
export function sessionInfoOf(config: Config) {
  const { routes, leases } = config
  return { settleMs: crashSettleMs(config), names: namingOf(routes, leases !== undefined) }
}
