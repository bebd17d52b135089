import type { Server } from 'node:http'
import { createAdmin } from '../admin/server.ts'
import type { Reloaded } from '../admin/views.ts'
import { formatAddress } from '../base/address.ts'
import type { UpstreamTls } from '../proxy/upstream/exchange.ts'
import { createForwarder } from '../proxy/upstream/http1/forward.ts'
import {
  CertificateError,
  expiryOf,
  readPem,
  watchPem,
  type Pem,
  type ServerTls,
} from '../http/net/certificate.ts'
import { monotonicClock, within, type Clock } from '../base/clock.ts'
import type { Config } from '../config/config.ts'
import { configWarnings } from '../config/warnings.ts'
import { reportReplica } from './events.ts'
import { openHistory } from '../telemetry/history/open.ts'
import { Barrier } from '../fence/barrier.ts'
import { reportLeader } from '../lease/report.ts'
import { createListener } from '../proxy/listener.ts'
import { stdoutLog, type Log } from '../base/log.ts'
import { createMetrics, type Metrics } from '../telemetry/metrics.ts'
import { ThrottledLog } from '../telemetry/throttled-log.ts'
import { logReload, needingRestart, withFixed } from './reload.ts'
import { Replica } from '../fence/replica/replica.ts'
import { SuspendMeter } from '../fence/replica/suspend.ts'
import { ListenError, addressOf, listen, type InheritedSocket } from '../http/net/sockets.ts'
import { IS_NEW } from '../store/sqlite/deferred.ts'
import { openStore, type OpenedStore } from '../store/open.ts'
import { StoreError, type Store, type StoreEvents } from '../store/store.ts'
import { LEAST_COMMIT_MS, sessionInfoOf, createTraffic, type TrafficBuilders } from './assemble.ts'

/** The proxy could not start. `message` tells an operator why, and what to do. */
export class StartError extends Error {
  override readonly name = 'StartError'
}

export interface Running {
  readonly log: Log
  /** Where the two ports listen, as `host:port` or `unix:/path`. The data port may have several, with commas. */
  readonly addresses: { readonly data: string; readonly admin: string }
  /** Resolves if the process cannot go on. */
  readonly died: Promise<Error>
  /**
   * Refuses new requests, and waits until those under way have ended, for `shutdownTimeout` at the
   * most. Then records in the store whether all had ended and what still settles, and closes.
   * Calling it again returns the same promise.
   */
  close(): Promise<Stopped>
  /**
   * Applies another configuration without refusing a request, and logs what needs a restart. Rejects with
   * a `StartError`, and everything stays as it was. A proxy that is stopping ignores it.
   */
  reload(config: Config): Promise<Applied>
  /**
   * For a process that cannot go on. When this returns, nothing more is admitted or forwarded. The
   * next start counts as one after an unclean stop.
   */
  halt(): void
}

/** What another configuration has changed, and what it has not. */
export type Applied = Omit<Reloaded, 'mistakes'>

/**
 * How a run ended. After an unclean stop, the next start makes newer owners wait until the writes that
 * were left in flight have settled.
 */
export type Stopped =
  | { readonly clean: true }
  /** `why` tells an operator what happened. */
  | { readonly clean: false; readonly why: string }

/** Parts that tests replace, with broken ones for example. */
export interface Builders extends TrafficBuilders {
  log(level: string): Log
  store(config: Config['store'], events: StoreEvents): Promise<OpenedStore>
  watchPem: typeof watchPem
  history: typeof openHistory
}

const BUILDERS: Builders = {
  log: (level) => stdoutLog(level).log,
  clock: monotonicClock,
  store: openStore,
  barrier: (settings, clock) => new Barrier(settings, clock),
  forwarder: createForwarder,
  watchPem,
  history: openHistory,
}

/** So long a stop waits for the collector of spans. */
const LAST_SPANS_MS = 1_000

/** A stop waits for a settle time up to this long. A longer one is recorded in the store. */
const SHORT_SETTLE_MS = 2_000

/** So long the metrics wait for the store. */
const COUNT_WITHIN_MS = 200

/** Something that is started once, and stopped at once. `stop` is also called if it was not started. */
interface Component {
  start?(): Promise<unknown>
  stop(): Promise<unknown>
}

/**
 * Builds the proxy from its parts, starts them, and stops them in reverse order. Sockets from systemd are
 * used in place of `listen` and `admin`. `reloadConfig` reads the configuration again, for operators who ask for it.
 */
