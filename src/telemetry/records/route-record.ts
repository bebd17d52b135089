/** Creates, updates and combines the record of one route. */
import {
  DAY_MS,
  HOUR_MS,
  type Answers,
  type Mode,
  type RouteKey,
  type RouteRecord,
  type SlowWrite,
  type Streak,
} from './types.ts'

export function createRouteRecord(
  { route, isPass }: RouteKey,
  mode: Mode | undefined,
  now: number,
): RouteRecord {
  return {
    route,
    isPass,
    mode,
    since: now,
    until: now,
    results: {},
    observed: 0,
    fenced: 0,
    lastForwardedAt: 0,
    lastSuccessAt: 0,
    lastFailureAt: 0,
    lastFencedAt: 0,
    answers: undefined,
    refusals: undefined,
    failures: undefined,
    slowest: [],
    overdue: [],
    timeout: undefined,
    unfinished: [],
    rows: [],
  }
}

/** Damaged records may have groups that their counts do not cover, so the result is at least 0. */
export function countResult({ results }: RouteRecord, result: string, count: number): void {
  results[result] = Math.max(0, (results[result] ?? 0) + count)
}

export function addAnswers(known: Answers | undefined, more: Answers): Answers {
  if (known === undefined) return more
  return { count: known.count + more.count, best: Math.min(known.best, more.best) }
}

export function extendStreak(streak: Streak | undefined, reason: string, now: number): Streak {
  return { count: (streak?.count ?? 0) + 1, since: streak?.since ?? now, until: now, reason }
}

/** Whether a write that ends `now` is the slowest of its hour so far. */
export function isSlowest(slowest: readonly SlowWrite[], durationMs: number, now: number): boolean {
  const last = slowest.at(-1)
  return last === undefined || durationMs > last.durationMs || now - last.at >= HOUR_MS
}

/** Keeps what is needed to know the slowest write of all, and of any period up to a day. */
export function addSlowWrite(slowest: readonly SlowWrite[], write: SlowWrite): SlowWrite[] {
  const slower = slowest.filter(({ durationMs }) => durationMs > write.durationMs)
  return [...slower.filter(({ at }, i) => i === 0 || write.at - at < DAY_MS), write]
}

/** Adds the record of an earlier run to `record`. Groups are not added. */
export function addEarlier(record: RouteRecord, earlier: RouteRecord): void {
  record.refusals = continueStreak(earlier.refusals, record.refusals, record.lastForwardedAt > 0)
  record.failures = continueStreak(earlier.failures, record.failures, record.lastSuccessAt > 0)
  record.since = Math.min(record.since, earlier.since)
  for (const time of TIMES) record[time] = Math.max(record[time], earlier[time])
  for (const [result, count] of Object.entries(earlier.results)) countResult(record, result, count)
  record.observed += earlier.observed
  record.fenced += earlier.fenced
  if (earlier.answers !== undefined) record.answers = addAnswers(record.answers, earlier.answers)
  record.slowest = record.slowest.reduce(addSlowWrite, earlier.slowest)
  record.overdue = record.overdue.reduce(addSlowWrite, earlier.overdue)
  record.timeout ??= earlier.timeout
  const isKnown = (status: number) => record.unfinished.some((one) => one.status === status)
  record.unfinished.push(...earlier.unfinished.filter(({ status }) => !isKnown(status)))
}

const TIMES = [
  'until',
  'lastForwardedAt',
  'lastSuccessAt',
  'lastFailureAt',
  'lastFencedAt',
] as const

/** `wasBroken`: something in this run has ended the earlier streak. */
export function continueStreak(
  earlier: Streak | undefined,
  current: Streak | undefined,
  wasBroken: boolean,
): Streak | undefined {
  if (earlier === undefined || wasBroken) return current
  if (current === undefined) return earlier
  return { ...current, count: earlier.count + current.count, since: earlier.since }
}
