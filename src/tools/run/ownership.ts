import { codeOf } from '../../base/errors.ts'
import { isBusy, isTemporary } from '../../client/acquire.ts'
import {
  FencingClient,
  LeaseError,
  LeaseHeldError,
  LeaseLostError,
  LeaseRequestError,
  LeaseUnavailableError,
} from '../../client/client.ts'
import { headersOf, type ScopedToken } from '../../client/headers.ts'
import { TYPE_PREFIX } from '../../client/refusal.ts'
import { Claim } from './claim.ts'
import { EXIT, RunError } from './exit.ts'
import { CHECK_URL, WAIT_LONGER } from './refusals.ts'
import { UnreleasedLeases } from './release.ts'
import { repeatFlag, type RunSettings } from './settings.ts'
import { createFetch, reasonOf } from './transport.ts'
import { WaitNotices, explainingWaits } from './waits.ts'

/** How long an interrupted run waits for the client to cancel its request for a lease. */
export const CANCEL_WITHIN_MS = 3_000

/** The tokens of a run. They never change: a lost lease is not acquired again. */
export interface Ownership {
  readonly leases: readonly ScopedToken[]
  readonly headers: Readonly<Record<string, string>>
  /** Aborted when a lease is lost. Reading it checks the clock. */
  readonly signal: AbortSignal
  /**
   * Releases the leases. If the proxy is unavailable, waits for it while the leases last, for up to
   * a minute, or until `giveUp` is aborted. `isDone` says that the job has succeeded.
   */
  release(giveUp?: AbortSignal, isDone?: boolean): Promise<void>
}

/**
 * Takes the leases, or claims the scopes of the given tokens. Rejects with a RunError, or the
 * reason of `signal`.
 */
export async function own(
  settings: RunSettings,
  signal: AbortSignal,
  say: (message: string) => void,
  transport?: typeof fetch,
): Promise<Ownership> {
  const { url, tokens, terms, client: options } = settings
  if (tokens !== undefined) {
    const headers = headersOf(tokens, { ...options, key: options.key, sendScope: true })
    await new Claim(settings, headers, signal, say).establish()
    return {
      leases: tokens,
      headers,
      signal: new AbortController().signal,
      release: () => Promise.resolve(),
    }
  }
  const notices = new WaitNotices(say)
  // A run that leaves the job to another, and exits with 0, prints nothing. Any wait for other
  // workers may end that way, so those waits are not reported either.
  const isQuiet = settings.conflictExitCode === 0 || settings.onceWithinMs !== undefined
  const unreleased = new UnreleasedLeases()
  const send = awaitingCancel(unreleased.tracking(transport ?? createFetch(settings)), signal)
  // A lease is released only after the command has ended.
  const client = new FencingClient(url, {
    ...options,
    fetch: isQuiet ? send : explainingWaits(send, notices),
    releaseOnExpiry: false,
  })
  const onWait = (reason: LeaseError) => {
    if (!(reason instanceof LeaseHeldError)) notices.add(reason.scope, describe(reason))
    else if (!isQuiet) notices.add(reason.scope, `Held by ${reason.holder ?? 'another worker'}.`)
  }
  try {
    const group = await client.acquireLeases({ ...terms, signal, onWait })
    return {
      leases: group.leases,
      headers: group.headers,
      get signal() {
        return group.signal
      },
      release: (giveUp) => unreleased.release(group, giveUp, say),
    }
  } catch (error) {
    if (!(error instanceof LeaseError)) throw error
    const advice = adviceFor(error, settings, notices)
    throw new RunError(exitCodeFor(error, settings), describeRefusal(error) + advice)
  }
}

/** The proxy's explanation of a block does not say which of the run's scopes it concerns. */
function describeRefusal(error: LeaseError): string {
  if (!(error instanceof LeaseUnavailableError) || !isBusy(error)) return describe(error)
  return `${error.scope} is blocked. ${error.problem?.detail ?? ''}`
}

/**
 * Returns advice to append to the proxy's explanation, which mentions neither the flags of `run`
 * nor its scopes.
 */
function adviceFor(
  error: LeaseError,
  { terms, client }: RunSettings,
  notices: WaitNotices,
): string {
  if (isBusy(error) && client.takeoverTimeout !== undefined && terms.wait === undefined)
    return ` ${WAIT_LONGER}`
  if (error instanceof LeaseHeldError || isBusy(error)) return ' With run, use --wait.'
  if (hasTimedOut(error) && notices.isWaitingForWrites(error.scope))
    return ` The lease was waiting for an earlier write. ${WAIT_LONGER}`
  if (!(error instanceof LeaseRequestError)) return ''
  const { status, problem, message } = error
  if (problem.type === 'urn:fencing-proxy:problem:leases-off')
    return ` Pass a token from another source with --token. If the proxy has no routes yet, it also needs ${repeatFlag('--declare', terms.scopes)}.`
  const isFromProxy = String(problem.type).startsWith(TYPE_PREFIX)
  if (isFromProxy || (status !== 404 && status !== 405)) return ''
  return `${message.endsWith('.') ? '' : '.'} ${CHECK_URL}`
}

/** Whether the client has stopped waiting for a response. A failed connection has an error code. */
function hasTimedOut(error: LeaseError): boolean {
  if (!(error instanceof LeaseUnavailableError)) return false
  return error.status === undefined && codeOf(error.cause) === undefined
}

/**
 * Wraps `fetch` to keep an interrupted run alive until its request for a lease is cancelled, for up
 * to `CANCEL_WITHIN_MS`. The client retries a failed cancel, but on a timer that lets the process
 * exit.
 */
function awaitingCancel(send: typeof fetch, interrupted: AbortSignal): typeof fetch {
  let keepAlive: NodeJS.Timeout | undefined
  return async (url, init) => {
    if (init?.method !== 'DELETE' || !interrupted.aborted) return send(url, init)
    keepAlive ??= setTimeout(() => undefined, CANCEL_WITHIN_MS)
    const response = await send(url, init)
    if (response.status < 500) clearTimeout(keepAlive)
    return response
  }
}

/** The messages of an error and its causes. */
export function describe(error: Error): string {
  return error.cause instanceof Error
    ? `${error.message} ${describe(error.cause)}`
    : reasonOf(error)
}

function exitCodeFor(error: LeaseError, { conflictExitCode }: RunSettings): number {
  if (error instanceof LeaseHeldError) return conflictExitCode
  if (error instanceof LeaseLostError) return EXIT.lost
  return isTemporary(error) ? EXIT.unreachable : EXIT.usage
}
