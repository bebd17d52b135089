/** Runs the history of one seed. */
import { playAimedOrders } from './aimed.ts'
import { drawClockRates, inflictFaults } from './faults.ts'
import type { Feature } from './features.ts'
import { checkMerge } from './merge.ts'
import { checkPromptness, checkRecovery, documentedWaitMs } from './progress.ts'
import { resetWrongToken, resumeLostStore } from './recovery.ts'
import { Simulation, type Options } from './simulation.ts'
import { checkSlowStop } from './slow-stop.ts'
import { FAULT, type Rule, type Violation } from './trace.ts'
import { work } from './worker.ts'

export interface History {
  readonly violation: Violation | undefined
  readonly features: ReadonlySet<Feature>
  readonly checks: ReadonlyMap<Rule, number>
  readonly writes: number
  readonly digest: string
}

/** These count as exercised as soon as they are drawn. */
const ALWAYS_USED = [
  'single',
  'shared',
  'sqlite',
  'external',
  'leases',
  'autoSettle',
  'finish',
] as const

const WORKERS = 3
const FAULTS_MS = 15_000

/** A history that lasts longer is stuck. */
const MAX_MS = 1_000_000

export async function runHistory(seed: number, options: Options): Promise<History> {
  const simulation = new Simulation(seed, options)
  const script = options.aimedOnly === true ? begin : play
  const { machine, trace, checker, exercised } = simulation
  let isOver = false
  const main = () => {
    machine.after(MAX_MS, () => trace.check(6, false, 'the history does not end'))
    void script(simulation).then(() => (isOver = true))
  }
  await machine.run(
    main,
    () => isOver || trace.violation !== undefined,
    (error) => trace.check(13, false, error instanceof Error ? String(error.stack) : String(error)),
  )
  simulation.cluster.disk?.remove()
  trace.check(13, true, '')
  trace.check(17, true, '')
  const { violation, checks, digest } = trace
  return { violation, features: exercised, checks, writes: checker.writes.size, digest }
}

async function begin(simulation: Simulation): Promise<void> {
  const { cluster, trace, fixed } = simulation
  trace.note(FAULT, `the features are ${[...fixed.features].join(', ')}`)
  trace.note(FAULT, `version 0 has ${JSON.stringify(cluster.version.limits)}`)
  for (const feature of ALWAYS_USED) simulation.uses(feature)
  cluster.onEvent = (event) => {
    if (event === 'pruned') simulation.uses('prune')
  }
  if (simulation.uses('drift')) drawClockRates(simulation)
  simulation.api.listen()
  for (const slot of cluster.slots) await cluster.start(slot)
  await playAimedOrders(simulation)
}

async function play(simulation: Simulation): Promise<void> {
  const { machine, cluster, trace, checker } = simulation
  await begin(simulation)
  cluster.isStoreSlow = simulation.uses('slowStore')
  const workers = Array.from({ length: WORKERS }, () => work(simulation))

  await inflictFaults(simulation, machine.now + FAULTS_MS)
  if (simulation.uses('reset')) await resetWrongToken(simulation)
  if (simulation.uses('resume')) await resumeLostStore(simulation)
  await inflictFaults(simulation, machine.now + FAULTS_MS)

  trace.note(FAULT, 'the faults are over')
  simulation.isCalm = true
  cluster.isStoreSlow = false
  await Promise.all([checkRecovery(simulation), ...workers])
  await machine.sleep(
    documentedWaitMs(simulation) + simulation.onSlowestClock(simulation.longestTtlMs),
  )
  await checkPromptness(simulation)
  if (simulation.has('leases')) await checkHolders(simulation)
  checker.checkRepetitions()
}

/** Restarts and reloads at moments that chance would seldom draw. */
async function checkHolders(simulation: Simulation): Promise<void> {
  const { cluster } = simulation
  for (const slot of cluster.slots) {
    if (slot.running === undefined) await cluster.start(slot)
    else cluster.reload(slot)
  }
  await simulation.machine.sleep(documentedWaitMs(simulation))
  if (simulation.has('single') && simulation.uses('stop')) await checkSlowStop(simulation)
  if (simulation.uses('rename')) await checkMerge(simulation)
}
