import type { EndedBy } from '../../../model/outcome.ts'

interface Overdue {
  abortFor(endedBy: EndedBy): void
}

/**
 * The overdue writes whose connections are still open. A write is *overdue* if the upstream has not
 * finished it within `responseTimeout`. Its client is told so, but the exchange goes on: many servers
 * keep working after a disconnect, and only the response shows when they have finished.
 *
 * These writes leave their pool, so that they cannot block other scopes. They outlive a reload.
 */
export class OverdueWrites {
  readonly #kept = new Set<Overdue>()
  #isClosed = false

  /** Returns false if `limit` writes are kept already, or if the proxy is stopping. */
  keep(exchange: Overdue, limit: number): boolean {
    if (this.#isClosed || this.#kept.size >= limit) return false
    this.#kept.add(exchange)
    return true
  }

  delete(exchange: Overdue): void {
    this.#kept.delete(exchange)
  }

  /** Aborts all, and keeps no more. Each then settles for the rest of its limit. */
  close(): void {
    this.#isClosed = true
    for (const exchange of this.#kept) exchange.abortFor('stopping')
  }
}