export async function serve(
  config: Config,
  replaced: Partial<Builders> = {},
  inheritedSockets: readonly InheritedSocket[] = [],
  reloadConfig?: () => Promise<Reloaded>,
): Promise<Running> {
  const listenAddresses = listenAddressesOf(config, inheritedSockets)
  const build = { ...BUILDERS, ...replaced }
  const certificates = await readCertificates(config)
  const log = build.log(config.log.level)
  let die: (error: Error) => void = () => undefined
  const died = new Promise<Error>((resolve) => (die = resolve))
  const metrics = createMetrics({
    ready: () => replica.hasBegun,
    scopes: countScopes(() => store, build.clock),
    settlingScopes: () => barrier.settlingScopes,
    leases: config.leases && {
      active: () => leases?.active ?? 0,
      oldestMs: () => leases?.oldestMs ?? 0,
    },
  })
  const refusals = new ThrottledLog(log)
  const { store, isLate } = await openConfiguredStore(config, build, metrics, log, refusals, die)
  const isShared = config.store.type !== 'sqlite'
  const sleep = new SuspendMeter()
  const replica = new Replica(
    store,
    {
      sessionTtlMs: config.store.type === 'sqlite' ? Infinity : config.store.sessionTtlMs,
      ...sessionInfoOf(config),
      sleptMs: isShared ? () => sleep.sleptMs() : undefined,
      leads: config.leases !== undefined,
    },
    build.clock,
    reportReplica(metrics, log, refusals),
  )
  const tracing = await createTracing(config, refusals)
  const history = build.history({
    folder: config.data,
    ...config.history,
    warned: (message) => log.warn({ event: 'history_warning' }, message),
  })
  const ground = { store, replica, metrics, log, refusals, history, tracing }
  const traffic = createTraffic(config, certificates.upstream, build, ground)
  const { fence, barrier, leases, leaseEndpoint, relay, revisions } = traffic
  const { clientTimeoutMs } = config
  const listeners = listenAddresses.data.map((place) => ({
    ...createListener(revisions, refusals, { clientTimeoutMs, tls: certificates.port }),
    place,
  }))
  let stopping = false
  let halted = false
  let current = config
  const admin = createAdmin({
    ...{ store, replica, metrics, log, clock: build.clock },
    ...{ local: traffic.local, others: traffic.others, leasable: traffic.scopes },
    config: () => current,
    stopping: () => stopping,
    reload: reloadConfig,
  })

  let stopWatching: () => void = () => undefined
  /** Shows `port` to clients and other replicas, and has all files read again when they change. */
  const watchCertificates = (
    { tls, upstream }: Config,
    { port, upstream: upstreamTls }: Certificates,
  ) => {
    stopWatching()
    const usePort = (renewed: ServerTls) => {
      for (const listener of listeners) listener.renew(renewed)
      relay?.useTls(renewed)
      traffic.others?.useTls(renewed)
      noteExpiry('tls.cert', renewed)
    }
    const useUpstream = (renewed: UpstreamTls) => {
      noteExpiry('upstream.tls.cert', renewed)
      if (!stopping) traffic.renew(current, renewed)
    }
    const noteExpiry = (setting: string, { cert }: Pem) => {
      if (cert !== undefined) metrics.certificateExpires.set({ setting }, expiryOf(cert))
    }
    if (port !== undefined) usePort(port)
    if (upstreamTls !== undefined) noteExpiry('upstream.tls.cert', upstreamTls)
    const watches = [
      tls && port && build.watchPem(tls, port, log, usePort),
      upstream.tls && upstreamTls && build.watchPem(upstream.tls, upstreamTls, log, useUpstream),
    ]
    stopWatching = () => watches.forEach((stop) => stop?.())
  }

  /** Resolves when the store has answered. */
  let begun = Promise.resolve()
  const components: readonly Component[] = [
    {
      async stop() {
        await within(build.clock, LAST_SPANS_MS, tracing?.stop() ?? Promise.resolve())
      },
    },
    {
      async start() {
        // Others have to know where this replica listens, so a shared session begins last.
        if (isShared) return
        begun = replica.start(fence, leases).then(() => warnOfSettling(replica, log))
        if (!isLate) await begun
      },
      stop() {
        fence.close()
        return Promise.resolve()
      },
    },
    {
      async start() {
        // A replica of several reads them once it comes to decide the leases, and so does one whose store is late.
        if (!isShared && !isLate) await leases?.restore()
        await leaseEndpoint?.ready()
      },
      async stop() {
        await leaseEndpoint?.close()
      },
    },
    {
      async start() {
        await listenAt('admin', admin.server, listenAddresses.admin)
      },
      async stop() {
        await Promise.all([admin.close(), traffic.others?.close()])
      },
    },
    {
      start() {
        watchCertificates(config, certificates)
        return Promise.resolve()
      },
      stop() {
        stopWatching()
        return Promise.resolve()
      },
    },
    // Comes last, because from here on writes may be in flight, and no start may fail after that. There
    // are several listeners only if systemd has made the sockets. Then all listen, or one fails, before
    // Node accepts a connection.
    {
      start: () =>
        Promise.all(listeners.map(({ place, server }) => listenAt('listen', server, place))),
      stop: () => Promise.all(listeners.map((listener) => listener.close())),
    },
    // Stops first, because it resets the clients whose answers it cuts short. After an ordinary close,
    // such an answer would look complete in HTTP/1.0.
    { stop: () => revisions.close() },
  ]
  /** Every part has begun to stop when this returns. */
  const stopComponents = () =>
    Promise.all(components.toReversed().map((component) => component.stop()))

  try {
    for (const component of components) await component.start?.()
  } catch (error) {
    await stopComponents()
    await Promise.all([replica.stop(true), history.close()])
    throw startErrorOf(error)
  }
  // Requests do not have to wait for the socket. If the disk of its folder hangs, nothing does.
  const opened = begun.then(() => admin.openSocket())
  if (!isLate) await opened
  const addresses = {
    data: listeners.map(({ server }) => addressOf(server)).join(', '),
    admin: addressOf(admin.server),
  }
  if (isShared) {
    const leader = leases && reportLeader(leases, log)
    void replica.start(fence, leader, advertised(config, addresses.data))
  }
  logStart(log, config, addresses)
  logWarnings(log, config)
  history.note({ event: 'started' })

  let reloaded: Promise<unknown> = Promise.resolve()
  const reload = async (wanted: Config): Promise<Applied> => {
    const next = withFixed(wanted, config)
    const renewed = await readCertificates(next)
    if (stopping) return { needRestart: [], renamed: [] }
    const renamed = traffic.follow(next, renewed.upstream)
    for (const listener of listeners) listener.setTimes(next.clientTimeoutMs)
    log.level = next.log.level
    watchCertificates(next, renewed)
    current = next
    const needRestart = needingRestart(wanted, config)
    logReload(log, renamed, needRestart)
    logWarnings(log, next)
    history.note({ event: 'reloaded' })
    return { needRestart, renamed }
  }

  const stop = async (): Promise<Stopped> => {
    stopping = true
    log.info(
      { event: 'stopping' },
      'stopping: no more connections are taken, and requests under way are finished',
    )
    const until = build.clock.now() + current.shutdownTimeoutMs
    // Holders could not renew their leases until the last read here has ended.
    replica.resign()
    const drained = Promise.all(listeners.map((listener) => listener.drain())).then(() => undefined)
    await within(build.clock, current.shutdownTimeoutMs, drained)
    leaseEndpoint?.stop()
    const cancel = build.clock.after(SHORT_SETTLE_MS, () => barrier.refuseLongWaits())
    await within(build.clock, until - build.clock.now(), revisions.stop())
    cancel()
    barrier.refuseLongWaits()
    if (barrier.settlingMs <= SHORT_SETTLE_MS) {
      await within(build.clock, until - build.clock.now(), barrier.whenIdle())
    }
    const { settlesBegun } = barrier
    await stopComponents()
    // Writes that were cut off before they were sent give their tokens back, as long as the store is open.
    const isQuiet = await within(build.clock, LEAST_COMMIT_MS, revisions.whenQuiet())
    // If only reads were cut off, or writes of which nothing was sent, the stop is still clean.
    const allEnded = !halted && (barrier.idle || (isQuiet && barrier.settlesBegun === settlesBegun))
    barrier.close()
    const stopped = await endSession(replica, allEnded, barrier.settlingMs, log)
    history.note({ event: 'stopped', result: stopped.clean ? 'clean' : 'unclean' })
    await history.close()
    return stopped
  }
  let stopped: Promise<Stopped> | undefined
  return {
    log,
    addresses,
    died,
    reload(next) {
      const reloading = reloaded.then(() => reload(next))
      reloaded = reloading.catch(() => undefined)
      return reloading
    },
    close: () => (stopped ??= stop()),
    halt() {
      halted = true
      barrier.halt()
      void stopComponents()
      void history.close()
    },
  }
}

