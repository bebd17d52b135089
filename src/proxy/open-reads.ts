import { setTimeout as sleep } from 'node:timers/promises'
import type { Upstream } from './forward.ts'
import type { OpenRead } from './upstream/exchange.ts'

/**
 * How long a read may delay a stop after the last write. Meanwhile the proxy serves nobody else,
 * so both times are short. A read of unknown kind may be a long poll or a feed, or only slow,
 * so its time restarts whenever it makes progress.
 */
const GRACE_MS: Readonly<Record<OpenRead['kind'], number>> = {
  stream: 2_000,
  unknown: 5_000,
  download: Infinity,
}

const POLL_MS = 50

/**
 * During a stop, aborts the reads that might never end. Resolves when no request is left. It polls, so
 * that requests need no bookkeeping at other times.
 */
export async function endOpenReads(upstreams: readonly Upstream[]): Promise<void> {
  let lastWriteAt = performance.now()
  for (;;) {
    const requests = upstreams.reduce((sum, upstream) => sum + upstream.requests.count, 0)
    if (requests === 0) return
    const reads = upstreams
      .flatMap((upstream) => upstream.openExchanges())
      .flatMap((exchange) => exchange.asOpenRead() ?? [])
    const now = performance.now()
    if (requests > reads.length) lastWriteAt = now
    for (const read of reads) {
      const since = read.kind === 'unknown' ? Math.max(lastWriteAt, read.progressAt) : lastWriteAt
      if (now - since >= GRACE_MS[read.kind]) read.stop()
    }
    await sleep(POLL_MS, undefined, { ref: false })
  }
}
