/** The components that decide about a request. They only report to the telemetry. */
import { mayCreate } from '../../config/store-creation.ts'
import { blockageOf } from '../../core/fence/blockage.ts'
import { Fence } from '../../core/fence/fence.ts'
import { createMarkLookup } from '../../core/fence/mark-lookup.ts'
import { OpenWrites } from '../../core/fence/open-writes.ts'
import { FirstSession } from '../../core/fence/replica/first-session.ts'
import { Replica } from '../../core/fence/replica/replica.ts'
import { SuspendMeter } from '../../core/fence/replica/suspend.ts'
import { ScopeRenames } from '../../core/fence/scope-renames.ts'
import { SettleTime } from '../../core/fence/settle-time.ts'
import type { Write } from '../../core/fence/write.ts'
import { Holds } from '../../core/hold/holds.ts'
import { StoreCheck } from '../../core/hold/store-check.ts'
import { createLeaseEndpoint, LEASES_OFF } from '../../core/lease/endpoint.ts'
import { Leases } from '../../core/lease/leases.ts'
import { Relay } from '../../core/lease/relay.ts'
import { createListener } from '../../core/proxy/listener.ts'
import { Proxy } from '../../core/proxy/proxy.ts'
import { LeasableScopes } from '../../core/routing/leasable.ts'
import type { Endpoint } from '../../http/endpoint.ts'
import { noStoreError, type OpenedStore } from '../../stores/open.ts'
import { DeferredStore, IS_NEW } from '../../stores/sqlite/deferred.ts'
import { reportLeaseApi } from '../../telemetry/lease/api-report.ts'
import { reportLeases } from '../../telemetry/lease/report.ts'
import { reportListener } from '../../telemetry/proxy/listener.ts'
import { Report } from '../../telemetry/proxy/report.ts'
import type { listenAddressesOf } from '../addresses.ts'
import type { Builders } from '../builders.ts'
import { reportGivingWay, reportReplica, reportStoreCheck, reportTakeovers } from '../events.ts'
import type { LiveSettings } from '../settings.ts'
import { reportWaitingRoutes } from '../waiting-routes.ts'
import type { Host } from './host.ts'
import type { Telemetry } from './telemetry.ts'

export type Core = ReturnType<typeof createCore>
export type Leasing = ReturnType<typeof createLeasing>
export type DataPort = ReturnType<typeof createDataPort>

