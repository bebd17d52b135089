/**
 * What a history entry proves. The queries, the diagnosis and the table of `history` share these
 * rules.
 */
import type { HistoryEntry, HistoryEvent } from '../../evidence/history/history.ts'
import type { HoldCause } from '../../model/hold.ts'
import { isGrpcServerError, isGrpcTimeout } from '../../model/settle.ts'

/** The `result` of stale and unissued writes on a route that only observes. */
export const OBSERVED = 'observed'

/**
 * The `result` of a read or a claim with a stale or unissued token, by the mode of its scope. Such
 * requests have the events of writes, and stored histories and replicas of 2.0.0 rely on that.
 */
export const READ_RESULTS = { enforce: 'read', observe: 'observed_read' } as const

/** Whether these requests are known to be reads or claims. */
export function isRead({ result }: HistoryEntry): boolean {
  return result === READ_RESULTS.enforce || result === READ_RESULTS.observe
}

/** What to call these requests. A refused GET or HEAD may have been a read, a claim or a write. */
export function nounOf(entries: readonly HistoryEntry[]): 'write' | 'request' {
  const mayRead = (one: HistoryEntry) =>
    isRead(one) || one.method === 'GET' || one.method === 'HEAD'
  return entries.some(mayRead) ? 'request' : 'write'
}

/**
 * Whether the entry says who held the lease of its token. A manual change does not, because its
 * token is the new mark.
 */
export function namesHolder({ event, token, holder }: HistoryEntry): boolean {
  return LEASE_EVENTS.includes(event) && token !== undefined && holder !== undefined
}

export const TAKES_OVER: HistoryEvent[] = ['takeover', 'lease_granted']

export const LEASE_ENDS: HistoryEvent[] = ['lease_expired', 'lease_released', 'lease_abandoned']

const LEASE_EVENTS: HistoryEvent[] = ['lease_granted', ...LEASE_ENDS]

/**
 * Whether these are writes whose token was verified. Anybody can send the number of a holder's
 * token.
 */
export function hasVerifiedToken({ event, token, result }: HistoryEntry): boolean {
  if (token === undefined) return false
  // Only `repeated` proves it. The other reasons also occur before the token is verified, or
  // regardless of the verification on a route that only observes.
  if (event === 'write_refused') return result === 'repeated'
  // After a reload, a write may wait before its token is verified, and its client may give up
  // there.
  if (event === 'barrier_timeout') return result !== 'left'
  return VERIFIED.includes(event)
}

export const VERIFIED: HistoryEvent[] = ['write', 'stale_write', 'superseded', 'outcome_unknown']

/** Whether these writes were forwarded, although the fence objected or had no token to compare. */
export function wasLetThrough({ event, result }: HistoryEntry): boolean {
  return event === 'write_passed' || result === OBSERVED || result === READ_RESULTS.observe
}

/** Why these writes were refused, or would have been. */
export function causeOf({ event, result = 'refused' }: HistoryEntry): string | undefined {
  if (event === 'stale_write') return 'stale'
  if (event === 'unissued_write') return 'unissued'
  return event === 'write_refused' || event === 'write_passed' ? result : undefined
}

/**
 * Causes that do not show a client's mistake. A stale token may belong to a former owner. The other
 * causes lie in the store, the API or the network.
 */
const NO_MISTAKES = ['stale', 'busy', 'unavailable', 'unreachable', 'incomplete', 'unbuffered']

/** The name of each hold. A refusal's entry has the hold's cause as its `result`. */
export const HOLDS: Readonly<Record<HoldCause, string>> = {
  no_store: 'no store',
  starting: 'proxy starting',
  draining: 'earlier writes settling',
  unrecorded: 'waited for the store',
  disputed: 'replicas disagree',
  store_outdated: 'store may lack marks',
  routes_changed: 'routes changed',
}

/** Whether these writes were refused, or would have been, because of their client. */
export function isMistake(entry: HistoryEntry): boolean {
  const cause = causeOf(entry)
  return cause !== undefined && !NO_MISTAKES.includes(cause) && !Object.hasOwn(HOLDS, cause)
}

/**
 * Says under which settings these forwarded writes would be refused. Some writes pass on an
 * enforcing route too, if a setting asks for that.
 */
export function wouldBeRefused({ result }: HistoryEntry): string {
  const mayBeMeant = result === 'missing' || result === 'unscoped' || result === 'unmatched'
  return `would be refused ${mayBeMeant ? 'by default' : 'in enforce mode'}`
}

/** Whether these observed writes were still open when a newer owner began to write. */
export function isOverlapped({ event, result }: HistoryEntry): boolean {
  return event === 'write' && result === 'overlapped'
}

/** The API's status, if the history has kept it: `503`, or `gRPC status 13`. */
export function statusOf(entry: HistoryEntry): string | undefined {
  if (entry.event !== 'write' || isOverlapped(entry)) return undefined
  return entry.result?.replace('grpc', 'gRPC status')
}

/** Whether the API has responded to these writes with a server error. */
export function hasFailed({ event, result = '' }: HistoryEntry): boolean {
  if (event !== 'write') return false
  const code = Number(result.replace('grpc', ''))
  return result.startsWith('grpc') ? isGrpcServerError(code) || isGrpcTimeout(code) : code >= 500
}

/**
 * Removes double records of one write. If a takeover aborts a write after its first byte, the
 * history records both `outcome_unknown` and `superseded`. This counts the write only as
 * `outcome_unknown`, and copies the mark of the `superseded` entry there.
 */
export function withoutDoubles(entries: readonly HistoryEntry[]): HistoryEntry[] {
  const single = [...entries]
  for (const [i, unknown] of entries.entries()) {
    if (unknown.event !== 'outcome_unknown' || unknown.result !== 'overtaken') continue
    const place = single.findIndex((other) => other.count > 0 && isTwin(unknown, other))
    const twin = single[place]
    if (twin === undefined) continue
    single[place] = { ...twin, count: twin.count - unknown.count }
    if (twin.mark !== undefined) single[i] = { ...unknown, mark: twin.mark }
  }
  return single.filter(({ count }) => count > 0)
}

const SAME_IN_TWINS = ['scope', 'token', 'remote', 'client', 'replica'] as const

/** The clock may advance between the two records of one write. */
const TWINS_WITHIN_MS = 1_000

function isTwin(unknown: HistoryEntry, other: HistoryEntry): boolean {
  return (
    other.event === 'superseded' &&
    SAME_IN_TWINS.every((key) => other[key] === unknown[key]) &&
    Date.parse(other.at) <= Date.parse(unknown.at) + TWINS_WITHIN_MS &&
    other.until >= unknown.until
  )
}
