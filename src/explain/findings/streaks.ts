/** Decides when failures in a row are more than a restart or a retry can explain. Pure. */
import { maxBy, sumBy } from '../../base/lists.ts'
import type { Streak } from '../../evidence/records/types.ts'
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

/** If many writes fail, an outage needs action after this time instead of `RESTART_MS`. */
const QUICK_RESTART_MS = 10_000

type Period = Omit<Streak, 'reason'>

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

/**
 * Whether many writes are failing now, and a restart of the API cannot explain that. An API that
 * has never worked is not assumed to be restarting.
 */
export function isFailingNow({ count, since, until }: Period, evidence: Recorded): boolean {
  const hasEverWorked = routeRecords(evidence).some(({ lastSuccessAt }) => lastSuccessAt > 0)
  const mayBeRestart = hasEverWorked && until - since < QUICK_RESTART_MS
  return count >= REFUSALS_IN_A_ROW && isOngoing(until, evidence.now) && !mayBeRestart
}

export function isOngoing(until: number, now: number): boolean {
  return now - until <= RETRY_WITHIN_MS
}

export function factsOf({ count, since, until, reason }: Streak) {
  return { count, since: isoTime(since), until: isoTime(until), reason }
}
