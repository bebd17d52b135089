/** The checks that every token of a write must pass before any mark rises. */
import type { Token } from '../base/token.ts'
import type { Config } from '../config/config.ts'
import { whenAll, type Parts, type Rejected } from '../fence/admission.ts'
import type { MarkLookup } from '../fence/mark-lookup.ts'
import type { Seals, TokenRejection } from '../fence/seal.ts'
import type { Claims } from './claims.ts'

type Verified = Rejected<TokenRejection> | undefined

/**
 * With leases on, checks the seals. Otherwise a stale owner could send its successor's number. `parts`
 * are the writes of `claims`, in the same order. Returns a promise only if it needs the store.
 */
export function verify(
  { seals, markOf }: { readonly seals: Seals | undefined; readonly markOf: MarkLookup },
  { legacy }: Config,
  claims: Claims,
  parts: Parts,
): Verified | Promise<Verified> {
  if (seals === undefined) return undefined
  const checks = claims.map((claim) =>
    claim.seal === undefined && legacy.includes('bare-tokens')
      ? undefined
      : seals.verifyToken(claim.scope, claim),
  )
  if (checks.every((check) => check === undefined)) return undefined
  return whenAll(checks, (reasons): Verified | Promise<Verified> => {
    for (const [i, write] of parts.entries()) {
      const reason = reasons[i]
      if (reason === undefined) continue
      if (reason.verdict !== 'unissued') return { write, reason }
      const withMark = (highest: Token | undefined) => ({ write, reason: { ...reason, highest } })
      const mark = markOf(write.scope)
      return mark instanceof Promise ? mark.then(withMark) : withMark(mark)
    }
    return undefined
  })
}
