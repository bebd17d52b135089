import { ownCopy } from '../../base/text.ts'
import { shapeOf } from './refusal-table.ts'
import { NIGHTLY_MS, type Example, type RefusalGroup } from './types.ts'

/** So many requests are kept without a group, because another replica may have one. */
export const MAX_UNLISTED = 100

/** Tells the programs apart, but not their addresses, because a job may run elsewhere each time. */
export function requestKey({ method, path, userAgent = '' }: Example): string {
  return `${method} ${shapeOf(path)} ${userAgent}`
}

/** When each observed request has last come in a form that enforcing would pass. This shows which groups are corrected. */
export class PassedRequests {
  readonly #refusals: () => readonly RefusalGroup[]
  /** By `requestKey`. */
  readonly #times = new Map<string, number>()
  #pruneAt = 2 * MAX_UNLISTED

  constructor(groups: () => readonly RefusalGroup[]) {
    this.#refusals = groups
  }

  add(key: string, at: number): void {
    const known = this.#times.get(key)
    this.#times.set(known === undefined ? ownCopy(key) : key, Math.max(at, known ?? 0))
    if (this.#times.size >= this.#pruneAt) this.#prune()
  }

  /** Older groups cause no finding, so older times are not needed. */
  read(now: number): [key: string, at: number][] {
    return [...this.#times].filter(([, at]) => now - at < NIGHTLY_MS)
  }

  #prune(): void {
    const listed = new Set(this.#refusals().map(({ example }) => requestKey(example)))
    const unlisted = [...this.#times].filter(([key]) => !listed.has(key))
    for (const [key] of unlisted.sort((a, b) => b[1] - a[1]).slice(MAX_UNLISTED))
      this.#times.delete(key)
    this.#pruneAt = this.#times.size + MAX_UNLISTED
  }
}
