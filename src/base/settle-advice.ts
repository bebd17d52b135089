/** The cautions that go with advice about the waits. Each has one wording for all messages. */

/**
 * Completes "set settle …". A value that fits only the write at hand would shorten the wait for all
 * others.
 */
export const SAFE_SETTLE =
  "above the longest time that any write can take, including its time in the API's queue; settle also replaces the wait after a crash or a failure"

/**
 * Follows advice to remove, replace or shadow routes. It does not say to copy all their settings,
 * because that would also spread a shorter time or list.
 */
export const KEEP_WAITS =
  'If these routes lengthen settle or add to settleAfter, keep the longest time and all statuses. Count a missing settle as the time of upstream.responseTimeout (at least 5 seconds), or of fence.settle if you have set a time there.'

/** To append to advice that puts another route before `route`. Empty if no wait would be lost. */
export function keepWaitsOf(route: { settle?: unknown; settleAfter?: unknown }): string {
  return route.settle === undefined && route.settleAfter === undefined ? '' : ` ${KEEP_WAITS}`
}

/** A value of `settleAfter`, as in a file. Print the whole list, because it replaces the default. */
export function formatStatuses(statuses: readonly number[]): string {
  return `[${[...new Set(statuses)].sort((a, b) => a - b).join(', ')}]`
}
