/** Advice about the waits. Each has one wording for all messages. */
import type { SettleCause } from './settle-cause.ts'

/** What replaces the default wait after a status such as 202. `name` says where a setting goes. */
export function adviseOnSettle(status: number, name = (setting: string) => setting): string {
  const time = `set ${name('settle')} to the longest time that the API works after a response`
  const final = `add ${status} to ${name('noSettleAfter')} if every ${status} is final. That is unsafe if a timeout handler or a gateway can send it`
  if (status >= 400) return final
  // Any other success settles only because the user has listed it in `settleAfter`.
  return status === 202 ? `${time}, or ${final}` : time
}

/** What would shorten such a wait, if anything. Of the errors, only a 503 is often a plain refusal. */
export function adviseOnCause(cause: SettleCause | undefined): string | undefined {
  if (cause?.is !== 'status') return undefined
  const { status, isSettleConfigured } = cause
  return status === 503 || (status < 400 && !isSettleConfigured)
    ? adviseOnSettle(status)
    : undefined
}

/** To append to advice that puts another route before `route`. Empty if no wait would be lost. */
export function keepWaitsOf(route: { settle?: unknown; settleAfter?: unknown }): string {
  const hasWaits = route.settle !== undefined || route.settleAfter !== undefined
  return hasWaits ? ' Copy settle and settleAfter to it, if they apply to its writes.' : ''
}
