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

/** A late request is slow after this time. With a shorter one, ordinary writes that overlap would keep the stop from ending. */
const SLOW_MS = GRACE_MS.unknown

interface Late {
  readonly since: number
  /** It is a worker's. Its client could have sent it after the restart, so a stop must not mistake it for a long poll. */
  readonly hasToken: boolean
}

/**
 * The requests at the upstream during a stop. A request is *late* if the stop has let it in. This polls, so that
 * requests need no bookkeeping at other times. Times are by `performance.now()`.
 */
export class OpenRequests {
  /** The longest that the upstream has been seen to take before it responds to a write. */
  slowestWriteMs = 0
  readonly #upstreams: () => readonly Upstream[]
  readonly #late = new WeakMap<IncomingMessage, Late>()
  /** When a write that is not late was last seen. */
  #lastWriteAt = performance.now()
  #awaited: readonly OpenExchange[] = []

  constructor(upstreams: () => readonly Upstream[]) {
    this.#upstreams = upstreams
  }

  addLate(req: IncomingMessage, hasToken: boolean): void {
    this.#late.set(req, { since: performance.now(), hasToken })
  }

  /**
   * Whether the stop still waits for a request that is not late, or for a slow one. Other late requests do not count,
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
      if (!this.#late.has(exchange.req)) this.#lastWriteAt = now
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
    if (read !== undefined && now >= this.#endOf(read, exchange.req)) return false
    const late = this.#late.get(exchange.req)
    return late === undefined || now - late.since >= SLOW_MS
  }

  #endOf({ kind, progressAt }: OpenRead, req: IncomingMessage): number {
    const late = this.#late.get(req)
    const since = Math.max(this.#lastWriteAt, late?.since ?? 0)
    if (kind !== 'unknown') return since + GRACE_MS[kind]
    return late?.hasToken === true ? Infinity : Math.max(since, progressAt) + GRACE_MS.unknown
  }
}
