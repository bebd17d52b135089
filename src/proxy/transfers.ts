import { endOverdue } from './open-reads.ts'
import type { OpenExchange } from './upstream/exchange.ts'

/**
 * The writes and downloads that were in progress at one moment. Event streams and WebSockets do not count, because
 * they have no end. A read of unknown kind may become a download, so it counts for as long as a stop would wait for it.
 */
export class Transfers {
  /** Resolves when all are over. An event stream that began as a read of unknown kind can delay that. */
  readonly ended: Promise<void>
  #open: readonly OpenExchange[]
  #lastWriteAt = performance.now()

  constructor(exchanges: readonly OpenExchange[]) {
    this.#open = exchanges.filter(isTransfer)
    this.ended = Promise.all(this.#open.map(({ ended }) => ended)).then(() => undefined)
  }

  /** The time since the last of the writes ended, or since the beginning if there was none. */
  get sinceLastWriteMs(): number {
    return performance.now() - this.#lastWriteAt
  }

  /** Aborts the reads of unknown kind that have had their time. Returns whether any transfer is left. */
  poll(): boolean {
    const open = this.#open.filter(isTransfer)
    const reads = open.flatMap((exchange) => exchange.asOpenRead() ?? [])
    const now = performance.now()
    if (open.length > reads.length) this.#lastWriteAt = now
    endOverdue(reads, this.#lastWriteAt, now)
    this.#open = open.filter(isTransfer)
    return this.#open.length > 0
  }
}

function isTransfer(exchange: OpenExchange): boolean {
  return !exchange.isOver && exchange.asOpenRead()?.kind !== 'stream'
}
