import type { Token } from '../../model/token.ts'

export type Decision =
  /** The write is now in flight. After `decide`, the caller must call `Barrier.turn`. */
  | { readonly verdict: 'admitted' }
  /**
   * The token is lower than the mark, which is `highest`. With `isBelowFloor`, the scope has no
   * stored mark, and `highest` is derived from the issue floor.
   */
  | { readonly verdict: 'stale'; readonly highest: Token; readonly isBelowFloor?: true }
  /** The token equals the mark, but was already spent on a `repeat: once` route. */
  | { readonly verdict: 'repeated'; readonly highest: Token }
  /** The token is higher than any issued for the scope. `highest` is undefined if none was. */
  | { readonly verdict: 'unissued'; readonly highest: Token | undefined }
  /** The store failed or timed out, or too many writes are waiting for it. */
  | { readonly verdict: 'unavailable' }
  /**
   * Too many writes of this scope are waiting at the barrier, or writes from before a `reset` still
   * settle there.
   */
  | { readonly verdict: 'busy' }
  /** The write was abandoned before the decision, usually because its client disconnected. */
  | { readonly verdict: 'abandoned' }
