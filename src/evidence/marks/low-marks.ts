/**
 * Finds marks that are lower than the tokens in the history, and so let old owners write. The
 * checks for lost marks and for renamed scopes both use this file.
 */
import type { Token } from '../../model/token.ts'
import { impliedMark } from '../../core/store/maintenance.ts'
import { isGrant } from '../../core/store/metadata.ts'
import { batches } from '../../core/store/pages.ts'
import type { MarkRow, Store } from '../../core/store/store.ts'
import type { History, HistoryEntry } from '../history/history.ts'

/** A scope, and the token that its mark must reach. */
export interface Expected {
  readonly scope: string
  readonly token: Token
  /**
   * When the store was found to lack the token, in ms since 1970. A later grant of the same token
   * gives it a second holder, so the mark must then rise above it.
   */
  readonly lostAt?: number
}

/** The events whose token was the scope's mark at the time. */
export const OF_MARKS = [
  'takeover',
  'lease_granted',
  'write',
  'raised_by_hand',
  'reset_by_hand',
] as const

/**
 * How many scopes are compared at a time. A start compares only the most recently used, because a
 * loss shows there first. After a loss, older scopes are compared once these are protected again.
 */
export const COMPARED_SCOPES = 200

/** How many entries are read at a time. */
export const HISTORY_PAGE = 1_000

/** Limits concurrent reads, because a shared store queues them, and each has a timeout. */
export const READS_AT_ONCE = 20

/**
 * Returns the items whose scope would admit a token below the expected one, each with its stored
 * mark. Rejects with a `StoreError`.
 */
export async function findTooLow<T extends Expected>(
  store: Store,
  expected: readonly T[],
): Promise<(T & { readonly stored: MarkRow | undefined })[]> {
  if (expected.length === 0) return []
  const { floor } = await store.maintenance.status()
  const aboveFloor = expected.filter(({ token }) => floor === undefined || token > floor)
  const read = async (one: T) => ({ ...one, stored: await store.read(one.scope) })
  const found = []
  for (const batch of batches(aboveFloor, READS_AT_ONCE))
    found.push(...(await Promise.all(batch.map(read))))
  // Read again, so that the floors cover every mark that was pruned meanwhile.
  const floors = await store.maintenance.status()
  return found.filter(({ token, lostAt = Infinity, stored }) => {
    if (stored?.mark === token) return isGrant(stored.raisedBy) && stored.raisedAt > lostAt
    const mark = stored?.mark ?? impliedMark(token, floors)
    return mark === undefined || mark < token
  })
}

interface Search {
  readonly store: Store
  readonly history: History
  /** Earlier entries do not count. */
  readonly since: number
  /**
   * Derives the expected marks from a page of the history. It is called once for each page, newest
   * first. Pages overlap a little.
   */
  readonly expect: (entries: readonly HistoryEntry[]) => readonly Expected[]
}

/**
 * Lists the unprotected scopes after a loss of marks. A recheck must be cheap, so only the most recently
 * used are listed. When all of them are protected, the search goes further back in the history.
 */
export class LowMarks {
  readonly #search: Search
  #listed: readonly Expected[] = []
  /** The items of the last page that have not been listed yet. */
  #unlisted: Expected[] = []
  /** Where the next page ends. Undefined after the last page. */
  #before: number | undefined = Number.MAX_SAFE_INTEGER

  constructor(search: Search) {
    this.#search = search
  }

  /**
   * Returns the listed scopes that are still unprotected. The result is empty only if the search
   * finds no more. Rejects if the store or the history fails, and can then be called again.
   */
  async recheck(): Promise<readonly Expected[]> {
    for (;;) {
      this.#listed = await findTooLow(this.#search.store, this.#listed)
      if (this.#listed.length > 0) return this.#listed
      if (this.#unlisted.length > 0) this.#listed = this.#unlisted.splice(0, COMPARED_SCOPES)
      else if (this.#before !== undefined) await this.#readPage(this.#before)
      else return []
    }
  }

  async #readPage(before: number): Promise<void> {
    const { history, since, expect } = this.#search
    const page = await history.find({ events: OF_MARKS, since, before, limit: HISTORY_PAGE })
    this.#unlisted = [...expect(page)]
    this.#before = nextPageBefore(page, before)
  }
}

/** The `before` of the query for the next older page. Undefined if `page` is the last. */
export function nextPageBefore(page: readonly HistoryEntry[], before: number): number | undefined {
  const last = page[HISTORY_PAGE - 1]
  // More entries may have begun in the same millisecond as the last.
  return last && Math.min(Date.parse(last.at) + 1, before - 1)
}
