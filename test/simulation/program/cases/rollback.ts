/** The store goes back to a copy while no proxy runs. Only a history shows that. */
import { joinToken } from '../../../../src/model/token.ts'
import { resume } from '../../../../src/stores/resume.ts'
import { resumeFile } from '../../../../src/stores/sqlite/resume.ts'
import type { Ownership } from '../checker.ts'
import type { Slot } from '../cluster.ts'
import { RECOVERY_MS } from '../disruptions.ts'
import { end } from '../faults.ts'
import { acquire, release } from '../ownership.ts'
import { documentedWaitMs } from '../progress.ts'
import { put, sendWrite } from '../requests.ts'
import { longestSettleMs, SCOPES } from '../settings.ts'
import type { Simulation } from '../simulation.ts'
import { becomeOwner, restart, type Stage } from '../stage.ts'
import { FAULT } from '../trace.ts'
import type { Case } from './case.ts'

/** The history and the last commit are on disk after this time. */
const SAVED_MS = 3_000
const PATIENCE_MS = 5_000

export const ROLLBACK = {
  'rollback-while-down': { play: rollBackWhileDown },
} satisfies Record<string, Case>

async function rollBackWhileDown(stage: Stage): Promise<void> {
  const { simulation, own, slot } = stage
  const { machine, random, cluster, checker, trace } = simulation
  const others = cluster.slots.filter((one) => one !== slot)
  await machine.sleep(SAVED_MS)
  const restore = copyStore(simulation)
  if (random.chance(0.5)) await restart(stage, 'stop')
  await release(simulation, own)
  // With external tokens, no other replica has this token in its history.
  const last = await becomeOwner(simulation, own.scope, slot)
  await machine.sleep(SAVED_MS)
  const done = checker.revoking()
  await endAll(simulation)
  trace.note(FAULT, 'the store goes back to a copy')
  restore()

  // The others may come first, and evict the sessions of the copy. They get no request until the loss can be known.
  const areOthersFirst = random.chance(0.5)
  if (areOthersFirst) {
    for (const other of others) await cluster.start(other)
    await simulation.sleepUpTo(2 * documentedWaitMs(simulation))
  }
  await cluster.start(slot)
  await tryOldOwner(simulation, own, [slot])
  await machine.sleep(RECOVERY_MS)
  if (!areOthersFirst) for (const other of others) await cluster.start(other)
  await machine.sleep(documentedWaitMs(simulation))
  await tryOldOwner(simulation, own, cluster.slots)
  if (random.chance(0.5)) await restart(stage, random.pick(['kill', 'stop']))
  await tryOldOwner(simulation, own, cluster.slots)

  await endAll(simulation)
  await resumeStore(simulation)
  done()
  for (const one of cluster.slots) await cluster.start(one)
  await machine.sleep(RECOVERY_MS)
  for (const one of cluster.slots) {
    await sendWrite(simulation, put(last), { slot: one })
    await release(simulation, await becomeOwner(simulation, own.scope, one))
  }
}

/** Returns a function that puts the copy in the store's place. */
function copyStore({ cluster }: Simulation): () => void {
  if (cluster.disk !== undefined) return cluster.disk.copy()
  const copy = cluster.store.copy()
  return () => void (cluster.store = copy)
}

async function endAll(simulation: Simulation): Promise<void> {
  const { cluster, random } = simulation
  for (const slot of cluster.slots) await end(simulation, slot, random.pick(['kill', 'stop']))
}

/** The checker objects if the write passes, or if a lease gets a token for the second time. */
async function tryOldOwner(simulation: Simulation, own: Ownership, slots: readonly Slot[]) {
  for (const slot of slots) {
    const sending = { slot, patienceMs: PATIENCE_MS }
    simulation.checker.disruptions.add(slot.index, 2 * PATIENCE_MS)
    await sendWrite(simulation, put(own), sending)
    if (simulation.has('leases')) await acquire(simulation, own.scope, { ...sending, wait: '2s' })
  }
}

async function resumeStore({ cluster, checker, trace, tokens, fixed }: Simulation): Promise<void> {
  const generation = ++tokens.generation
  const floor = joinToken(generation, 0n)
  const request = { generation, silenceMs: fixed.sessionTtlMs + longestSettleMs(cluster.versions) }
  trace.note(FAULT, `store resume --generation ${generation}`)
  const { disk, store } = cluster
  if (disk === undefined) await resume(store, request, () => undefined)
  else await resumeFile({ ...request, path: disk.path, create: true }, () => undefined)
  for (const scope of SCOPES) checker.issued(scope, floor)
  checker.resumed(floor)
}
