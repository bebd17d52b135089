/** Checks a history against the promise in "Routine operations" of docs/start/guarantees.md. */
import { restartsOf, type Entry } from './history.ts'

type Failure = Extract<Entry, { kind: 'failed' }>

export interface Verdict {
  readonly violations: readonly { readonly at: number; readonly message: string }[]
  /** Jobs that have failed by a reset at the instant of closing, which the promise excludes. */
  readonly resets: readonly Failure[]
  /** Jobs that start during a restart and do not wait for its end, which the promise also excludes. */
  readonly unstarted: readonly Failure[]
}

/** How the workers' HTTP libraries report a connection that has ended without a response. */
const RESET =
  /ECONNRESET|EPIPE|socket hang up|other side closed|connection reset|broken pipe|closed connection without response|server closed idle connection|\bEOF$|received no bytes|disconnected before secure TLS|terminated the handshake/i

/** How the workers report that the proxy was unavailable. A lease that is held gets a 409. */
const UNAVAILABLE = /^exit code 69:|LeaseUnavailableError|no lease: no usable response/

/** How long `run --token` waits for a proxy that it has not reached yet. */
const FIRST_CONNECTION_MS = 15_000

/** A stop closes the idle connections this long after its signal. */
const IDLE_CLOSE_MS = 1_000

/** After its last response, a stop waits this long for a request on a kept-alive connection. */
const LAST_WAIT_MS = 200

/** How long a busy machine may take to close a connection, and a worker to report that. */
const REPORT_MS = 1_000

/** The history must not end during a stop, or a reset in that stop may count as a violation. */
export function check(history: readonly Entry[]): Verdict {
  const violations = []
  const resets = []
  const unstarted = []
  const arrived = new Set<string | undefined>()
  for (const it of history) {
    if (it.kind === 'stuck') violations.push({ at: it.at, message: it.why })
    if (it.kind !== 'arrived') continue
    if (arrived.has(it.request))
      violations.push({ at: it.at, message: `${it.request} has reached the API twice` })
    arrived.add(it.request)
  }
  for (const it of history) {
    if (it.kind !== 'failed') continue
    const hasArrived = arrived.has(it.request?.path)
    if (!hasArrived && isResetAtClosing(it, history)) resets.push(it)
    else if (isStartDuringRestart(it, history) || hasNeverConnected(it, history)) unstarted.push(it)
    else violations.push({ at: it.at, message: describe(it, hasArrived) })
  }
  return { violations: violations.sort((a, b) => a.at - b.at), resets, unstarted }
}

function isResetAtClosing(failure: Failure, history: readonly Entry[]): boolean {
  const { at, which, request, why } = failure
  if (which === undefined || request === undefined || !RESET.test(why)) return false
  // A download may have promised keep-alive. If the next request fails sooner than this, the stop
  // has not waited for it. A slower worker can meet the end of that wait, just before the exit.
  const download = request.keepsAlive
    ? history.find((it) => it.kind === 'downloaded' && it.request === request.afterDownload)
    : undefined
  if (download !== undefined && at < download.at + LAST_WAIT_MS) return false
  const isCausedBetween = (from: number, to: number) => at >= from && at <= to + REPORT_MS
  const own = restartsOf(history).filter((restart) => restart.which === which)
  const isAtClosing = own.some(({ signalledAt, closing, exitedAt }) => {
    if (download !== undefined && Math.abs(at - exitedAt) <= REPORT_MS) return true
    const idleCloseAt = signalledAt + IDLE_CLOSE_MS
    if (request.keepsAlive && isCausedBetween(idleCloseAt, idleCloseAt)) return true
    return isCausedBetween(closing.since, closing.at)
  })
  // A worker may repeat a request from the time of a restart, so its last attempt can be much later.
  const maySendAtClosing = own.some(
    ({ signalledAt, readyAt }) =>
      request.sentAt >= signalledAt - REPORT_MS && request.sentAt <= readyAt,
  )
  return isAtClosing && maySendAtClosing
}

/** The restart of any replica counts, because that replica may be the leader. */
function isStartDuringRestart(failure: Failure, history: readonly Entry[]): boolean {
  const { at, startedAt, lacksWait, hasOwned, why } = failure
  if (!lacksWait || hasOwned || !UNAVAILABLE.test(why)) return false
  return restartsOf(history).some(
    ({ signalledAt, readyAt }) => at >= signalledAt && startedAt <= readyAt,
  )
}

/** Whether the first request of `run --token` has found the port closed throughout its wait. */
function hasNeverConnected(failure: Failure, history: readonly Entry[]): boolean {
  const { at, job, hasLease, which, request, why } = failure
  if (hasLease || request?.path.startsWith(`/${job}.1/`) !== true) return false
  if (!/^status 502:.*ECONNREFUSED/.test(why) || at < request.sentAt + FIRST_CONNECTION_MS)
    return false
  return restartsOf(history).some(
    (restart) =>
      restart.which === which &&
      request.sentAt >= restart.signalledAt - REPORT_MS &&
      request.sentAt + FIRST_CONNECTION_MS <= restart.readyAt + REPORT_MS,
  )
}

export function describe(failure: Failure, hasArrived: boolean): string {
  const { at, job, client, scope, which, request, why } = failure
  const via = which === undefined ? 'the gateway' : `proxy ${which}`
  const head = `job ${job} (${client}, owner of ${scope}, at ${via}) has failed`
  if (request === undefined) return `${head}: ${why}`
  const fate = hasArrived ? 'reached the API' : 'did not reach the API'
  const what =
    request.afterDownload !== undefined ? `${request.path} after a download` : request.path
  return `${head} ${Math.round(at - request.sentAt)} ms into ${what}, which ${fate}: ${why}`
}