/** OpenTelemetry takes time and memory to load, so only those load it who use it. */
async function createTracing({ telemetry }: Config, refusals: ThrottledLog) {
  if (telemetry === undefined) return undefined
  const { Tracing } = await import('../telemetry/tracing.ts')
  return new Tracing(telemetry.otlp, refusals)
}

type Certificates = Awaited<ReturnType<typeof readCertificates>>

/** The contents of the PEM files that the configuration names. */
async function readCertificates({ tls, upstream }: Config) {
  return {
    port: tls && (await readTls('tls', tls)),
    upstream: upstream.tls && (await readTls('upstream.tls', upstream.tls)),
  }
}

async function readTls<F extends Pem>(key: string, files: F): Promise<F> {
  return readPem(files).catch((error: unknown) => {
    if (!(error instanceof CertificateError)) throw error
    throw new StartError(`${key}.${error.setting}: ${error.message}`)
  })
}

async function openConfiguredStore(
  config: Config,
  build: Builders,
  metrics: Metrics,
  log: Log,
  refusals: ThrottledLog,
  died: (error: Error) => void,
): Promise<OpenedStore> {
  const opened = await build
    .store(config.store, {
      ...reportReplica(metrics, log, refusals),
      died,
      warned: (message) => log.warn({ event: 'store_warning' }, message),
    })
    .catch((error: unknown) => {
      throw startErrorOf(error)
    })
  if (opened.created && config.store.type === 'sqlite') {
    log.warn({ event: 'store_created', path: config.store.path }, IS_NEW)
  }
  return opened
}

