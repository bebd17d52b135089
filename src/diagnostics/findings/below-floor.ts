/** The finding that the floor of a prune refuses writes. Pure. */
import { NIGHTLY_MS } from '../../base/duration.ts'
import { unique } from '../../base/lists.ts'
import { isoTime, type Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'

/** Fewer are probably former owners that have come back. */
export const SCOPES_FOR_ACTION = 3

export function* judgeBelowFloor({ reports, now }: Recorded): Iterable<Finding> {
  const refusals = reports
    .flatMap(({ records }) => records.belowFloor ?? [])
    .filter(({ at }) => now - at <= NIGHTLY_MS)
  const last = refusals.toSorted((a, b) => a.at - b.at).at(-1)
  if (last === undefined) return
  const count = unique(refusals.map(({ scope }) => scope)).length
  const severity = count >= SCOPES_FOR_ACTION ? 'action' : 'warning'
  const { scope, token, at } = last
  yield { kind: 'below_floor', severity, count, scope, token, at: isoTime(at) }
}
