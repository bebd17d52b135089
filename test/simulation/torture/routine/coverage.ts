/** What a round must have exercised. Without that, its lack of violations would prove nothing. */
import { restartsOf, type DoneJob, type Entry, type Restart } from './history.ts'
import type { ClientName, Operation, Round } from './settings.ts'

type Claims = Pick<Round, 'clients' | 'operations'>

export interface Gap {
  readonly message: string
  /** The operation that may still close the gap. */
  readonly remedy?: Operation
}

const RESTARTS: readonly Operation[] = ['restart', 'rolling-update', 'name-by-restart']

export function gapsOf(round: Claims, history: readonly Entry[]): Gap[] {
  const gaps: Gap[] = unusedNames(history).map((name) => ({
    message: `no job has written under the new name ${name}`,
  }))
  const remedy = RESTARTS.find((operation) => round.operations.includes(operation))
  if (remedy !== undefined) {
    for (const client of clientsWithoutRestart(round, history))
      gaps.push({ message: `no job of ${client} has written before and after a restart`, remedy })
  }
  const hasPruned = history.some((it) => it.kind === 'pruned' && it.marks > 0)
  if (round.operations.includes('prune') && !hasPruned)
    gaps.push({ message: 'no prune has deleted a mark', remedy: 'prune' })
  return gaps
}

export function clientsWithoutRestart(
  { clients }: Claims,
  history: readonly Entry[],
): ClientName[] {
  const restarts = restartsOf(history)
  const survivors = history
    .filter((it) => it.kind === 'done')
    .filter((job) => restarts.some((restart) => hasSurvived(job, restart)))
  return clients.filter((client) => !survivors.some((job) => job.client === client))
}

/** Behind a gateway, a job uses every proxy. */
function hasSurvived({ which, wroteAt }: DoneJob, restart: Restart): boolean {
  if (which !== undefined && which !== restart.which) return false
  return (
    wroteAt.some((at) => at < restart.signalledAt) && wroteAt.some((at) => at > restart.readyAt)
  )
}

function unusedNames(history: readonly Entry[]): string[] {
  const isUsed = (name: string) =>
    history.some((it) => it.kind === 'done' && it.scope === name && it.wroteAt.length > 0)
  return history.flatMap((it) => (it.kind === 'declared' && !isUsed(it.name) ? [it.name] : []))
}
