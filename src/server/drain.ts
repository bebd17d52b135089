/**
 * What a stop waits for before it closes the components.
 *
 * Requests that the upstream works on get `shutdownTimeout`. All other waits share one grace period. If an app has
 * used its Pod's whole grace period, the kubelet kills the sidecar two seconds after its SIGTERM, and the stop has to
 * be recorded by then.
 *
 * With SQLite, no other process can renew leases. Holders would lose theirs if the port were closed for as long as a
 * slow transfer takes, so that time is spent with the port open.
 */
import { within } from '../base/clock.ts'
import { codeOf } from '../base/errors.ts'
import { LeaderSearch } from '../lease/leader-search.ts'
import type { Leases } from '../lease/leases.ts'
import type { Transfers } from '../proxy/transfers.ts'
import { connectorTo } from '../proxy/upstream/connect.ts'
import type { Components } from './assemble.ts'

/**
 * The time for the next leader, idle connections, relayed requests, waiting writes and settle times. A busy client
 * uses each of its connections within it, and so receives `Connection: close` on each.
 */
const GRACE_MS = 1_000

/** A step gets this long even if earlier ones have used the grace period, so that requests in transit are served. */
const LEAST_STEP_MS = 200

/** How long clients may take to read the end of finished responses. Meanwhile nobody can renew a lease. */
const FLUSH_MS = 5_000

/** How often a stop checks whether the upstream has gone. */
const POLL_MS = 100

/** The port closes at least this long before `shutdownTimeout`, so that the last requests have time to end. */
export const LEAST_DRAIN_MS = 5_000

/** The transfers for which a stop that begins now keeps serving. Undefined if it closes the port at once. */
export function transfersToAwait({
  isShared,
  leasing,
  settings,
  proxy,
}: Components): Transfers | undefined {
  if (isShared || leasing === undefined) return undefined
  if (settings.current.config.shutdownTimeoutMs <= LEAST_DRAIN_MS) return undefined
  const transfers = proxy.transfers()
  return transfers.poll() ? transfers : undefined
}

/** Resolves when the port has to close. Later requests do not delay that, because steady writes never end. */
export async function serveDuring(
  components: Components,
  transfers: Transfers,
  deadline: number,
): Promise<void> {
  const { clock } = components
  const leftMs = () => deadline - LEAST_DRAIN_MS - clock.now()
  while (transfers.poll() && leftMs() > 0 && !(await hasUpstreamGone(components)))
    await within(clock, Math.min(POLL_MS, leftMs()), transfers.ended)
}

/**
 * Closes the port, and waits for the requests in progress until `deadline` at most. `spentMs` is how long the stop has
 * already waited for reads. Clients renew long polls while the port is open, so a second full wait would double it.
 */
export async function drain(components: Components, deadline: number, spentMs = 0): Promise<void> {
  const { replica, listeners, leasing, proxy, barrier, clock } = components
  const graceEnd = clock.now() + GRACE_MS
  const stepMs = () => Math.max(graceEnd - clock.now(), LEAST_STEP_MS)
  const inTime = (done: Promise<void>, ms = Infinity) =>
    within(clock, Math.min(ms, deadline - clock.now()), done)
  // First, or holders could not renew their leases until the last read here has ended.
  if (components.isShared && leasing?.leases.isLeading === true)
    await handOver(components, leasing.leases, graceEnd)
  replica.resign()
  await inTime(Promise.all(listeners.map(({ drain }) => drain(stepMs()))).then(() => undefined))
  leasing?.endpoint.stop()
  const ended = proxy.stop(spentMs).then(async () => {
    const flushed = Promise.all(listeners.map(({ flush }) => flush())).then(() => undefined)
    await inTime(flushed, FLUSH_MS)
  })
  await inTime(ended, stepMs())
  barrier.refuseLongWaits()
  void leasing?.relay?.close()
  while (!(await inTime(ended, POLL_MS)) && clock.now() < deadline) {
    // The rest cannot be forwarded any more, such as uploads that are still being buffered.
    if (await hasUpstreamGone(components)) break
  }
  const leftMs = graceEnd - clock.now()
  if (barrier.settlingMs <= leftMs) await inTime(barrier.whenIdle(), leftMs)
}

/**
 * Lets another replica lead. The port stays open until one does: a connection that is reset as it closes would leave
 * a relayed request with an unknown outcome.
 */
async function handOver({ replica, clock }: Components, leases: Leases, deadline: number) {
  await within(clock, deadline - clock.now(), leases.handOver())
  replica.resign()
  const search = new LeaderSearch(replica, () => clock.now() < deadline)
  await search.next({ leader: undefined, sentAt: clock.now(), wasQueued: false }, () => false)
}

/** Whether the upstream has no request, and refuses connections. This says nothing about writes that settle. */
async function hasUpstreamGone({ settings, proxy, clock }: Components): Promise<boolean> {
  const isUnused = () => !proxy.usesUpstream
  if (!isUnused()) return false
  const { config, certificates } = settings.current
  const { upstream, clientTimeoutMs } = config
  const connect = connectorTo({ ...upstream, tls: certificates.upstream, clientTimeoutMs })
  let code: string | undefined
  let cancel: () => void = () => undefined
  const tried = new Promise<void>((resolve) => {
    cancel = connect((error, socket) => {
      code = codeOf(error)
      socket?.destroy()
      resolve()
    })
  })
  await within(clock, POLL_MS, tried)
  cancel()
  return (code === 'ECONNREFUSED' || code === 'ENOENT') && isUnused()
}
