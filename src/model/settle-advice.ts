/** Advice about the waits. Each has one wording for all messages. */

/** What replaces the default wait after a status such as 202. `setting` says where to set it. */
export function adviseOnSettle(status: number, setting = 'settle'): string {
  return `set ${setting} to the longest time that the API works after a response, or to 0s if every ${status} is final`
}

/** To append to advice that puts another route before `route`. Empty if no wait would be lost. */
export function keepWaitsOf(route: { settle?: unknown; settleAfter?: unknown }): string {
  const hasWaits = route.settle !== undefined || route.settleAfter !== undefined
  return hasWaits ? ' Copy settle and settleAfter to it, if they apply to its writes.' : ''
}
