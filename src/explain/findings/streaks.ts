/** Decides when failures in a row are more than a restart or a retry can explain. Pure. */
import { maxBy, sumBy } from '../../base/lists.ts'
import type { Period, Streak } from '../../evidence/records/types.ts'
import { isoTime, latest, routeRecords, type Recorded } from './evidence.ts'

/** Fewer refusals in a row may be one job's retries, or an operator's trial. */
export const REFUSALS_IN_A_ROW = 10

/**
 * Lower than `REFUSALS_IN_A_ROW`, because a 5xx is seldom the fault of one client. One or two
 * failures may be chance.
 */
export const FAILURES_IN_A_ROW = 3

/** Clients that are told to try again do so within this time. */
const RETRY_WITHIN_MS = 5 * 60_000

/** A shorter outage may be a restart of the API. */
export const RESTART_MS = 30_000

export function streakOf(parts: readonly Period[]): Period {
  return {
    count: sumBy(parts, ({ count }) => count),
    since: maxBy(parts, ({ since }) => -since)?.since ?? 0,
    until: latest(parts.map(({ until }) => until)),
  }
}

export function hasLasted({ count, since, until }: Period): boolean {
  return count >= FAILURES_IN_A_ROW && until - since >= RESTART_MS
}

/** Whether many writes are failing now at an API that has never worked, and so is not restarting. */
export function failsFromStart({ count, until }: Period, evidence: Recorded): boolean {
  const hasEverWorked = routeRecords(evidence).some(({ lastSuccessAt }) => lastSuccessAt > 0)
  return !hasEverWorked && count >= REFUSALS_IN_A_ROW && isOngoing(until, evidence.now)
}

export function isOngoing(until: number, now: number): boolean {
  return now - until <= RETRY_WITHIN_MS
}

export function factsOf({ count, since, until, reason }: Streak) {
  return { count, since: isoTime(since), until: isoTime(until), reason }
}
