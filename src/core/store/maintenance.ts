/**
 * The only store operations that delete or lower marks. `prune.ts`, `reset.ts` and `migrate.ts` decide when to use
 * them. docs/contributing/pruning.md has the safety argument.
 *
 * The issue floor is at least as high as every mark that was pruned. It counts only in scopes without a mark.
 * There, tokens up to the floor are stale, and the first lease gets the token after it.
 */
import { FIRST_ISSUED, highest, nextToken, type Token } from '../../base/token.ts'

/** Every method rejects with a `StoreError`, and its outcome is then unknown. */
export interface Maintenance {
  status(): Promise<StoreStatus>

  /** Yields the marks whose scope starts with `prefix`, in order, in pages of at most `SCAN_PAGE`. */
  scan(prefix: string): AsyncIterable<readonly StoredMark[]>

  /** Of at most `PRUNE_BATCH` marks, returns those that are unchanged, and have no lease and no presence. */
  unused(marks: readonly ScopeMark[]): Promise<ScopeMark[]>

  /**
   * In one transaction, raises the issue floor to `floor` and deletes those of `marks` that are still unused.
   * None may be above `floor`. Returns how many were deleted.
   *
   * The first call changes the format version. It rejects while an older version has a session.
   */
  prune(marks: readonly ScopeMark[], floor: Token): Promise<number>

  /**
   * Lowers a mark, and deletes the scope's lease. The new token is unspent. Returns false, and changes nothing,
   * if the mark has changed or another session exists.
   */
  lower(lowering: Lowering): Promise<boolean>
}

export const SCAN_PAGE = 500

/** Small enough for one etcd transaction, and about as long as an ordinary commit. */
export const PRUNE_BATCH = 100

export interface Floors {
  /** No mark counts as lower. See `SharedStore.resume`. */
  readonly floor?: Token | undefined
  /** Undefined until the first prune. */
  readonly issueFloor?: Token | undefined
  /** The stored issue floor, if it only repeats `floor`. The store then has the format of a pruned one. */
  readonly replacedIssueFloor?: Token | undefined
}

export interface StoreStatus extends Floors {
  /** Whether a session belongs to a version that would ignore the issue floor. */
  readonly hasOlderVersion: boolean
}

export interface ScopeMark {
  readonly scope: string
  /** As it is stored, even if it is below `Floors.floor`. */
  readonly mark: Token
}

export interface StoredMark extends ScopeMark {
  /** Wall-clock time, in ms since 1970. */
  readonly raisedAt: number
  readonly raisedBy: string | undefined
  /** The highest token for which a lease is known to have been granted in the scope. */
  readonly lastGrant: Token | undefined
}

export interface Lowering extends ScopeMark, Pick<StoredMark, 'lastGrant'> {
  /** The caller's session. */
  readonly session: string
  readonly to: Token
  /** See `Raise.by`. */
  readonly by: string
}

export const OLDER_VERSION =
  'an older version of fencing-proxy shares the store, and would issue the tokens of pruned scopes again. Upgrade or stop all replicas first. One that has crashed counts until a running replica has evicted it'

/** The token of a lease in a scope without a mark. */
export function firstToken({ floor, issueFloor }: Floors): Token | undefined {
  const below = highest(floor, issueFloor)
  return below === undefined ? FIRST_ISSUED : nextToken(below)
}

/** Whether `token` is stale in a scope without a mark, because it may belong to a pruned one. */
export function mayBePruned(token: Token, { issueFloor }: Floors): boolean {
  return issueFloor !== undefined && token <= issueFloor
}

/**
 * What a raise to `token` reports if the scope has no mark and gets none. No later mark can be lower, so
 * replicas may cache it like any mark.
 */
export function impliedMark(token: Token, { floor, issueFloor }: Floors): Token | undefined {
  if (issueFloor === undefined || (floor !== undefined && floor > issueFloor)) return floor
  return token <= issueFloor ? nextToken(issueFloor) : undefined
}

/** Whether `impliedMark` is that of the issue floor, and not the floor of a resume. */
export function isRefusedByIssueFloor(token: Token, floors: Floors): boolean {
  return mayBePruned(token, floors) && impliedMark(token, floors) !== floors.floor
}
