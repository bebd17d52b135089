/** What keeps a free scope from being granted: older writes, or a hold that waits for them. */
import { sleep } from '../../base/clock.ts'
import type { Hold } from '../../model/hold.ts'
import { describeBlockage } from '../fence/blockage.ts'
import { awaitHolds } from '../hold/holds.ts'
import type { LeaseEndpointDependencies } from './dependencies.ts'

const POLL_MS = 100

const ADVICE_FOR_WRITES = / Nothing was forwarded\. Try again[^.]*\./

/** Whether a hold ends without an operator or the store's return, so that `wait` applies to it. */
export function isBlock(hold: Hold | undefined): boolean {
  return hold?.refusal === 'busy' || hold?.cause === 'disputed'
}

/**
 * Waits for the holds of a grant, and resolves to the one that has not ended in time. Rejects with
 * `NotLeader` if the request should go on waiting at the next leader.
 */
export async function outwaitHolds(
  { holds, leases, clock }: LeaseEndpointDependencies,
  { scope, waitMs, limitMs }: { scope: string; waitMs: number; limitMs: number },
  client: { readonly destroyed: boolean },
): Promise<Hold | undefined> {
  const askedAt = clock.now()
  // A drain is a wait for older writes. A dispute may last as long as a rollout.
  const drainMs = Math.max(waitMs, Math.min(limitMs, leases.takeoverTimeoutMs))
  for (;;) {
    const hold = await awaitHolds(() => holds.of({ scope }))
    const restMs = askedAt + (hold?.cause === 'draining' ? drainMs : waitMs) - clock.now()
    if (!isBlock(hold) || restMs <= 0 || client.destroyed || leases.isStopped) return hold
    await sleep(clock, Math.min(POLL_MS, restMs))
    leases.assertDecides()
  }
}

/** The block that this replica knows of. `retryAfter` is the time to its end, if that is known. */
export function findBlock({ holds, leases }: LeaseEndpointDependencies, scope: string) {
  const hold = holds.of({ scope })
  if (hold !== undefined && isBlock(hold))
    return {
      detail: hold.detail.replace(ADVICE_FOR_WRITES, ''),
      retryAfter: secondsOf(hold.settlingMs),
    }
  const blockage = leases.blockageIn(scope)
  if (blockage === undefined && !leases.isClearing(scope)) return undefined
  const hasKnownEnd = blockage !== undefined && (blockage.is === 'settling' || blockage.isOverdue)
  return {
    detail: describeBlockage(blockage),
    retryAfter: secondsOf(hasKnownEnd ? blockage.ms : 0),
  }
}

function secondsOf(ms = 0): number | undefined {
  return ms > 0 ? Math.ceil(ms / 1000) : undefined
}
