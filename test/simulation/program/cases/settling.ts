/** The API takes all the time that `responseTimeout` and `settle` allow. */
import { DELAY, PLAN, STATUS } from '../api.ts'
import type { Ownership } from '../checker.ts'
import { release } from '../ownership.ts'
import { expectPrompt } from '../progress.ts'
import { put, sendWrite, withHeaders } from '../requests.ts'
import { restart, setStage, takeOver, type Stage } from '../stage.ts'
import type { Case } from './case.ts'

/** Their sum is well above the larger of the two, even with a `sessionTtl` added to that. */
const BOTH = { responseTimeoutMs: 7_000, settleMs: 7_000, routeSettleMs: {} }

/** `responseTimeout` is above the 5 seconds that follow any exchange. */
const NO_SETTLE = {
  responseTimeoutMs: 7_000,
  settleMs: undefined,
  settleAfter: undefined,
  routeSettleMs: {},
  routeSettleAfter: {},
}

const NEARLY_TIMEOUT_MS = 6_900

export const SETTLING = {
  'work-after-slow-202': { limits: BOTH, play: (stage) => respond(stage, 202, NEARLY_TIMEOUT_MS) },
  'work-after-early-504': { limits: BOTH, play: (stage) => respond(stage, 504) },
  'work-after-crash': { limits: BOTH, play: crashDuringWrite },
  '202-without-settle': { limits: NO_SETTLE, play: (stage) => respond(stage, 202) },
  '503-with-handler-running': { limits: NO_SETTLE, play: (stage) => respond(stage, 503) },
  'timeouts-with-other-statuses': { limits: NO_SETTLE, play: timeOutWithEachStatus },
  'work-after-quick-500': { limits: NO_SETTLE, play: (stage) => respond(stage, 500) },
  'lists-that-add': {
    limits: { responseTimeoutMs: 1_500, settleAfter: [429], routeSettleAfter: { jobs: [201] } },
    play: respondFromEachList,
  },
  'final-202': {
    limits: { settleMs: 0, routeSettleMs: {}, responseTimeoutMs: 7_000 },
    play: takeOverAtOnce,
  },
  'status-in-noSettleAfter': {
    limits: { ...NO_SETTLE, settleAfter: [202], routeNoSettleAfter: { jobs: [202] } },
    play: takeOverAtOnce,
  },
  'settleAfter-over-noSettleAfter': {
    limits: { ...NO_SETTLE, noSettleAfter: [503], routeSettleAfter: { jobs: [503] } },
    play: (stage) => respond(stage, 503),
  },
} satisfies Record<string, Case>

const answeredWith = (own: Ownership, status: number, delayMs = 0) =>
  withHeaders(put(own), { [PLAN]: 'open', [STATUS]: status, [DELAY]: delayMs })

async function respond(stage: Stage, status: number, delayMs?: number): Promise<void> {
  const { simulation, own, slot } = stage
  await sendWrite(simulation, answeredWith(own, status, delayMs), { slot })
  await takeOver(stage)
}

async function crashDuringWrite(stage: Stage): Promise<void> {
  const { simulation, own, slot } = stage
  void sendWrite(simulation, answeredWith(own, 202, NEARLY_TIMEOUT_MS), { slot })
  await simulation.machine.sleep(50)
  await restart(stage, 'kill')
  await takeOver(stage)
}

/** The 500 is too late to be quick, and so early that 5 seconds after it are not enough. */
async function timeOutWithEachStatus(stage: Stage): Promise<void> {
  await respond(stage, 500, 1_200)
  for (const status of [408, 520]) await respond(await setStage(stage.simulation), status)
}

/** The statuses are from the default list, that of `fence` and that of the route. */
async function respondFromEachList(stage: Stage): Promise<void> {
  await respond(stage, 504)
  for (const status of [429, 201]) await respond(await setStage(stage.simulation), status)
}

async function takeOverAtOnce({ simulation, own, slot, other }: Stage): Promise<void> {
  await sendWrite(simulation, answeredWith(own, 202), { slot })
  await release(simulation, own)
  await expectPrompt(simulation, 6, other, 'after a final 202', own.scope)
}
