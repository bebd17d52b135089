/**
 * The names in the stored format that differ from the contract's (store.ts). Replicas of all
 * releases share the tables and the function `commit`, so these names are fixed.
 */

/** The column of `sessions` that is null until the session is evicted. */
export const EVICTED_AT = 'buried_at'

/** The column of `fence`, and the key of the result, that holds the leader's session. */
export const LEADER = 'master'

/** The result's word for the refusal `evicted`. */
export const EVICTED = 'buried'

/** Maps fields of `Commit` to their keys in the argument of the SQL function `commit`. */
export const KEYS = {
  acknowledged: 'answered',
  metadata: 'tells',
  evicts: 'buries',
  leasePuts: 'keeps',
  leaseDeletes: 'forgets',
} as const

/**
 * The argument has one list, `steps`, for all changes to scopes. The key `does` of each item has
 * one of these values.
 */
export const DOES = { presenceDelete: 'leave', return: 'return', raise: 'raise' } as const
