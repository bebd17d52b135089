/** Plays the case of each of `CASE_DEFECTS`, and prints as JSON which rule each has broken. */
// First, so that the program's modules get the simulated timers and sockets.
import '../machine.ts'
import 'undici'
import '../../../../src/core/lease/routes.ts'
import { mock } from 'node:test'
import { CASE_SEEDS } from '../../../support/simulation/seeds.ts'
import { runHistory } from '../history.ts'
import type { Violation } from '../trace.ts'
import { CASE_DEFECTS } from './defects.ts'

const violations: Record<string, Violation | undefined> = {}
for (const [name, defect] of Object.entries(CASE_DEFECTS)) {
  defect.patch?.()
  const seed = CASE_SEEDS[defect.seed ?? 'replicas']
  violations[name] = (await runHistory(seed, { defect, cases: [defect.case] })).violation
  mock.restoreAll()
}
process.stdout.write(JSON.stringify(violations))
