import { setTimeout as sleep } from 'node:timers/promises'
import type { Upstream } from './forward.ts'
import type { OpenRead } from './upstream/exchange.ts'

/**
 * How long a read may delay a stop after the last write. Meanwhile nobody can renew a lease, so both
 * times are well below the default TTL. A read of unknown kind may be a long poll or a feed, or only slow,
 * so its time restarts whenever it makes progress.
 */
const GRACE_MS: Readonly<Record<OpenRead['kind'], number>> = {
  stream: 2_000,
  unknown: 5_000,
  download: Infinity,
}

/** What is left at least after a stop has spent those times with its port open. An ordinary read ends within it. */
const LEAST_GRACE_MS = 1_000

const POLL_MS = 50

/**
 * During a stop, aborts the reads that might never end. Resolves when no request is left. It polls, so
 * that requests need no bookkeeping at other times. `spentMs` is how long the stop has already waited for reads.
 */
export async function endOpenReads(upstreams: readonly Upstream[], spentMs: number): Promise<void> {
  let lastWriteAt = performance.now()
  for (;;) {
    const requests = upstreams.reduce((sum, upstream) => sum + upstream.requests.count, 0)
    if (requests === 0) return
    const reads = upstreams
      .flatMap((upstream) => upstream.openExchanges())
      .flatMap((exchange) => exchange.asOpenRead() ?? [])
    const now = performance.now()
    if (requests > reads.length) lastWriteAt = now
    endOverdue(reads, lastWriteAt, now, spentMs)
    await sleep(POLL_MS, undefined, { ref: false })
  }
}

/** Aborts the reads that have had their time. */
export function endOverdue(
  reads: readonly OpenRead[],
  lastWriteAt: number,
  now: number,
  spentMs = 0,
): void {
  for (const read of reads) {
    const graceMs = GRACE_MS[read.kind]
    if (read.kind === 'unknown' && now - read.progressAt < graceMs) continue
    if (now - lastWriteAt >= Math.max(graceMs - spentMs, LEAST_GRACE_MS)) read.stop()
  }
}
