/** Runs the history of one seed. */
import { playAimedOrders } from './aimed.ts'
import { drawClockRates, inflictFaults } from './faults.ts'
import { drawFeatures, type Feature } from './features.ts'
import { Histories } from './findings/histories.ts'
import { checkMerge } from './merge.ts'
import { checkPromptness, checkRecovery, documentedWaitMs } from './progress.ts'
import { playPruning } from './pruning.ts'
import { resetWrongToken, resumeLostStore } from './recovery.ts'
import { createRandom } from '../../support/simulation/seeds.ts'
import { Simulation, type Options } from './simulation.ts'
import { checkSlowStop } from './slow-stop.ts'
import { repeatOldTokens } from './stale-worker.ts'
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

/** Of the seeds with external tokens, one in this many has a second history, which prunes. */
const PRUNING_EVERY = 2

export async function runHistory(seed: number, options: Options): Promise<History> {
  const { aimedOnly, isUnaimed, defect } = options
  const isExternal = drawFeatures(createRandom(seed)).has('external')
  if (defect?.isInPruning === true) {
    const simulation = new Simulation(seed, options)
    return isExternal ? runPruning(simulation) : run(simulation, start)
  }
  const first = await run(new Simulation(seed, options), async (simulation) => {
    await start(simulation)
    if (isUnaimed !== true) await playAimedOrders(simulation)
    if (aimedOnly !== true) await play(simulation)
  })
  const prunes =
    isExternal && seed % PRUNING_EVERY === 0 && aimedOnly !== true && defect === undefined
  if (!prunes || first.violation !== undefined) return first
  const { violation, writes, digest } = await runPruning(new Simulation(seed, options))
  return { ...first, violation, writes: first.writes + writes, digest: first.digest + digest }
}

async function runPruning(simulation: Simulation): Promise<History> {
  const histories = new Histories(simulation.machine, {})
  simulation.cluster.openHistory = (settings) => histories.open(settings)
  const history = await run(simulation, () => start(simulation).then(() => playPruning(simulation)))
  histories.remove()
  return history
}

async function run(simulation: Simulation, script: typeof play): Promise<History> {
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

async function start(simulation: Simulation): Promise<void> {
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
}

async function play(simulation: Simulation): Promise<void> {
  const { machine, cluster, trace, checker } = simulation
  cluster.isStoreSlow = simulation.uses('slowStore')
  const workers = Array.from({ length: WORKERS }, () => work(simulation))

  await playFaults(simulation)
  if (simulation.uses('reset')) await resetWrongToken(simulation)
  if (simulation.uses('resume')) await resumeLostStore(simulation)
  await playFaults(simulation)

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

async function playFaults(simulation: Simulation): Promise<void> {
  const faults = inflictFaults(simulation, simulation.machine.now + FAULTS_MS)
  await Promise.all([faults, repeatOldTokens(simulation, faults)])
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
