/** The part of a commit that etcd has applied when a later one of its transactions fails. */
import type { Commit } from '../../../src/core/store/store.ts'
import { commitSteps, type Step } from '../../../src/stores/etcd/steps.ts'
import type { Random } from '../../support/simulation/random.ts'

export const isDivisible = (commit: Commit) => commitSteps(commit).length > 1

/** A large commit can be divided after any of its changes, so this one is too. */
export function drawFirstPart(random: Random, commit: Commit): Commit {
  const all = commitSteps(commit)
  const steps = all.slice(0, random.between(1, all.length - 1))
  const only = <K extends Step['kind']>(kind: K) =>
    steps.filter((step): step is Extract<Step, { kind: K }> => step.kind === kind)
  const raises = only('raise')
  const deletes = [...only('deletePresence'), ...raises.filter((step) => step.deletesPresence)]
  return {
    ...commit,
    evicts: only('evict'),
    leads: only('lead').length > 0 ? commit.leads : undefined,
    presenceDeletes: deletes.map(({ scope }) => scope),
    returns: only('return'),
    raises: raises.map(({ raise }) => raise),
    leasePuts: only('putLease').map(({ lease }) => lease),
    leaseDeletes: only('deleteLease'),
  }
}
