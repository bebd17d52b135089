/**
 * What a stop waits for before it closes the components.
 *
 * After one grace period, a stop admits nothing new. So each request that it has admitted has most of
 * `shutdownTimeout`. All other waits share the grace period. If an app has used its Pod's whole grace period, the
 * kubelet kills the sidecar two seconds after its SIGTERM, and the stop has to be recorded by then.
 *
 * The port closes first, so that clients turn to another replica or wait for the next start. But with SQLite, no
 * other process can renew leases. Then the port closes last, or a slow request would cost all holders their leases.
 */
import { within, type Clock } from '../base/clock.ts'
import { codeOf } from '../base/errors.ts'
import { LeaderSearch } from '../lease/leader-search.ts'
import type { Leases } from '../lease/leases.ts'
import { connectorTo } from '../proxy/upstream/connect.ts'
import type { Components } from './assemble.ts'

/**
 * The time for the next leader, idle connections, relayed requests, waiting writes and settle times. A busy client
 * uses each of its connections within it, and so receives `Connection: close` on each. It is at most a quarter of
 * `shutdownTimeout`.
 */
const GRACE_MS = 1_000

/** A step gets this long even if earlier ones have used the grace period, so that requests in transit are served. */
const LEAST_STEP_MS = 200

/** How long clients may take to read the end of finished responses. */
const FLUSH_MS = 5_000

/**
 * The port stays open this long after the last response, because its client may reconnect at once. A connection that
 * the kernel has accepted is reset when the port closes, and its client cannot know that nothing was forwarded.
 */
const RECONNECT_MS = 50

/** How often a stop checks whether the upstream has gone. */
const POLL_MS = 100

/** Whether a stop keeps the port open for lease requests until the other requests have ended. */
export function closesPortLast({ isShared, leasing }: Components): boolean {
  return !isShared && leasing !== undefined
}

/** Waits for the requests in progress, for `shutdownTimeout` at most. Calls `onClosing` before it closes the port. */
export async function drain(components: Components, onClosing: () => void): Promise<void> {
  const { barrier, clock } = components
  const time = new StopTime(components)
  if (closesPortLast(components)) {
    await finishWithPortOpen(components, time)
    onClosing()
    await closePort(components, time)
    await time.wait(components.proxy.whenIdle(), LEAST_STEP_MS)
  } else {
    onClosing()
    await finishWithPortClosed(components, time)
  }
  const leftMs = time.graceEnd - clock.now()
  if (barrier.settlingMs <= leftMs) await time.wait(barrier.whenIdle(), leftMs)
}

async function finishWithPortClosed(components: Components, time: StopTime): Promise<void> {
  const { replica, leasing, proxy } = components
  // First, or holders could not renew their leases until the last read here has ended.
  if (leasing?.leases.isLeading === true) await handOver(components, leasing.leases, time.graceEnd)
  replica.resign()
  await closePort(components, time)
  proxy.stop()
  await time.wait(proxy.whenIdle(), time.stepMs)
  await finishRequests(components, time, proxy.whenIdle())
}

/** Renews and releases leases until the other requests have ended. */
async function finishWithPortOpen(components: Components, time: StopTime): Promise<void> {
  const { listeners, leasing, proxy, clock } = components
  // If the stop is quick, systemd keeps new connections for the next start, and nobody is refused.
  const paused = listeners.filter(({ address }) => 'fd' in address)
  for (const listener of paused) listener.pause()
  await drainConnections(components, time)
  proxy.stop()
  leasing?.leases.stop()
  const cancelResume = clock.after(time.stepMs, () => paused.forEach((one) => one.resume()))
  await time.wait(proxy.whenUpstreamIdle(), time.stepMs)
  await finishRequests(components, time, proxy.whenUpstreamIdle())
  cancelResume()
  await new Promise<void>((resolve) => clock.after(RECONNECT_MS, resolve))
}

async function closePort(components: Components, time: StopTime): Promise<void> {
  for (const listener of components.listeners) listener.closePort()
  await drainConnections(components, time)
  components.leasing?.endpoint.stop()
}

async function drainConnections({ listeners }: Components, time: StopTime): Promise<void> {
  await time.wait(whenAll(listeners.map((listener) => listener.drain(time.stepMs))))
}

/** Refuses the requests that wait, and lets the others end. */
async function finishRequests(
  components: Components,
  time: StopTime,
  whenEnded: Promise<void>,
): Promise<void> {
  const { listeners, leasing, proxy, barrier } = components
  barrier.refuseWaits()
  proxy.refuseWaits('connection')
  void leasing?.relay?.close()
  const ended = whenEnded.then(async () => {
    await time.wait(whenAll(listeners.map(({ flush }) => flush())), FLUSH_MS)
  })
  while (!(await time.wait(ended, POLL_MS)) && !time.isOver) {
    // The upstream must have time for a body that is still being buffered.
    if (time.isHalfOver) proxy.refuseWaits('body')
    // The rest cannot be forwarded any more, such as uploads that are still being buffered.
    if (await hasUpstreamGone(components)) break
  }
}

/** The limits of a stop that begins now. */
class StopTime {
  readonly graceEnd: number
  readonly #half: number
  readonly #deadline: number
  readonly #clock: Clock

  constructor({ settings, clock }: Components) {
    const { shutdownTimeoutMs } = settings.current.config
    this.graceEnd = clock.now() + Math.min(GRACE_MS, shutdownTimeoutMs / 4)
    this.#half = clock.now() + shutdownTimeoutMs / 2
    this.#deadline = clock.now() + shutdownTimeoutMs
    this.#clock = clock
  }

  /** The time for a step that shares the grace period. */
  get stepMs(): number {
    return Math.max(this.graceEnd - this.#clock.now(), LEAST_STEP_MS)
  }

  get isHalfOver(): boolean {
    return this.#clock.now() >= this.#half
  }

  get isOver(): boolean {
    return this.#clock.now() >= this.#deadline
  }

  /** Whether `done` resolves within `ms`, and within `shutdownTimeout`. */
  wait(done: Promise<void>, ms = Infinity): Promise<boolean> {
    return within(this.#clock, Math.min(ms, this.#deadline - this.#clock.now()), done)
  }
}

async function whenAll(steps: readonly Promise<void>[]): Promise<void> {
  await Promise.all(steps)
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
