/**
 * How urgent the state of a scope is. The findings, the page and `show` all use this one judgement.
 */
import type { WriteView } from '../views.ts'
import { MINUTE } from '../words.ts'
import { ASKS_AGAIN, isUnowned, type Blocker, type Situation, type Waiting } from './situation.ts'

export type Urgency =
  /** A client has waited for longer than the settings allow. */
  | 'stuck'
  /** New owners are refused, or would be, because the mark is too high. */
  | 'high mark'
  /**
   * A client has a long wait, or a silent holder's lease keeps clients out. The settings allow
   * that.
   */
  | 'waiting'
  /** A client is waiting, but not for long. */
  | 'soon'
  /** A client is waiting for an active holder to release the lease. */
  | 'queued'
  /**
   * An operator has made the last owner's token stale, but that owner still uses it. There is no
   * new owner.
   */
  | 'locked out'
  /** No client is waiting, but the API has not responded to a write for a long time. */
  | 'slow'
  | 'none'

/** Writes and takeovers that take less than this are normal. */
export const LONG = 10_000

/**
 * A wait that ends within this time is not worth a warning, unless it is behind an unanswered
 * write.
 */
const SOON = 30_000
/** Like `SOON`, for a wait behind a settling write, which by default lasts up to a minute. */
const ROUTINE_SETTLE = 2 * MINUTE

/**
 * A wait may end this much later than the settings say: commits take time, and the clocks of
 * replicas differ.
 */
const TOLERANCE = 30_000

export function urgencyOf(situation: Situation): Urgency {
  const { view, settings, highMark, lacksGeneration, now } = situation
  const wait = waitOf(situation)
  if (highMark !== undefined && wait !== 'stuck') return 'high mark'
  if (wait !== undefined) return wait
  if (keepsOthersOut(situation)) return 'waiting'
  const isStillWriting = view.history.some(
    ({ event, until }) => event === 'stale_write' && now - Date.parse(until) < MINUTE,
  )
  const isLockedOut = (lacksGeneration || isStillWriting) && isUnowned(situation, view.mark)
  // With leases, the next lease request gets a token above the mark.
  if (isLockedOut && !settings.leases) return 'locked out'
  return hasOverdue(view.writes) || unansweredMs(view.writes, now) > SOON ? 'slow' : 'none'
}

/**
 * Whether a silent holder's lease will not expire soon, and a request for it was recently refused.
 * This applies even if no request is pending.
 */
function keepsOthersOut({ view, blocker, now }: Situation): boolean {
  if (blocker?.is !== 'lease' || !blocker.isSilent) return false
  const ask = view.history.find(
    ({ event, until }) => event === 'lease_refused' && until >= view.raisedAt,
  )
  const isWanted = ask !== undefined && now - Date.parse(ask.until) < ASKS_AGAIN
  return isWanted && blocker.unblockedBy - now > SOON
}

/** Judges the wait of the first client. Undefined if nobody waits. */
export function waitOf(situation: Situation): 'stuck' | 'waiting' | 'soon' | 'queued' | undefined {
  const { waiting, blocker, settings, now } = situation
  const [first] = waiting
  if (first === undefined || blocker === undefined) return undefined
  if (now > dueAt(situation, first, blocker) + TOLERANCE) return 'stuck'
  if (blocker.is === 'lease' && !blocker.isSilent) return 'queued'
  const leftMs = (blocker.unblockedBy ?? Infinity) - now
  if (blocker.is === 'settling') return leftMs <= ROUTINE_SETTLE ? 'soon' : 'waiting'
  if (blocker.is === 'writes' && hasOverdue(blocker.writes)) return 'waiting'
  const isNew = blocker.is !== 'lease' && now - first.since < LONG
  // A wait behind a long unanswered write ends with a timeout, so it is not `soon`. Also, a new
  // owner's arrival must not end the warning about a silent API.
  const silentMs = blocker.is === 'writes' ? unansweredMs(blocker.writes, now) : 0
  if (silentMs > (isNew ? SOON : LONG)) return 'waiting'
  // `endsBy` moves on while the API keeps reading a whole body, so it is no longer the latest end.
  const isProlonged = blocker.is === 'writes' && now - first.since > settings.responseTimeoutMs
  return isNew || (leftMs <= SOON && !isProlonged) ? 'soon' : 'waiting'
}

/** The time by which the blocker should be gone, according to the settings. */
function dueAt({ view, settings }: Situation, first: Waiting, blocker: Blocker): number {
  if (blocker.is === 'writes' && blocker.endsBy !== undefined) return blocker.endsBy
  if (blocker.unblockedBy !== undefined) return blocker.unblockedBy
  // Any time before the takeover was spent waiting for the lease.
  const since = Math.max(first.since, Date.parse(view.raisedAt))
  return since + settings.longestWaitMs
}

/** When this write began to wait for the API's response. Undefined if it is not waiting for one. */
export function unansweredSince({ silentSince }: WriteView): number | undefined {
  return silentSince === null ? undefined : Date.parse(silentSince)
}

/** The longest time for which one of these writes has waited for the API's response. */
export function unansweredMs(writes: readonly WriteView[], now: number): number {
  return writes.reduce((ms, write) => Math.max(ms, now - (unansweredSince(write) ?? now)), 0)
}

export function hasOverdue(writes: readonly WriteView[]): boolean {
  return writes.some(({ isOverdue }) => isOverdue === true)
}
