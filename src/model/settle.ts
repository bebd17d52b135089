/** Decides whether a write has ended, or how long the upstream may still be working on it. Pure. */
import type { ExchangeFacts } from './outcome.ts'

/**
 * Newer owners wait for an overdue write, or for a whole body, for at most this many times
 * `responseTimeout`.
 */
export const OVERDUE_TIMEOUTS = 10

/** A 500 or 501 is *quick* if it comes within this time of the request's first byte. */
const QUICK_ERROR_WITHIN_MS = 1_000

/** Newer owners wait at most this long after a quick error. */
const QUICK_ERROR_SETTLE_MS = 5_000

/** The wait that `unblock` leaves. A database has committed a write 2.9 s after its API's death. */
export const UNBLOCKED_SETTLE_MS = 5_000

export interface SettleRule {
  /** Whether `settle` says how long the upstream goes on working after its response. */
  readonly isConfigured: boolean
  /** The statuses in `settleAfter`. See `mayStillWork` for those that need not be listed. */
  readonly statuses: readonly number[]
  /** The statuses in `noSettleAfter`. None of them is in `statuses`. */
  readonly finalStatuses: readonly number[]
  /** Newer owners wait this long after the exchange has ended. */
  readonly afterEndMs: number
  /**
   * They also wait until this long after the request was sent. The exception is a status below 400
   * if `settle` is configured. A quick error shortens both times.
   */
  readonly afterSendMs: number
}

/** How long from `now` newer owners have to wait; 0 if the write has ended. */
export function settleMsAfter(facts: ExchangeFacts, rule: SettleRule, now: number): number {
  const { sent, lastSentAt = now, overdueUntil = now } = facts
  if (sent === 'nothing') return 0
  const overdueMs = Math.max(0, overdueUntil - now)
  const unknownMs = Math.max(overdueMs + rule.afterEndMs, lastSentAt + rule.afterSendMs - now)
  if (!isAnswered(facts)) return unknownMs
  const isGrpcError = facts.grpcStatuses?.some(isGrpcServerError) === true
  // `noSettleAfter` says nothing about the handler behind a gRPC bridge, or about one that read more
  // of the request after it had sent its status.
  const mayBeFinal = !isGrpcError && facts.respondedAfterMs !== undefined
  const applied = mayBeFinal ? rule : { ...rule, finalStatuses: [] }
  const ms = msAfterStatus(facts.status, facts, applied, unknownMs)
  // gRPC reports a server error with a 200, which may itself be in `settleAfter`.
  return isGrpcError ? Math.max(ms, msAfterStatus(500, facts, applied, unknownMs)) : ms
}

/** `unknownMs` is the time for a write whose outcome is unknown. */
function msAfterStatus(status: number, facts: ExchangeFacts, rule: SettleRule, unknownMs: number) {
  if (!mayStillWork(status, rule)) return 0
  // The upstream has handled the request, so only the work that it has queued is left.
  if (status < 400 && rule.isConfigured) return rule.afterEndMs
  return isQuickError(status, facts, rule) ? Math.min(QUICK_ERROR_SETTLE_MS, unknownMs) : unknownMs
}

/**
 * 202 announces later work. Gateways and timeout handlers send 408, or a server error of their
 * choice, while the work goes on. A status above 599 counts as a server error (RFC 9110, 15).
 */
function mayStillWork(status: number, { statuses, finalStatuses }: SettleRule): boolean {
  if (finalStatuses.includes(status)) return false
  return status === 202 || status === 408 || status >= 500 || statuses.includes(status)
}

/**
 * Whether the error came too soon to be a timeout. The handler itself has then failed, and only what
 * it had already begun can still take effect. A full wait would stall the scope after every
 * exception. Other server errors do not qualify, because a gateway sends them at once when its
 * connection to a working handler breaks.
 */
function isQuickError(status: number, facts: ExchangeFacts, rule: SettleRule): boolean {
  const { respondedAfterMs = Infinity } = facts
  if ((status !== 500 && status !== 501) || rule.statuses.includes(status)) return false
  return respondedAfterMs <= QUICK_ERROR_WITHIN_MS
}

/**
 * Whether the status says what has become of the write. The request must have been completely sent
 * before it. The exception is a 401 with a challenge, which says that the request has not been
 * applied (RFC 9110, 15.5.2). WebSocket messages get no response.
 */
export function isAnswered(facts: ExchangeFacts): facts is ExchangeFacts & { status: number } {
  const { sent, status, hasChallenge, grpcStatuses } = facts
  if (status === undefined || grpcStatuses?.some(isGrpcTimeout) === true) return false
  return sent === 'all' || (status === 401 && hasChallenge === true)
}

/**
 * Whether the code is DEADLINE_EXCEEDED or UNAVAILABLE. A gRPC bridge reports these, even with a
 * 200, while the handler may still be working.
 */
export function isGrpcTimeout(code: number): boolean {
  return code === 4 || code === 14
}

/** Whether the code is UNKNOWN, UNIMPLEMENTED, INTERNAL or DATA_LOSS. These stand for 500 and 501. */
export function isGrpcServerError(code: number): boolean {
  return code === 2 || code === 12 || code === 13 || code === 15
}

/** The most that `settleMsAfter` can return, unless the write was overdue. */
export function longestSettleMs({ afterEndMs, afterSendMs }: SettleRule): number {
  return Math.max(afterEndMs, afterSendMs)
}

/** Whether the status is a success after which the upstream may still be working, such as 202. */
export function announcesWork(status: number, rule: SettleRule): boolean {
  return status < 400 && mayStillWork(status, rule)
}

/** Returns a rule that waits whenever either rule does, and for the longer of their times. */
export function combineSettleRules(one: SettleRule, other: SettleRule): SettleRule {
  return {
    isConfigured: one.isConfigured && other.isConfigured,
    statuses: [...new Set([...one.statuses, ...other.statuses])],
    finalStatuses: one.finalStatuses.filter((status) => other.finalStatuses.includes(status)),
    afterEndMs: Math.max(one.afterEndMs, other.afterEndMs),
    afterSendMs: Math.max(one.afterSendMs, other.afterSendMs),
  }
}
