import type { IncomingMessage } from 'node:http'
import type { Upstream } from './forward.ts'
import type { OpenExchange, OpenRead } from './upstream/exchange.ts'

/**
 * How long a read may delay a stop after the last write. A read of unknown kind may be a long poll or a feed, or only
 * slow, so its time restarts whenever it makes progress.
 */
const GRACE_MS: Readonly<Record<OpenRead['kind'], number>> = {
  stream: 2_000,
  unknown: 5_000,
  download: Infinity,
}

/** A read that began during the stop is slow if its body still arrives after this time. */
const SLOW_MS = 1_000

/**
 * The requests at the upstream during a stop. A request is *late* if the stop has let it in. This polls, so that
 * requests need no bookkeeping at other times. Times are by `performance.now()`.
 */
export class OpenRequests {
  /** The longest that the upstream has been seen to take before it responds to a write. */
  slowestWriteMs = 0
  readonly #upstreams: () => readonly Upstream[]
  readonly #lateSince = new WeakMap<IncomingMessage, number>()
  /** When a write that is not late was last seen. */
  #lastWriteAt = performance.now()
  #awaited: readonly OpenExchange[] = []

  constructor(upstreams: () => readonly Upstream[]) {
    this.#upstreams = upstreams
  }

  addLate(req: IncomingMessage): void {
    this.#lateSince.set(req, performance.now())
  }

  /**
   * Whether the stop still waits for a request that is not late, or for a slow read. Other late requests do not count,
   * because steady writes and renewed long polls would keep the stop from ending.
   */
  get hasAwaited(): boolean {
    return this.#awaited.some(({ isOver }) => !isOver)
  }

  poll(): void {
    const now = performance.now()
    const exchanges = this.#exchanges
    for (const exchange of exchanges) {
      if (exchange.asOpenRead() !== undefined) continue
      this.slowestWriteMs = Math.max(this.slowestWriteMs, now - (exchange.silentSince ?? now))
      if (!this.#lateSince.has(exchange.req)) this.#lastWriteAt = now
    }
    this.#awaited = exchanges.filter((exchange) => this.#isAwaited(exchange, now))
  }

  /** Aborts the reads that have had their time. */
  endOverdueReads(): void {
    const now = performance.now()
    for (const exchange of this.#exchanges) {
      const read = exchange.asOpenRead()
      if (read !== undefined && now >= this.#endOf(read, exchange.req)) read.stop()
    }
  }

  get #exchanges(): readonly OpenExchange[] {
    return this.#upstreams().flatMap((upstream) => upstream.openExchanges())
  }

  #isAwaited(exchange: OpenExchange, now: number): boolean {
    const read = exchange.asOpenRead()
    const lateSince = this.#lateSince.get(exchange.req)
    if (read === undefined) return lateSince === undefined
    if (now >= this.#endOf(read, exchange.req)) return false
    if (lateSince === undefined) return true
    const lastedUntil = read.kind === 'download' ? now : read.progressAt
    return lastedUntil - lateSince >= SLOW_MS
  }

  #endOf({ kind, progressAt }: OpenRead, req: IncomingMessage): number {
    const since = Math.max(this.#lastWriteAt, this.#lateSince.get(req) ?? 0)
    return Math.max(since, kind === 'unknown' ? progressAt : 0) + GRACE_MS[kind]
  }
}
