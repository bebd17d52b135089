/** Findings about whether anything is enforced. Pure. */
import { maxBy, sumBy } from '../../base/lists.ts'
import {
  NIGHTLY_MS,
  NO_ROUTE,
  OVERLAPPED,
  type RouteRecord,
} from '../../telemetry/records/types.ts'
import { isoTime, routeRecords, type Recorded } from './evidence.ts'
import type { Finding, NotEnforcing } from './finding.ts'
import { countWrites } from './route-table.ts'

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
    const lacksRoute = refused.some(
      (group) => group.route === NO_ROUTE && now - group.until < NIGHTLY_MS,
    )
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
