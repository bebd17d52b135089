/** The findings for the conditions that replicas have raised. Pure. */
import { isoTime, type Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'

export function* judgeConditions({ reports }: Recorded): Iterable<Finding> {
  for (const { replica, conditions = [] } of reports) {
    for (const { severity, event, summary, cause, remedy, since } of conditions) {
      const facts = { event, summary, cause, remedy, since: isoTime(since) }
      yield { kind: 'condition', severity, replica, ...facts }
    }
  }
}
