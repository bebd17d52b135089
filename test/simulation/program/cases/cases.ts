/**
 * A history of the longest waits, and of changes of the settings during them. Each case needs particular settings, and
 * takes too long to be drawn often. So the cases have a history of their own, whose other settings are random.
 */
import { RECOVERY_MS } from '../disruptions.ts'
import { drawLimits } from '../settings.ts'
import type { Simulation } from '../simulation.ts'
import { reloadAll, setStage } from '../stage.ts'
import { FAULT } from '../trace.ts'
import { LONG_TTL_MS, type Case } from './case.ts'
import { ENFORCING } from './enforcing.ts'
import { LEAVING } from './leaving.ts'
import { MIGRATION } from './migration.ts'
import { OVERDUE } from './overdue.ts'
import { RENAMING } from './renaming.ts'
import { ROLLBACK } from './rollback.ts'
import { SESSIONS } from './sessions.ts'
import { SETTLING } from './settling.ts'
import { UNBLOCKING } from './unblocking.ts'

const CASES = {
  ...SETTLING,
  ...OVERDUE,
  ...ENFORCING,
  ...RENAMING,
  ...SESSIONS,
  ...MIGRATION,
  ...ROLLBACK,
  ...LEAVING,
  ...UNBLOCKING,
}

export type CaseName = keyof typeof CASES

export const CASE_NAMES = Object.keys(CASES) as CaseName[]

/** Unless a case says otherwise, every status that it sends settles. */
const FOR_CASES = { maxTtlMs: LONG_TTL_MS, noSettleAfter: undefined, routeNoSettleAfter: {} }

/** The replicas must be running. Without `names`, it draws one case. */
export async function playCases(
  simulation: Simulation,
  names: readonly CaseName[] | undefined,
): Promise<void> {
  const { machine, random, trace, fixed } = simulation
  const isMet = (need: NonNullable<Case['needs']>[number]) =>
    need === 'replicas' ? fixed.replicas > 1 : simulation.has(need)
  const isPossible = (name: CaseName) => (CASES[name] as Case).needs?.every(isMet) ?? true
  const drawn = names ?? [random.pick(CASE_NAMES.filter(isPossible) as [CaseName])]
  simulation.isCalm = true
  // Otherwise a rename could lock the owner of the new scope out.
  simulation.tokens.hasOneCounter = true
  for (const name of drawn.filter(isPossible)) {
    const { limits, play }: Case = CASES[name]
    trace.note(FAULT, `the next case is ${name}`)
    await reloadAll(simulation, {
      limits: { ...drawLimits(random, fixed.features), ...FOR_CASES, ...limits },
      isAdopted: false,
    })
    // No earlier start or crash may excuse a violation.
    await machine.sleep(RECOVERY_MS)
    await play(await setStage(simulation, '15s'))
    simulation.played.push(name)
  }
}
