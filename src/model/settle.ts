/** Decides whether a write has ended, or how long the upstream may still be working on it. Pure. */
import type { ExchangeFacts } from './outcome.ts'

/**
 * Newer owners wait for an overdue write, or for a whole body, for at most this many times
 * `responseTimeout`.
 */
export const OVERDUE_TIMEOUTS = 10

export interface SettleRule {
  /** Whether `settle` says how long the upstream goes on working after its response. */
  readonly isConfigured: boolean
  /** The upstream may still be working after a response with one of these statuses. */
  readonly statuses: readonly number[]
  /** Newer owners wait this long after the exchange has ended. */
  readonly afterEndMs: number
  /**
   * They also wait until this long after the request was sent. The exception is a status below 400
   * if `settle` is configured.
   */
  readonly afterSendMs: number
}

/** How long from `now` newer owners have to wait; 0 if the write has ended. */
export function settleMsAfter(facts: ExchangeFacts, rule: SettleRule, now: number): number {
  const { sent, lastSentAt = now, overdueUntil = now } = facts
  if (sent === 'nothing') return 0
  if (isAnswered(facts)) {
    if (!rule.statuses.includes(facts.status)) return 0
    // The upstream has handled the request, so only the work that it has queued is left.
    if (facts.status < 400 && rule.isConfigured) return rule.afterEndMs
  }
  const overdueMs = Math.max(0, overdueUntil - now)
  return Math.max(overdueMs + rule.afterEndMs, lastSentAt + rule.afterSendMs - now)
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
function isGrpcTimeout(code: number): boolean {
  return code === 4 || code === 14
}

/** The most that `settleMsAfter` can return, unless the write was overdue. */
export function longestSettleMs({ afterEndMs, afterSendMs }: SettleRule): number {
  return Math.max(afterEndMs, afterSendMs)
}

/** Whether the status is a success after which the upstream may still be working, such as 202. */
export function announcesWork(status: number, { statuses }: SettleRule): boolean {
  return status < 400 && statuses.includes(status)
}

/** Returns a rule that waits whenever either rule does, and for the longer of their times. */
export function combineSettleRules(one: SettleRule, other: SettleRule): SettleRule {
  return {
    isConfigured: one.isConfigured && other.isConfigured,
    statuses: [...new Set([...one.statuses, ...other.statuses])],
    afterEndMs: Math.max(one.afterEndMs, other.afterEndMs),
    afterSendMs: Math.max(one.afterSendMs, other.afterSendMs),
  }
}
