/** The words of `stale` for a token that the issue floor refuses. The scope may have no newer owner. */
export const BELOW_FLOOR = {
  title: 'The token is too old for a pruned or new scope',
  detail:
    'The operator has pruned finished scopes. Since then, a scope without a mark needs a token above the pruned ones. Nothing was forwarded. Give up the lock. If the work is still needed, lock again for a new token. If that is refused too, the operator must begin a new generation of tokens.',
} as const