export function createCore(
  settings: LiveSettings,
  { store, created }: OpenedStore,
  build: Builders,
  { metrics, log, refusals, conditions, history, recorder }: Telemetry,
  host: Host,
) {
  const { clock } = build
  const current = () => settings.current
  const { config, announced } = current()
  const isShared = config.store.type !== 'sqlite'

  const suspend = new SuspendMeter()
  const session = {
    ...announced,
    sessionTtlMs: config.store.type === 'sqlite' ? Infinity : config.store.sessionTtlMs,
    sleptMs: isShared ? () => suspend.sleptMs() : undefined,
    leads: config.leases !== undefined,
    mayCreateStore: () => mayCreate(config.store, Date.now()),
    noStoreError: () => noStoreError(config.store),
  }
  const events = reportReplica(metrics, log, refusals, {
    crashed: () => recorder.recordCrash(),
    lacksStore: host.lacksStore,
    place: conditions.place,
  })
  let createdAt = created ? new Date().toISOString() : undefined
  const createdStore = () => {
    createdAt = new Date().toISOString()
    log.warn({ event: 'store_created' }, IS_NEW)
  }
  const replica = new Replica(store, session, clock, { ...events, createdStore })

  const barrier = build.barrier(() => current().config.fence, clock)
  const takeovers = reportTakeovers(metrics, log, history)
  const fence = new Fence(replica, barrier, () => current().fence, clock, takeovers)
  const commitTimeoutMs = () => current().fence.commitTimeoutMs
  // Reading the key creates one. A migration would keep that one, and so end the leases that it copies.
  const sealingKey = (fresh: Buffer) =>
    replica.status.waitsForStore
      ? Promise.reject(replica.status.lastError)
      : store.sealingKey(fresh)
  // Also needed without leases: replicas authenticate each other with the sealing key.
  const seals = build.seals({ sealingKey }, clock, commitTimeoutMs())
  replica.onSessionOpened(() => seals.forgetKey())

  const openWrites = new OpenWrites(clock)
  const timeouts = () => ({ ...current().config.fence, commitTimeoutMs: commitTimeoutMs() })
  const renames = new ScopeRenames(announced, replica, timeouts, clock, openWrites)
  const settleTime = new SettleTime(announced.settleMs, replica, openWrites, clock, commitTimeoutMs)
  const firstSession = isShared ? new FirstSession(replica.status, clock) : undefined
  const scopes = new LeasableScopes(() => current().routes)
  const sources = { settings: current, replica, renames, clock }
  const storeCheck = new StoreCheck({
    ...sources,
    store,
    files: build.stateFiles(config.data),
    events: reportStoreCheck(conditions, events),
  })
  conditions.addCheck(() => storeCheck.lookForDeletion())
  const holds = new Holds({ ...sources, firstSession, settleTime, storeCheck, scopes })
  const logUnfencedWait = reportWaitingRoutes({ settings, renames, replica, holds }, conditions)

  return {
    settings,
    clock,
    store,
    /** When this process has created the store. */
    storeCreatedAt: () => (store instanceof DeferredStore ? store.createdAt : createdAt),
    isShared,
    replica,
    barrier,
    fence,
    seals,
    openWrites,
    renames,
    settleTime,
    firstSession,
    scopes,
    storeCheck,
    holds,
    logUnfencedWait,
  }
}

/** Undefined without `leases`. */
export function createLeasing(core: Core, telemetry: Telemetry) {
  const { settings, clock, replica, barrier, fence, seals, scopes, holds } = core
  const { metrics, log, conditions, history, clients } = telemetry
  const atStart = settings.current.leaseEndpoint
  if (atStart === undefined) return undefined
  const leases = new Leases(
    fence,
    barrier,
    replica,
    () => settings.current.leaseLimits,
    clock,
    reportLeases(metrics, log, history),
    (scope) => holds.of({ scope }),
  )
  replica.leaseReader.loadKey = () => seals.sealer()
  reportGivingWay(replica.leaseReader, conditions)
  const events = reportLeaseApi({ ...telemetry, scopes })
  const relay = core.isShared ? new Relay(replica, events, seals) : undefined
  const endpoint = createLeaseEndpoint(
    { clients, clock, log, events, leases, scopes, holds, seals, relay },
    () => settings.current.leaseEndpoint ?? atStart,
  )
  return { leases, relay, endpoint }
}

export function createDataPort(
  { settings, clock, store, isShared, replica, barrier, fence, seals, openWrites, holds }: Core,
  leasing: Leasing,
  telemetry: Telemetry,
  adminEndpoints: readonly Endpoint[],
  addresses: ReturnType<typeof listenAddressesOf>['data'],
) {
  const { config, certificates } = settings.current
  const fencing = {
    fence,
    barrier,
    openWrites,
    holds,
    clients: telemetry.clients,
    seals: leasing && seals,
    markOf: createMarkLookup(fence, store, clock),
    blockageOf: (write: Write) =>
      blockageOf(barrier, write, replica.status.settlingMsIn(write.scope), clock.now()),
    mayContinue: isShared ? () => replica.isValid : undefined,
  }
  const endpoints = [...adminEndpoints, leasing?.endpoint ?? LEASES_OFF]
  const report = new Report(telemetry, () => settings.current)
  const proxy = new Proxy(() => settings.current, fencing, endpoints, report)
  const listeners = addresses.map((address) => ({
    ...createListener(proxy, reportListener(telemetry), config, certificates.port),
    address,
  }))
  return { proxy, listeners }
}
