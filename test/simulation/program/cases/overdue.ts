/** The API takes longer than `responseTimeout`. `LeastWait` checks that newer owners wait. */
import { DELAY, PLAN } from '../api.ts'
import { expectPrompt, PROMPT_MS } from '../progress.ts'
import { put, sendWrite, withHeaders, type WriteRequest } from '../requests.ts'
import { OVERDUE_TIMEOUTS } from '../settings.ts'
import { otherScope, restart, takeOver, type Stage } from '../stage.ts'
import { chunkedUpload, streamed } from '../uploads.ts'
import type { Case } from './case.ts'

const TIMEOUT_MS = 1_500

/** An overdue write outlasts all of these. */
export const SHORT_LIMITS = {
  responseTimeoutMs: TIMEOUT_MS,
  takeoverTimeoutMs: 1_500,
  shutdownTimeoutMs: 5_000,
}

const SHORT_STOP = { ...SHORT_LIMITS, shutdownTimeoutMs: 500, shutdownDelayMs: undefined }

export const OVERDUE = {
  'overdue-write': { limits: SHORT_LIMITS, play: respondLate },
  'overdue-to-the-limit': { limits: SHORT_LIMITS, play: neverRespond },
  'overdue-beyond-the-pool': { limits: SHORT_LIMITS, play: exceedPool },
  'overdue-across-stop': { limits: SHORT_LIMITS, play: stopWhileOverdue },
  'overdue-across-unclean-stop': { limits: SHORT_STOP, play: stopUncleanly },
  'write-cut-off-by-stop': { limits: SHORT_STOP, play: stopDuringWrite },
} satisfies Record<string, Case>

/** Resolves when the client has its 504. The API responds after `timeouts` times `responseTimeout`, or never. */
export async function sendOverdue(
  { simulation, slot }: Stage,
  request: WriteRequest,
  timeouts?: number,
): Promise<void> {
  const plan = timeouts === undefined ? { [PLAN]: 'silent' } : { [DELAY]: timeouts * TIMEOUT_MS }
  const patienceMs = TIMEOUT_MS + PROMPT_MS / 2
  const { name, status } = await sendWrite(simulation, withHeaders(request, plan), {
    slot,
    patienceMs,
  })
  simulation.trace.check(24, status === 504, `${name} got no 504 at responseTimeout`, name)
}

async function respondLate(stage: Stage): Promise<void> {
  const { simulation, own } = stage
  await sendOverdue(stage, put(own), simulation.random.between(7, OVERDUE_TIMEOUTS - 1))
  await takeOver(stage)
}

async function neverRespond(stage: Stage): Promise<void> {
  const { simulation, own } = stage
  await sendOverdue(stage, put(own))
  const rival = takeOver(stage)
  await simulation.machine.sleep(simulation.onSlowestClock(OVERDUE_TIMEOUTS * TIMEOUT_MS))
  expectOpen(stage, 0)
  await rival
}

/** The API responds to the writes that the proxy has kept, long before the limit of the others. */
async function exceedPool(stage: Stage): Promise<void> {
  const { simulation, own, slot } = stage
  const { maxConnections } = simulation.fixed
  for (const count of [maxConnections, 2])
    await Promise.all(Array.from({ length: count }, () => sendOverdue(stage, put(own), 4)))
  await simulation.machine.sleep(100)
  expectOpen(stage, maxConnections)
  await expectPrompt(simulation, 24, slot, 'beside overdue writes', otherScope(own))
  await takeOver(stage)
}

async function stopWhileOverdue(stage: Stage): Promise<void> {
  await sendOverdue(stage, put(stage.own))
  for (let left = stage.simulation.random.between(1, 2); left > 0; left--)
    await restart(stage, 'stop')
  await takeOver(stage)
}

/** An upload that streams outlasts `shutdownTimeout`. */
async function stopUncleanly(stage: Stage): Promise<void> {
  const { simulation, own } = stage
  await sendOverdue(stage, put(own))
  const upload = chunkedUpload(simulation, own, [0, 0, TIMEOUT_MS])
  await stopDuring(stage, streamed(simulation, upload))
}

/** The write is not overdue yet, but the proxy cannot know whether it would have been. */
function stopDuringWrite(stage: Stage): Promise<void> {
  return stopDuring(stage, withHeaders(put(stage.own), { [PLAN]: 'silent' }))
}

async function stopDuring(stage: Stage, request: WriteRequest): Promise<void> {
  const { simulation, slot } = stage
  void sendWrite(simulation, request, { slot })
  await simulation.machine.sleep(50)
  await restart(stage, 'stop')
  await takeOver(stage)
}

function expectOpen({ simulation: { checker, trace } }: Stage, most: number): void {
  const names = checker.leastWait.unanswered.map(({ name }) => name)
  trace.check(24, names.length <= most, `${names.length} overdue writes are still open`, ...names)
}
