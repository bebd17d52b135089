/** The finding that a store has lost marks, or may have. Each replica checks its scopes live. Pure. */
import { unique } from '../../base/lists.ts'
import { isoTime, type Evidence, type PossibleLoss } from './evidence.ts'
import type { Finding } from './finding.ts'

export function* judgeLostMarks({ reports, resets = [] }: Evidence): Iterable<Finding> {
  const losses = reports.flatMap(({ records }) => records.lostMarks ?? [])
  for (const { at, scopes, scope, token } of losses)
    yield { kind: 'marks_lost', severity: 'action', at: isoTime(at), count: scopes, scope, token }

  const isExplained = ({ scope, usedAt }: PossibleLoss) =>
    resets.some((reset) => reset.scope === scope && Date.parse(reset.until) >= usedAt)
  const possible = reports
    .flatMap(({ possibleLosses = [] }) => possibleLosses)
    .filter((loss) => !isExplained(loss))
  const [first] = possible
  // A certain loss has the same remedy.
  if (first === undefined || losses.length > 0) return
  const { at, scope, token } = first
  const count = unique(possible.map((loss) => loss.scope)).length
  yield { kind: 'marks_lost', severity: 'warning', at: isoTime(at), count, scope, token }
}
