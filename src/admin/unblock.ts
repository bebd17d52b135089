/** Ends the waits of a scope on an operator's word. */
import { sumBy } from '../base/lists.ts'
import type { Problem, Unblocked } from '../explain/views.ts'
import type { AdminContext } from './dependencies.ts'
import { askAll } from './peers/client.ts'
import type { UnblockedHere, UnblockRequest } from './peers/unblock.ts'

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
