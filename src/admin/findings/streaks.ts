/** Findings about requests that fail, or are refused, one after the other. Pure. */
import { groupBy, maxBy, sumBy, unique } from '../../base/lists.ts'
import { longestWaitMs } from '../../config/settle.ts'
import { routeKey } from '../../telemetry/records/refusal-table.ts'
import {
  DAY_MS,
  NO_ROUTE,
  TRANSIENT,
  type RouteRecord,
  type Streak,
} from '../../telemetry/records/types.ts'
import { isoTime, routeRecords, writersOf, type Recorded } from './evidence.ts'
import type { Finding, Severity } from './finding.ts'

export const REFUSALS_IN_A_ROW = 10
export const FAILURES_IN_A_ROW = 3

/** Clients that are told to try again do so within this time. */
const RETRY_WITHIN_MS = 5 * 60_000

/** How many senders a finding names. */
export const NAMED_SENDERS = 5

export function* judgeStreaks(evidence: Recorded): Iterable<Finding> {
  for (const { replica, records } of evidence.reports) {
    if (records.unreachable === undefined) continue
    const facts = factsOf([records.unreachable])
    yield { kind: 'api_unreachable', severity: 'action', replica, routes: [], ...facts }
  }
  const records = routeRecords(evidence)
  yield* judgeFailures(records, evidence.now)
  // Scanners send writes without a route.
  const routed = records.filter(({ route }) => route !== NO_ROUTE)
  for (const ofRoute of groupBy(routed, routeKey)) yield* judgeRefusals(ofRoute, evidence)
  yield* judgeLeaseRefusals(evidence)
}

function* judgeFailures(records: readonly RouteRecord[], now: number): Iterable<Finding> {
  const lastSuccessAt = latest(records.map((record) => record.lastSuccessAt))
  // While other writes succeed, a route that nobody uses any more says little about the API.
  const streaks = records.flatMap(({ route, mode, failures }) => {
    if (failures === undefined) return []
    const isInUse = mode !== undefined && now - failures.until < DAY_MS
    return isInUse || failures.until >= lastSuccessAt ? { ...failures, route } : []
  })
  const unbroken = findUnbroken(streaks, lastSuccessAt, FAILURES_IN_A_ROW)
  if (unbroken === undefined) return
  const routes = unique(unbroken.map(({ route }) => route))
  yield { kind: 'writes_failing', severity: 'action', routes, ...factsOf(unbroken) }
}

/** `records` are those of one route, from all replicas. */
function* judgeRefusals(
  records: readonly [RouteRecord, ...RouteRecord[]],
  evidence: Recorded,
): Iterable<Finding> {
  const lastForwardedAt = latest(records.map((record) => record.lastForwardedAt))
  // A replica that no longer gets the route's writes cannot end its streak.
  const streaks = records
    .flatMap(({ refusals }) => refusals ?? [])
    .filter(({ until }) => until >= lastForwardedAt || evidence.now - until < DAY_MS)
  const unbroken = findUnbroken(streaks, lastForwardedAt, REFUSALS_IN_A_ROW)
  if (unbroken === undefined) return
  const facts = factsOf(unbroken)
  const groups = records
    .flatMap(({ rows }) => rows)
    .filter(({ handling, reason }) => handling === 'refused' && reason === facts.reason)
    .filter(({ until }) => until >= Date.parse(facts.since))
  yield {
    kind: 'writes_refused',
    severity: severityOfRefusals(facts, evidence),
    route: records[0].route,
    senders: unique(groups.map(({ example }) => example.sender)).slice(0, NAMED_SENDERS),
    writers: writersOf(groups).slice(0, NAMED_SENDERS),
    ...facts,
  }
}

/** A 503 needs action only while it goes on. A new owner also gets `busy` during the waits that the settings allow. */
function severityOfRefusals(
  facts: ReturnType<typeof factsOf>,
  { config, now }: Recorded,
): Severity {
  if (!TRANSIENT.has(facts.reason)) return 'action'
  const [since, until] = [Date.parse(facts.since), Date.parse(facts.until)]
  const mayBeWaiting = facts.reason === 'busy' && until - since <= longestWaitMs(config)
  return mayBeWaiting || now - until > RETRY_WITHIN_MS ? 'warning' : 'action'
}

function* judgeLeaseRefusals({ reports, config, now }: Recorded): Iterable<Finding> {
  const all = reports.map(({ records }) => records.leases)
  const streaks = all.flatMap(({ refusals, senders }) => {
    if (refusals === undefined || now - refusals.until > DAY_MS) return []
    // A restart may have turned the leases on or off.
    const isCurrent = (refusals.reason === 'leases-off') === (config.leases === undefined)
    return isCurrent ? { ...refusals, senders } : []
  })
  const lastValidAt = latest(all.map((leases) => leases.lastValidAt))
  const unbroken = findUnbroken(streaks, lastValidAt, REFUSALS_IN_A_ROW)
  if (unbroken === undefined) return
  const senders = unique(unbroken.flatMap((streak) => streak.senders)).slice(0, NAMED_SENDERS)
  yield { kind: 'leases_refused', severity: 'action', senders, ...factsOf(unbroken) }
}

/**
 * The streaks that count, if they reach the length `needed`. One that is long enough counts on its own. Shorter ones,
 * of several replicas or routes, add up if nothing has gone well anywhere since they began.
 */
function findUnbroken<T extends Streak>(
  streaks: readonly T[],
  lastGoodAt: number,
  needed: number,
): [T, ...T[]] | undefined {
  const long = streaks.filter(({ count }) => count >= needed)
  const recent = streaks.filter(({ since }) => since >= lastGoodAt)
  const isEnough = sumBy(recent, ({ count }) => count) >= needed
  const [first, ...others] = unique([...long, ...(isEnough ? recent : [])])
  return first && [first, ...others]
}

function factsOf(streaks: readonly [Streak, ...Streak[]]) {
  const last = maxBy(streaks, ({ until }) => until)
  return {
    count: sumBy(streaks, ({ count }) => count),
    since: isoTime(maxBy(streaks, ({ since }) => -since).since),
    until: isoTime(last.until),
    reason: last.reason,
  }
}

function latest(times: readonly number[]): number {
  return maxBy(times, (time) => time) ?? 0
}
