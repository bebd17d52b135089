/** The finding that a store has lost marks. Pure. */
import { DAY_MS } from '../../telemetry/records/types.ts'
import { isoTime, type Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'

export function* judgeLostMarks({ reports, now }: Recorded): Iterable<Finding> {
  for (const { records } of reports) {
    if (records.lostMarks === undefined || now - records.lostMarks.at > DAY_MS) continue
    const { at, scopes, scope, token } = records.lostMarks
    yield { kind: 'marks_lost', severity: 'action', at: isoTime(at), count: scopes, scope, token }
  }
}
