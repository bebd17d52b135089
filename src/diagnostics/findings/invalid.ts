/** Finds the requests that were refused before they had a route, as they are in every mode. Pure. */
import { groupBy, sumBy } from '../../base/lists.ts'
import type { InvalidGroup } from '../records/types.ts'
import { isoTime, isRecent, latest, routeRecords, type Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'

/** Fewer refusals do not count against later successes. */
const MANY = 10

export function* judgeInvalid(evidence: Recorded): Iterable<Finding> {
  const { reports, now } = evidence
  const all = reports.flatMap(({ records }) => records.invalid ?? [])
  const until = latest(all.map((one) => one.until))
  if (!isRecent(until, now)) return
  const recent = all.flatMap(({ groups }) => groups).filter((one) => isRecent(one.until, now))
  const groups = groupBy(recent, ({ reason, method, sender, hasToken }) =>
    JSON.stringify([reason, method, sender, hasToken]),
  )
    .map((same) => ({
      ...same[0],
      count: sumBy(same, ({ count }) => count),
      until: latest(same.map((one) => one.until)),
    }))
    .sort((a, b) => Number(b.hasToken) - Number(a.hasToken) || b.count - a.count)
  yield {
    kind: 'invalid_requests',
    severity: areWorkersAffected(evidence, groups) ? 'warning' : 'note',
    count: sumBy(all, ({ count }) => count),
    since: isoTime(Math.min(...all.map(({ since }) => since))),
    until: isoTime(until),
    requests: groups.map((group) => ({ ...group, until: isoTime(group.until) })),
  }
}

/** Only a token tells a worker's request from a scanner's. */
function areWorkersAffected(evidence: Recorded, groups: readonly InvalidGroup[]): boolean {
  const withToken = groups.filter(({ hasToken }) => hasToken)
  const lastSuccessAt = latest(routeRecords(evidence).map((record) => record.lastSuccessAt))
  return (
    sumBy(withToken, ({ count }) => count) >= MANY ||
    withToken.some(({ until }) => until > lastSuccessAt)
  )
}
