/** An operator runs `unblock`. `LeastWait` checks that it leaves 5 seconds, and shortens no other wait. */
import { PLAN, type Plan } from '../api.ts'
import { call } from '../client.ts'
import { UNBLOCKED_MS } from '../least-wait.ts'
import { json } from '../ownership.ts'
import { PROMPT_MS } from '../progress.ts'
import { put, sendWrite, withHeaders } from '../requests.ts'
import { dataFolderOf } from '../settings.ts'
import { restart, takeOver, type Stage } from '../stage.ts'
import { FAULT } from '../trace.ts'
import type { Case } from './case.ts'
import { SHORT_LIMITS } from './overdue.ts'

const LONG = { responseTimeoutMs: 20_000 }

export const UNBLOCKING = {
  'unblock-overdue': { limits: SHORT_LIMITS, play: (stage) => endWait(stage, 'silent') },
  'unblock-endless-response': { limits: LONG, play: (stage) => endWait(stage, 'endless') },
  'unblock-settling': { limits: LONG, play: (stage) => endWait(stage, 'reset') },
  'unblock-open-write': { limits: SHORT_LIMITS, play: (stage) => keepWait(stage, false) },
  'unblock-after-crash': { limits: LONG, play: (stage) => keepWait(stage, true) },
} satisfies Record<string, Case>

function send({ simulation, own, slot }: Stage, plan: Plan) {
  return sendWrite(simulation, withHeaders(put(own), { [PLAN]: plan }), { slot, patienceMs: 3_000 })
}

/** The new owner arrives before or after the command. */
async function endWait(stage: Stage, plan: Plan): Promise<void> {
  const { machine, random, checker, trace } = stage.simulation
  const { name } = await send(stage, plan)
  const early = random.chance(0.5) ? takeOver(stage) : undefined
  await machine.sleep(500)
  checker.leastWait.unblocked(name)
  await unblock(stage)
  const dueAt = machine.now + stage.simulation.onSlowestClock(UNBLOCKED_MS) + PROMPT_MS
  await (early ?? takeOver(stage))
  trace.check(6, machine.now <= dueAt, `${name} still blocks its scope after unblock`, name)
}

async function keepWait(stage: Stage, crashes: boolean): Promise<void> {
  void send(stage, 'silent')
  await stage.simulation.machine.sleep(50)
  if (crashes) await restart(stage, 'kill')
  await unblock(stage)
  await takeOver(stage)
}

async function unblock({ simulation: { machine, trace }, own, other }: Stage): Promise<void> {
  trace.note(FAULT, `an operator unblocks ${own.scope} at replica ${other.index}`)
  const request = json('POST /unblock', { scope: own.scope, by: 'operator' })
  const to = `${dataFolderOf(other.index)}/admin.sock`
  const { status } = await call(machine, { ...request, to, patienceMs: 60_000 })
  trace.check(6, status === 200, `unblock has got ${status}`)
}
