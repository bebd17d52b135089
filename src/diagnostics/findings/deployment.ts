/** Findings about whether anything is enforced. Pure. */
import { maxBy, sumBy } from '../../base/lists.ts'
import { hasUnlisted } from '../records/refusal-table.ts'
import { NO_ROUTE, OVERLAPPED, STALE, TRANSIENT, type RouteRecord } from '../records/types.ts'
import { isoTime, isRecent, latest, routeRecords, type Recorded } from './evidence.ts'
import type { Finding, NotEnforcing } from './finding.ts'
import { countWrites } from './route-table.ts'

export function* judgeEnforcement(evidence: Recorded): Iterable<Finding> {
  const { config, reports, now } = evidence
  const since = Math.min(now, ...reports.map(({ records }) => records.since))
  const enforcing = config.routes.filter(({ mode }) => mode === 'enforce').length
  const observing = config.routes.filter(({ mode }) => mode === 'observe').length
  if (observing > 0 || enforcing === 0) {
    const byFlag = config.observe !== undefined
    const facts = { enforcing, observing, byFlag, ...factsOfObserved(evidence, since) }
    yield { kind: 'not_enforcing', severity: 'warning', ...facts }
  }
  // 0.3.0 has no digest. It also takes a 401 for a success.
  const hasWorked = reports.some(
    ({ records }) =>
      records.digest !== undefined && records.routes.some(({ lastFencedAt }) => lastFencedAt > 0),
  )
  if (enforcing === 0 || hasWorked) return
  const writes = sumBy(routeRecords(evidence), countWrites)
  yield { kind: 'nothing_fenced_yet', severity: 'warning', since: isoTime(since), writes }
}

function factsOfObserved(evidence: Recorded, recordingSince: number) {
  const { now } = evidence
  // Only a route that now enforces takes its observed writes out of the totals.
  const observed = routeRecords(evidence).filter(
    ({ route, mode, observed }) => observed > 0 && (mode !== 'enforce' || route === NO_ROUTE),
  )
  const listed = observed.flatMap(({ rows }) => rows).filter(wouldBeRefused)
  const dropped = observed.flatMap((record) => record.dropped ?? []).filter(wouldBeRefused)
  const last = maxBy([...listed, ...dropped], ({ until }) => until)
  // No later write corrects one that still has no route.
  const lacksRoute = listed.some(({ route, until }) => route === NO_ROUTE && isRecent(until, now))
  const unlistedUntil = latest([
    ...listed
      .filter(needsCorrection)
      .filter(hasUnlisted)
      .map(({ until }) => until),
    ...dropped.filter(needsCorrection).map(({ openUntil }) => openUntil),
  ])
  return {
    since: isoTime(maxBy(observed, ({ since }) => -since)?.since ?? recordingSince),
    writes: sumBy(observed, (record) => record.observed),
    wouldRefuse: sumBy([...listed, ...dropped], ({ count }) => count),
    until: last && isoTime(last.until),
    unlistedUntil: isRecent(unlistedUntil, now) ? isoTime(unlistedUntil) : undefined,
    isPassing: last && !lacksRoute && observed.some((one) => one.lastSuccessAt > last.until),
    withoutSuccess: withoutSuccess(observed.filter(({ mode }) => mode === 'observe')),
  }
}

function wouldBeRefused({ handling, reason }: { handling: string; reason: string }): boolean {
  return handling === 'observed' && reason !== OVERLAPPED
}

function needsCorrection({ reason }: { reason: string }): boolean {
  return !STALE.has(reason) && !TRANSIENT.has(reason)
}

function withoutSuccess(observed: readonly RouteRecord[]): NotEnforcing['withoutSuccess'] {
  const answers = observed.flatMap((record) => record.answers ?? [])
  const status = maxBy(answers, ({ best }) => -best)?.best
  if (status !== undefined && status < 400) return undefined
  return { count: sumBy(answers, ({ count }) => count), status }
}
