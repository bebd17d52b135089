/** The findings that an alert needs, and that no other metric shows. Each replica judges its own records. Pure. */
import type { Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'
import { judgeLostMarks } from './lost-marks.ts'
import { judgeStreaks } from './streaks.ts'
import { judgeTimes } from './times.ts'

const KINDS: readonly Finding['kind'][] = [
  'writes_refused',
  'leases_refused',
  'writes_failing',
  'response_timeout',
  'marks_lost',
]

/** How many findings there are of each kind. */
export function countFindings(recorded: Recorded): Record<string, number> {
  const findings = [...judgeStreaks(recorded), ...judgeTimes(recorded), ...judgeLostMarks(recorded)]
  const urgent = findings.filter(({ severity }) => severity === 'action')
  return Object.fromEntries(
    KINDS.map((kind) => [kind, urgent.filter((finding) => finding.kind === kind).length]),
  )
}
