/** Creates, updates and combines the record of one route. */
import { ownCopy } from '../../base/text.ts'
import type { Outcome } from '../../model/outcome.ts'
import { createRecentWrites } from './recent.ts'
import { addDropped } from './retention.ts'
import { addSlowWrite } from './times.ts'
import { type Answers, type Mode, type RouteKey, type RouteRecord, type Streak } from './types.ts'

export function createRouteRecord(
  { route, isPass }: RouteKey,
  mode: Mode | undefined,
  digest: string,
  now: number,
): RouteRecord {
  return {
    route,
    isPass,
    mode,
    digest,
    recent: createRecentWrites(),
    since: now,
    until: now,
    results: {},
    observed: 0,
    fenced: 0,
    lastForwardedAt: 0,
    lastSuccessAt: 0,
    lastFailureAt: 0,
    lastFencedAt: 0,
    slowest: [],
    overdue: [],
    timeout: undefined,
    unfinished: [],
    rows: [],
  }
}

/** The mode of the record `OTHER_ROUTES`. */
export function modeOfOtherRoutes(
  routes: readonly { readonly mode: Mode }[],
  isPass: boolean,
): Mode {
  if (isPass) return 'pass'
  return routes.some(({ mode }) => mode === 'enforce') &&
    routes.every(({ mode }) => mode !== 'observe')
    ? 'enforce'
    : 'observe'
}

export function countResult({ results }: RouteRecord, result: string, count = 1): void {
  results[result] = (results[result] ?? 0) + count
}

/** A write that its client or a takeover has interrupted is neither a success nor a failure. */
export function countOutcome(
  record: RouteRecord,
  outcome: Outcome,
  isFenced: boolean,
  now: number,
): void {
  if (outcome.kind === 'responded' && outcome.status < 500) {
    if (outcome.status >= 400) return
    record.lastSuccessAt = now
    record.rejections = undefined
    if (!isFenced) return
    record.fenced++
    record.lastFencedAt = now
    return
  }
  if (outcome.kind !== 'responded' && outcome.why !== 'reset' && outcome.why !== 'timeout') return
  record.lastFailureAt = now
  if (outcome.kind !== 'responded' && outcome.why === 'timeout') record.lastTimeoutAt = now
}

const MAX_SCOPES = 20
const SCOPES_PER_REASON = 5

/**
 * Keeps the last few scopes of each reason. `reason` is a failure at the API, as in
 * `RecentWrite.result`. For a write that was let through, it is `stale` or `OVERLAPPED`.
 */
export function recordScope(record: RouteRecord, scope: string, reason: string, at: number): void {
  const { scopes = [] } = record
  const others = scopes.filter((one) => one.reason !== reason)
  const alike = scopes.filter((one) => one.reason === reason && one.scope !== scope)
  const kept = [...others, ...alike.slice(1 - SCOPES_PER_REASON)].slice(1 - MAX_SCOPES)
  record.scopes = [...kept, { scope: ownCopy(scope), reason, at }]
}

/**
 * Counts a 4xx response to an observed write. An API that rejects the proxy itself, for example
 * because of its `Host`, already does so in observe mode.
 */
export function countRejection(record: RouteRecord, outcome: Outcome, now: number): void {
  if (outcome.kind === 'responded' && outcome.status >= 400 && outcome.status < 500)
    record.rejections = extendStreak(record.rejections, String(outcome.status), now)
}

export function addAnswers(known: Answers | undefined, more: Answers): Answers {
  if (known === undefined) return more
  return { count: known.count + more.count, best: Math.min(known.best, more.best) }
}

export function extendStreak(streak: Streak | undefined, reason: string, now: number): Streak {
  return { count: (streak?.count ?? 0) + 1, since: streak?.since ?? now, until: now, reason }
}

/** Adds the record of an earlier run to `record`, except for its groups of refusals. */
export function addEarlier(record: RouteRecord, earlier: RouteRecord): void {
  record.rejections = continueStreak(
    earlier.rejections,
    record.rejections,
    record.lastSuccessAt > 0,
  )
  addTotals(record, earlier)
  record.lastFencedAt = Math.max(record.lastFencedAt, earlier.lastFencedAt)
  record.outdatedUntil ??= earlier.outdatedUntil
  const [before, after] = [earlier.recent, record.recent]
  record.recent = {
    counted: [...before.counted, ...after.counted],
    stale: [...before.stale, ...after.stale],
    tokenless: [...before.tokenless, ...after.tokenless],
  }
  if (earlier.answers !== undefined) record.answers = addAnswers(record.answers, earlier.answers)
  record.slowest = record.slowest.reduce(addSlowWrite, earlier.slowest)
  record.overdue = record.overdue.reduce(addSlowWrite, earlier.overdue)
  record.timeout ??= earlier.timeout
  const later = record.scopes ?? []
  if (earlier.scopes !== undefined) record.scopes = earlier.scopes
  for (const { scope, reason, at } of later) recordScope(record, scope, reason, at)
  const isKnown = (status: number) => record.unfinished.some((one) => one.status === status)
  record.unfinished.push(...earlier.unfinished.filter(({ status }) => !isKnown(status)))
}

export function addTotals(record: RouteRecord, other: RouteRecord): void {
  record.since = Math.min(record.since, other.since)
  for (const time of TIMES) record[time] = Math.max(record[time], other[time])
  if (other.lastTimeoutAt !== undefined)
    record.lastTimeoutAt = Math.max(record.lastTimeoutAt ?? 0, other.lastTimeoutAt)
  for (const [result, count] of Object.entries(other.results)) countResult(record, result, count)
  record.observed += other.observed
  record.fenced += other.fenced
  for (const dropped of other.dropped ?? []) addDropped(record, dropped)
}

const TIMES = ['until', 'lastForwardedAt', 'lastSuccessAt', 'lastFailureAt'] as const

/**
 * Joins an earlier run's streak with the current one. `wasBroken` means that something in this run
 * has ended the earlier streak.
 */
export function continueStreak(
  earlier: Streak | undefined,
  current: Streak | undefined,
  wasBroken: boolean,
): Streak | undefined {
  if (earlier === undefined || wasBroken) return current
  if (current === undefined) return earlier
  return { ...current, count: earlier.count + current.count, since: earlier.since }
}