/** Where other replicas reach the data port, which listens on `address`. */
function advertised({ advertise, tls }: Config, address: string): string | undefined {
  if (advertise === undefined) return undefined
  const { host, port } = advertise
  const name = host.includes(':') ? `[${host}]` : host
  return `${tls === undefined ? '' : 'https://'}${name}:${port === 0 ? address.replace(/.*:/, '') : port}`
}

/**
 * How many scopes have a mark. If the store fails or is slow, it is the number of the last time: metrics
 * are needed most when the disk hangs.
 */
function countScopes(store: () => Store, clock: Clock): () => Promise<number> {
  let scopes = 0
  return async () => {
    const counted = store()
      .count()
      .then((count) => void (scopes = count))
      .catch((error: unknown) => {
        if (!(error instanceof StoreError)) throw error
      })
    await within(clock, COUNT_WITHIN_MS, counted)
    return scopes
  }
}

function logWarnings(log: Log, config: Config): void {
  for (const warning of configWarnings(config)) log.warn({ event: 'config_warning' }, warning)
}

function warnOfSettling({ settlingMs, haveOthersStopped }: Replica, log: Log): void {
  if (settlingMs === 0) return
  if (haveOthersStopped) {
    log.info(
      { event: 'settle_resumed', settleMs: Math.ceil(settlingMs) },
      'writes were settling when the previous run stopped: takeovers of their scopes wait for the remaining time',
    )
    return
  }
  log.warn(
    { event: 'unclean_start', settleMs: Math.ceil(settlingMs) },
    'the previous run did not stop cleanly: takeovers of the scopes that it used wait until what it left in flight has settled',
  )
}

function logStart(log: Log, config: Config, addresses: Running['addresses']): void {
  const { url, socketPath } = config.upstream
  log.info(
    {
      event: 'started',
      ...addresses,
      upstream: socketPath === undefined ? url : formatAddress({ path: socketPath }),
      routes: config.routes.map(({ path, mode }) => `${path} (${mode})`),
      leases: config.leases?.prefix ?? 'off',
    },
    'fencing',
  )
}

/** Closes the store, and records in it whether every write had ended. */
async function endSession(
  replica: Replica,
  allEnded: boolean,
  settlingMs: number,
  log: Log,
): Promise<Stopped> {
  try {
    await replica.stop(allEnded, settlingMs)
  } catch (error) {
    if (!(error instanceof StoreError)) throw error
    log.info({ event: 'stopped', clean: false, err: error }, STOPPED_UNCLEANLY)
    return { clean: false, why: `the stop could not be recorded: ${error.message}` }
  }
  if (allEnded) {
    log.info(
      { event: 'stopped', clean: true, settleMs: Math.ceil(settlingMs) },
      'stopped; nothing is in flight',
    )
    return { clean: true }
  }
  log.info({ event: 'stopped', clean: false }, STOPPED_UNCLEANLY)
  return {
    clean: false,
    why: 'stopped before every write had ended (shutdownTimeout): after the next start, newer owners wait until these writes have settled',
  }
}

const STOPPED_UNCLEANLY =
  'stopped uncleanly: after the next start, takeovers wait until what is in flight has settled'

/** Where the two ports listen. A socket from systemd with the name `admin` is for the admin port. */
function listenAddressesOf(config: Config, inheritedSockets: readonly InheritedSocket[]) {
  const data = inheritedSockets.filter(({ name }) => name !== 'admin')
  const [admin = config.admin, another] = inheritedSockets.filter(({ name }) => name === 'admin')
  if (another !== undefined) {
    throw new StartError('systemd hands over several sockets with the name admin; keep one')
  }
  return { data: data.length > 0 ? data : [config.listen], admin }
}

async function listenAt(
  key: string,
  server: Server,
  place: Parameters<typeof listen>[1],
): Promise<void> {
  try {
    await listen(server, place)
  } catch (error) {
    throw error instanceof ListenError ? new StartError(`${key}: ${error.message}`) : error
  }
}

function startErrorOf(error: unknown): unknown {
  return error instanceof StoreError ? new StartError(error.message) : error
}
