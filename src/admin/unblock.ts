/** Ends the waits of a scope on an operator's word. */
import { sumBy } from '../base/lists.ts'
import type { OpenWrites } from '../core/fence/open-writes.ts'
import type { Problem, Unblocked } from '../explain/views.ts'
import { UNBLOCKED_SETTLE_MS } from '../model/settle.ts'
import type { AdminContext } from './dependencies.ts'
import type { OverridesDependencies } from './overrides.ts'
import { askAll } from './peers/client.ts'
import { findLive, type LiveSources } from './peers/live.ts'

export interface UnblockRequest {
  readonly scope: string
  /** The operator's name. */
  readonly by: string
}

export interface UnblockDependencies extends LiveSources, OverridesDependencies {
  readonly openWrites: OpenWrites
}

export interface UnblockedHere extends Pick<Unblocked, 'ended' | 'open' | 'crashMs' | 'hold'> {
  /** Whether a newer owner has arrived. The store has then shown whether a crash blocks the scope. */
  readonly isTakenOver: boolean
}

/** Ends the waits that this replica's own writes cause. */
export function unblockHere(
  dependencies: UnblockDependencies,
  { scope, by }: UnblockRequest,
): UnblockedHere {
  const { barrier, openWrites, sessions, holds, history, log } = dependencies
  const hadWrites = barrier.state(scope).writes.length > 0
  const { ended, open } = barrier.unblock(scope, UNBLOCKED_SETTLE_MS)
  if (ended > 0) {
    // Otherwise the next stop would store the former time, and the wait would return.
    openWrites.limitFenced(barrier.settlingMs)
    const line = { event: 'unblocked_by_hand' as const, scope, by }
    history.note(line)
    log.warn(line, 'an operator has ended the wait for the writes of a scope; they can land late')
  }
  // A change of the routes that waits only for the writes closed here ends with them.
  const busy = () => findLive(dependencies, { which: 'busy', prefix: '', limit: 2 })
  const cause = holds.of({ scope })?.cause
  const isOver = cause === 'draining' && hadWrites && busy().every((one) => one === scope)
  const [crashMs, hold] = [sessions.settlingMsIn(scope), isOver ? undefined : cause]
  return { ended, open, crashMs, hold, isTakenOver: barrier.hasOlder(scope) }
}

/** Asks every replica, and says what still blocks the scope. */
export async function unblock(
  context: AdminContext,
  { scope: named, by }: UnblockRequest,
): Promise<Unblocked | Problem> {
  const { leasable, replica } = context
  // A scope with writes may match no route, after a reload.
  const known = leasable.find(named)
  const scope = known ?? named
  const asked = await askAll(context, 'unblock', { scope, by })
  const troubles = asked.others.filter(({ trouble }) => trouble !== undefined)
  const all: UnblockedHere[] = []
  for (const { replica: address = '', response } of asked.replies) {
    // See `AS_RECALL`.
    if (Array.isArray(response)) troubles.push({ address, trouble: TOO_OLD })
    else all.push(response)
  }
  const [ended, open] = [sumBy(all, (one) => one.ended), sumBy(all, (one) => one.open)]
  const crashMs = Math.max(...all.map((one) => one.crashMs))
  if (known === undefined && ended + open + crashMs + troubles.length === 0)
    return { title: 'There is no such scope', status: 400, detail: leasable.explain(named) }
  const isJudged = crashMs > 0 || all.some(({ isTakenOver }) => isTakenOver)
  return {
    scope,
    ended,
    open,
    crashMs: Math.ceil(isJudged ? crashMs : replica.status.reportedSettlingMs),
    hold: all.find(({ hold }) => hold !== undefined)?.hold,
    troubles,
  }
}

const TOO_OLD = 'runs 2.0.0, which cannot end a wait'
