/** The finding that a store has lost marks. Pure. */
import { isoTime, isRecent, type Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'

export function* judgeLostMarks({ reports, now }: Recorded): Iterable<Finding> {
  for (const { records } of reports) {
    if (records.lostMarks === undefined || !isRecent(records.lostMarks.at, now)) continue
    const { at, scopes, scope, token } = records.lostMarks
    yield { kind: 'marks_lost', severity: 'action', at: isoTime(at), count: scopes, scope, token }
  }
}
