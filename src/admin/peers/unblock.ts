/** One replica's part of `unblock`. */
import type { OpenWrites } from '../../core/fence/open-writes.ts'
import type { Unblocked } from '../../explain/views.ts'
import { UNBLOCKED_SETTLE_MS } from '../../model/settle.ts'
import type { OverridesDependencies } from '../overrides.ts'
import { findLive, type LiveSources } from './live.ts'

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
  const { cause, whenReleased } = holds.of({ scope }) ?? {}
  const isOver = cause === 'draining' && hadWrites && busy().every((one) => one === scope)
  // A replica records a route with its first request for it, which takes only a commit.
  const isBrief = cause === 'unrecorded' && whenReleased !== undefined
  const [crashMs, hold] = [sessions.settlingMsIn(scope), isOver || isBrief ? undefined : cause]
  return { ended, open, crashMs, hold, isTakenOver: barrier.hasOlder(scope) }
}
