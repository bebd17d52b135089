/** Findings about the store, the history and the replicas. Pure. */
import { unique } from '../../base/lists.ts'
import { UNKNOWN_ADDRESS } from '../views.ts'
import { LASTING_MS, delayIn } from './delays.ts'
import { isoTime, type Evidence } from './evidence.ts'
import type { Finding, SourceUnreadable, StoreFailing } from './finding.ts'

export interface Failure {
  /** The same for as long as one source keeps failing. */
  readonly key: string
  /** It needs action once it has gone on for this long. Infinite if it ends by itself. */
  readonly toleratedMs: number
}

type Facts = Omit<StoreFailing | SourceUnreadable, 'severity'>

export function* judgeSources(evidence: Evidence): Iterable<Finding> {
  const { lasting, sessions = [], settlingMs, now } = evidence
  for (const { key, toleratedMs, facts } of failuresIn(evidence)) {
    const needsAction = toleratedMs === 0 || lasting?.has(key) === true
    yield { ...facts, severity: needsAction ? 'action' : 'warning' }
  }
  if (settlingMs === 0) return
  const silent = unique(sessions.flatMap(({ isSilent, address = [] }) => (isSilent ? address : [])))
  const replicas = silent.length > 0 ? silent : undefined
  yield {
    kind: 'settling_after_restart',
    severity: 'warning',
    until: isoTime(now + settlingMs),
    replicas,
  }
}

/** What could not be read or written at this look. */
export function failuresIn(evidence: Evidence): (Failure & { readonly facts: Facts })[] {
  const { reports, replicas } = evidence
  const troubles = [
    ...reports.flatMap(({ replica, storeTrouble, historyTrouble }) => [
      { kind: 'store_failing' as const, replica, trouble: storeTrouble },
      { kind: 'history_unreadable' as const, replica, trouble: historyTrouble },
    ]),
    ...replicas.map(({ address, trouble }) => ({
      kind: 'replica_unreadable' as const,
      replica: address,
      trouble,
    })),
  ]
  return troubles.flatMap(({ kind, replica, trouble }) => {
    if (trouble === undefined) return []
    const facts = { kind, replica, trouble }
    return { key: `${kind} ${replica}`, toleratedMs: toleratedMsOf(facts, evidence), facts }
  })
}

function toleratedMsOf({ kind, replica, trouble }: Facts, evidence: Evidence): number {
  const { config, reports, sessions = [] } = evidence
  // A replica that stops closes its port first, and keeps its session until its writes have ended.
  const stopMs = config.shutdownTimeoutMs + LASTING_MS
  if (kind === 'replica_unreadable') {
    const there = sessions.filter(({ address = UNKNOWN_ADDRESS }) => address === replica)
    // It has died, or has just left. The others evict it.
    if (there.every(({ isSilent }) => isSilent)) return Infinity
    return replica === UNKNOWN_ADDRESS ? 0 : stopMs
  }
  const delay = delayIn(trouble)
  if (delay === undefined) return 0
  if (delay === 'stop') return Infinity
  if (delay === 'slow') return LASTING_MS
  const startMs = delay === 'handover' ? stopMs : LASTING_MS
  // Its settings are no older than its start. So one look is enough, which is all that the metric has.
  const ageMs = reports.find((report) => report.replica === replica)?.fencing?.ageMs ?? 0
  return ageMs >= startMs ? 0 : startMs
}
