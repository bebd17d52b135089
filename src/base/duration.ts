/** Parses and formats durations: `500ms`, `5s`, `2m`, `1h`. Days are only for periods without a timer. */

const UNITS = { h: 3_600_000, m: 60_000, s: 1000, ms: 1 } as const
const DAY_MS = 24 * UNITS.h

/** Node's timers hold at most 2^31 − 1 ms. A longer delay would end at once. */
export const MAX_DURATION_MS = 596 * UNITS.h

/** Milliseconds; undefined if `text` is not a duration, or is longer than a timer can hold. */
export function parseDuration(text: string): number | undefined {
  const [, amount, unit] = /^(0|[1-9][0-9]{0,9})(h|m|s|ms)$/.exec(text) ?? []
  if (amount === undefined || unit === undefined) return undefined
  const ms = Number(amount) * UNITS[unit as keyof typeof UNITS]
  return ms <= MAX_DURATION_MS ? ms : undefined
}

/** Uses the largest unit that expresses `ms` exactly. */
export function formatDuration(ms: number): string {
  if (ms === 0) return '0s'
  for (const [unit, size] of Object.entries(UNITS)) {
    if (ms % size === 0) return `${ms / size}${unit}`
  }
  return `${ms}ms`
}

/** Parses a positive number of days, such as `30d`, into milliseconds. Otherwise returns undefined. */
export function parseDays(text: string): number | undefined {
  const [, days] = /^([1-9][0-9]{0,3})d$/.exec(text) ?? []
  return days === undefined ? undefined : Number(days) * DAY_MS
}

export function formatDays(ms: number): string {
  return `${ms / DAY_MS}d`
}
