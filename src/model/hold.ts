/**
 * Why a request is held. `core/hold/holds.ts` has the rules.
 *
 * - `no_store`: there is no store, or only a copy of an SQLite store.
 * - `starting`: the replica's first session has not opened yet.
 * - `store_outdated`: the store has lost marks, or may lack some.
 * - `routes_changed`: the routes may rename scopes that have marks.
 * - `draining`: writes from before a change of the routes have not ended and settled.
 * - `unrecorded`: the store has yet to be checked, or to record a route or a setting.
 * - `disputed`: another replica or an earlier run names the scopes differently, or does not fence.
 */
export type HoldCause =
  | 'no_store'
  | 'starting'
  | 'store_outdated'
  | 'routes_changed'
  | 'draining'
  | 'unrecorded'
  | 'disputed'

/** Delays or refuses a request before its tokens are compared. */
export interface Hold {
  readonly cause: HoldCause
  /**
   * Resolves to whether the hold ended in time. Undefined if the write is refused at once. `limitMs`
   * can shorten a wait for older writes.
   */
  readonly whenReleased: ((limitMs: number) => Promise<boolean>) | undefined
  readonly refusal: 'busy' | 'unavailable'
  readonly detail: string
  /** How long the writes that it waits for are known to settle. */
  readonly settlingMs?: number
}

/** Whether the proxy refuses its store, so that only an operator can end the hold. */
export function isRefusal(hold: Hold | undefined): boolean {
  return hold?.cause === 'store_outdated' || hold?.cause === 'routes_changed'
}
