/** The route `current` gets another scope, while an older write is open, or after its owner was replaced. */
import type { Ownership } from '../checker.ts'
import type { Slot } from '../cluster.ts'
import { nextExternal, release } from '../ownership.ts'
import { namedRead } from '../reads.ts'
import { sendWrite, type WriteRequest } from '../requests.ts'
import type { Scope } from '../settings.ts'
import {
  becomeOwner,
  insist,
  otherScope,
  rollOut,
  sendSurely,
  type Rollout,
  type Stage,
} from '../stage.ts'
import { LARGE_PARTS, largeUpload, times } from '../uploads.ts'
import { LONG_TTL_MS, type Case } from './case.ts'
import { sendOverdue, SHORT_LIMITS } from './overdue.ts'

/** The history has stored its entries by then. */
const STORED_MS = 1_000

const STALE_RETRY_MS = 100

/** The owner of this scope only reads the resource. */
const READERS_SCOPE = '/jobs/7' as Scope

const renameWhileOverdue = (how: Rollout): Case => ({
  limits: SHORT_LIMITS,
  play: (stage) => rename(stage, how, () => sendOverdue(stage, current(stage.own))),
})

const returnAfter = (how: Rollout): Case => ({
  needs: how === 'rollingUpdate' ? ['external', 'replicas'] : ['external'],
  limits: { responseTimeoutMs: 1_500 },
  play: (stage) => returnWithStaleToken(stage, how),
})

export const RENAMING = {
  'rename-while-overdue': renameWhileOverdue('reload'),
  'rename-by-restart-while-overdue': renameWhileOverdue('restart'),
  'rename-during-whole-body': {
    limits: { ...SHORT_LIMITS, bufferBytes: undefined },
    play: renameDuringWholeBody,
  },
  'stale-after-rename-by-reload': returnAfter('reload'),
  'stale-after-rename-by-restart': returnAfter('restart'),
  'stale-after-rename-and-crash': returnAfter('crash'),
  'stale-after-rename-by-rolling-update': returnAfter('rollingUpdate'),
} satisfies Record<string, Case>

function current(...owned: Ownership[]): WriteRequest {
  return { line: 'PUT /current', routes: ['current'], owned }
}

/** `begin` sends a write under the old name. */
async function rename(stage: Stage, how: Rollout, begin: () => Promise<void>): Promise<void> {
  const { simulation, own, other } = stage
  const currentScope = otherScope(own)
  const next = await becomeOwner(simulation, currentScope, other, `${LONG_TTL_MS}ms`)
  await begin()
  const writes: Promise<void>[] = []
  await rollOut(stage, how, { currentScope }, (slot) => {
    writes.push(sendSurely(simulation, current(next), slot))
  })
  await Promise.all(writes)
  for (const one of [own, next]) await release(simulation, one)
}

/** The API takes the body for several times `takeoverTimeout`. */
async function renameDuringWholeBody(stage: Stage): Promise<void> {
  const { simulation, own, slot } = stage
  const { machine, api, trace } = simulation
  api.drainMs = 0.9 * SHORT_LIMITS.responseTimeoutMs
  const request = { ...largeUpload(simulation, own, times(LARGE_PARTS, 10)), ...current(own) }
  await rename(stage, 'reload', async () => {
    void sendWrite(simulation, request, { slot }).then(({ name, result }) =>
      trace.check(22, result === 'accepted', `the rename has cut ${name} off`, name),
    )
    await machine.sleep(500)
  })
  api.drainMs = undefined
}

/** The former owner keeps trying under both names. The owner's token must pass, although a reader has a higher one. */
async function returnWithStaleToken(stage: Stage, how: Rollout): Promise<void> {
  const { simulation, own: stale, slot } = stage
  const { machine, cluster, checker } = simulation
  const [from, to] = [stale.scope, otherScope(stale)]
  await sendSurely(simulation, current(stale), slot)
  const owner = nextExternal(simulation, from)
  // A replica that starts has only its own history.
  const witnesses: readonly Slot[] = how === 'reload' ? [slot] : cluster.slots
  for (const witness of witnesses) await sendSurely(simulation, current(owner), witness)
  for (const kind of ['read', 'claim'] as const) {
    const owned = [nextExternal(simulation, READERS_SCOPE)]
    await namedRead(simulation, { kind, owned, path: '/current' }, { slot })
  }
  await machine.sleep(STORED_MS)

  const inBoth = (own: Ownership) => current(own, { ...own, scope: to })
  const insistInVain = async () => {
    while (!isOver) {
      void sendWrite(simulation, inBoth(stale))
      await simulation.sleepUpTo(2 * STALE_RETRY_MS)
    }
  }
  let isOver = false as boolean
  checker.renamed(from, to)
  const attempts = insistInVain()
  await rollOut(stage, how, { currentScope: to }, (changed) => {
    void sendWrite(simulation, inBoth(stale), { slot: changed })
  })
  // The owner's write would raise the mark too, so it comes last.
  for (const each of cluster.slots) await expectStale(stage, inBoth(stale), each)
  isOver = true
  await attempts
  await sendSurely(simulation, inBoth(owner), slot)
}

function expectStale({ simulation }: Stage, request: WriteRequest, slot: Slot): Promise<void> {
  const attempt = () => sendWrite(simulation, request, { slot })
  return insist(simulation, attempt, ({ result }) => result === 'stale')
}
