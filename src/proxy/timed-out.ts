/** What a client and the log are told when a write has outlasted `responseTimeout`. Pure. */
import { formatDuration } from '../base/duration.ts'
import type { Request } from './request.ts'

const REMEDY = 'raise upstream.responseTimeout, or set settle above the longest write'

/** `isSpent`: the write has spent its token on a `repeat: once` route. */
export function timeoutDetail(request: Request, isSpent: boolean): string {
  const retry = isSpent
    ? 'This route takes each token once, and this one is spent: find out whether the write was applied, and if not, send it with a new token.'
    : 'A retry with the same token can run beside it.'
  return `The API has not responded within upstream.responseTimeout. The write may still land, and ${describeWait(request)}. ${retry} If the API needs this long, the operator must ${REMEDY}.`
}

export function timeoutMessage(request: Request): string {
  return `a write has outlasted upstream.responseTimeout; it may still land, and ${describeWait(request)}; ${REMEDY}`
}

function describeWait({ rules, verdict }: Request): string {
  return rules?.mode === 'enforce' && verdict === undefined
    ? `newer owners wait only ${formatDuration(rules.settle.afterEndMs)} more for it`
    : 'nobody waits for it, because it is not fenced'
}
