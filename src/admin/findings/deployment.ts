/** Findings about the store, the replicas, and whether anything is enforced. Pure. */
import { maxBy, sumBy } from '../../base/lists.ts'
import {
  DAY_MS,
  NIGHTLY_MS,
  NO_ROUTE,
  OVERLAPPED,
  type RouteRecord,
} from '../../telemetry/records/types.ts'
import { isoTime, routeRecords, type Evidence, type Recorded } from './evidence.ts'
import type { Finding, NotEnforcing } from './finding.ts'
import { countWrites } from './route-table.ts'

export function* judgeSources(evidence: Evidence): Iterable<Finding> {
  const { reports, replicas, settlingMs, now } = evidence
  for (const { replica, storeTrouble, historyTrouble } of reports) {
    if (storeTrouble !== undefined)
      yield { kind: 'store_failing', severity: 'action', replica, trouble: storeTrouble }
    if (historyTrouble !== undefined)
      yield { kind: 'history_unreadable', severity: 'action', replica, trouble: historyTrouble }
  }
  for (const { address, trouble } of replicas) {
    if (trouble !== undefined)
      yield { kind: 'replica_unreadable', severity: 'action', replica: address, trouble }
  }
  const differing = reports.flatMap(({ modes, replica = [] }) =>
    modes === reports[0]?.modes ? [] : replica,
  )
  if (differing.length > 0) yield { kind: 'modes_differ', severity: 'action', replicas: differing }
  if (settlingMs > 0)
    yield { kind: 'settling_after_restart', severity: 'warning', until: isoTime(now + settlingMs) }
  yield* judgeLostMarks(evidence)
}

export function* judgeLostMarks({ reports, now }: Recorded): Iterable<Finding> {
  for (const { records } of reports) {
    if (records.lostMarks === undefined || now - records.lostMarks.at > DAY_MS) continue
    const { at, scopes, scope, token } = records.lostMarks
    yield { kind: 'marks_lost', severity: 'action', at: isoTime(at), count: scopes, scope, token }
  }
}

export function* judgeEnforcement(evidence: Recorded): Iterable<Finding> {
  const { config, reports, now } = evidence
  const records = routeRecords(evidence).filter(({ mode }) => mode !== undefined)
  const recordingSince = Math.min(now, ...reports.map(({ records }) => records.since))
  const enforcing = config.routes.filter(({ mode }) => mode === 'enforce').length
  const observing = config.routes.filter(({ mode }) => mode === 'observe').length
  if (observing > 0 || enforcing === 0) {
    const observed = records.filter((record) => isObserved(record, enforcing))
    const refused = observed
      .flatMap(({ rows }) => rows)
      .filter(({ handling, reason }) => handling === 'observed' && reason !== OVERLAPPED)
    const last = maxBy(refused, ({ until }) => until)
    // No later write corrects one that still has no route.
    const lacksRoute = refused.some((row) => row.route === NO_ROUTE && now - row.until < NIGHTLY_MS)
    const first = maxBy(observed, ({ since }) => -since)
    yield {
      kind: 'not_enforcing',
      severity: 'warning',
      enforcing,
      observing,
      byFlag: config.observe !== undefined,
      since: isoTime(first?.since ?? recordingSince),
      writes: sumBy(observed, (record) => record.observed),
      wouldRefuse: sumBy(refused, ({ count }) => count),
      until: last && isoTime(last.until),
      isPassing: last && !lacksRoute && observed.some((one) => one.lastSuccessAt > last.until),
      withoutSuccess: withoutSuccess(observed),
    }
  }
  const hasFenced = records.some(({ mode, lastFencedAt }) => mode === 'enforce' && lastFencedAt > 0)
  if (enforcing === 0 || hasFenced) return
  const writes = sumBy(records, countWrites)
  yield { kind: 'nothing_fenced_yet', severity: 'warning', since: isoTime(recordingSince), writes }
}

function withoutSuccess(observed: readonly RouteRecord[]): NotEnforcing['withoutSuccess'] {
  const answers = observed.flatMap((record) => record.answers ?? [])
  const status = maxBy(answers, ({ best }) => -best)?.best
  if (status !== undefined && status < 400) return undefined
  return { count: sumBy(answers, ({ count }) => count), status }
}

/** While no route enforces, even a `pass` route forwards writes that it would otherwise refuse as ambiguous. */
function isObserved({ mode, observed }: RouteRecord, enforcing: number): boolean {
  return observed > 0 && (mode === 'observe' || (mode === 'pass' && enforcing === 0))
}
