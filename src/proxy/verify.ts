/** The checks that every token of a write must pass before any mark rises. */
import { whenAll, type Parts, type Rejected } from '../fence/admission.ts'
import type { Seals, TokenRejection } from '../fence/seal.ts'
import type { Claims } from './claims.ts'

type Verified = Rejected<TokenRejection> | undefined

/**
 * With leases on, checks the seals. Otherwise a stale owner could send its successor's number. `parts`
 * are the writes of `claims`, in the same order. Returns a promise only if it needs the store.
 */
export function verify(
  seals: Seals | undefined,
  claims: Claims,
  parts: Parts,
): Verified | Promise<Verified> {
  if (seals === undefined) return undefined
  const checks = claims.map((claim) => seals.verifyToken(claim.scope, claim))
  if (checks.every((check) => check === undefined)) return undefined
  return whenAll(checks, (reasons) => {
    for (const [i, write] of parts.entries()) {
      const reason = reasons[i]
      if (reason !== undefined) return { write, reason }
    }
    return undefined
  })
}
