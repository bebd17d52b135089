/** Findings about the store, the history and the replicas. Pure. */
import { isoTime, type Evidence } from './evidence.ts'
import type { Finding } from './finding.ts'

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
}
