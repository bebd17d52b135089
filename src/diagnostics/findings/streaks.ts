/** Findings about requests in a row that have found no API, or were refused a lease. Pure. */
import { maxBy, sumBy, unique } from '../../base/lists.ts'
import { recentOf } from '../records/recent.ts'
import type { Records, Streak } from '../records/types.ts'
import { isoTime, isRecent, latest, routeRecords, type Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'

export const REFUSALS_IN_A_ROW = 10
export const FAILURES_IN_A_ROW = 3

/** Clients that are told to try again do so within this time. */
const RETRY_WITHIN_MS = 5 * 60_000

/** A shorter outage may be a restart of the API. */
const RESTART_MS = 30_000

/** While many writes fail, an outage needs action after this time already. */
const QUICK_RESTART_MS = 10_000

/** How many senders a finding names. */
export const NAMED_SENDERS = 5

type Period = Omit<Streak, 'reason'>

export function* judgeStreaks(evidence: Recorded): Iterable<Finding> {
  yield* judgeUnreachable(evidence)
  yield* judgeLeaseRefusals(evidence)
}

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

/** Whether many writes are failing now, and not only because of a restart. An API that has never worked has had none. */
export function isFailingNow({ count, since, until }: Period, evidence: Recorded): boolean {
  const hasEverWorked = routeRecords(evidence).some(({ lastSuccessAt }) => lastSuccessAt > 0)
  const mayBeRestart = hasEverWorked && until - since < QUICK_RESTART_MS
  return count >= REFUSALS_IN_A_ROW && isOngoing(until, evidence.now) && !mayBeRestart
}

export function isOngoing(until: number, now: number): boolean {
  return now - until <= RETRY_WITHIN_MS
}

function* judgeUnreachable(evidence: Recorded): Iterable<Finding> {
  const { reports, now } = evidence
  for (const { replica, records } of reports) {
    const streak = records.unreachable
    if (streak === undefined || !isRecent(streak.until, now)) continue
    const alike = reports
      .map((other) => other.records)
      .filter(({ upstream }) => upstream === records.upstream)
    const lastResponseAt = latest(alike.map(respondedAt))
    // The same address may lead to another API at each replica, so a response there does not end a current outage.
    const isCurrent = hasLasted(streak) && now - streak.until < RESTART_MS
    if (!isCurrent && lastResponseAt > streak.until) continue
    const writes = alike
      .flatMap(({ routes }) => routes.flatMap((record) => recentOf(record).counted))
      .filter(({ result, until }) => result === 'unreachable' && until >= lastResponseAt)
    const failsEveryWrite = isFailingNow(streakOf(writes), evidence)
    const severity = hasLasted(streak) || failsEveryWrite ? 'action' : 'warning'
    yield { kind: 'api_unreachable', severity, replica, routes: [], ...factsOf(streak) }
  }
}

function respondedAt(records: Records): number {
  return records.respondedAt ?? latest(records.routes.map(({ lastSuccessAt }) => lastSuccessAt))
}

/** The streaks of the replicas add up, and a valid request at any of them ends all. */
function* judgeLeaseRefusals({ reports, now }: Recorded): Iterable<Finding> {
  const lastValidAt = latest(reports.map(({ records }) => records.leases.lastValidAt))
  const streaks = reports
    .flatMap(({ replica, records: { leases } }) =>
      leases.refusals === undefined ? [] : { ...leases.refusals, senders: leases.senders, replica },
    )
    .filter(({ until }) => until >= lastValidAt && isRecent(until, now))
    .filter(({ since, count }) => since >= lastValidAt || count >= REFUSALS_IN_A_ROW)
  const last = maxBy(streaks, ({ until }) => until)
  const all = streakOf(streaks)
  if (last === undefined || all.count < REFUSALS_IN_A_ROW) return
  yield {
    kind: 'leases_refused',
    severity: 'action',
    senders: unique(streaks.flatMap(({ senders }) => senders)).slice(0, NAMED_SENDERS),
    ...(streaks.length === 1 && { replica: last.replica }),
    ...factsOf({ ...all, reason: last.reason }),
  }
}

function factsOf({ count, since, until, reason }: Streak) {
  return { count, since: isoTime(since), until: isoTime(until), reason }
}
