/** Parses and formats durations. A duration is a whole number of milliseconds. */
import { DAY_MS, UNITS, parsePeriod } from '../client/duration.ts'

export { parsePeriod }

/** Node's timers hold at most 2^31 − 1 ms. A longer delay would end at once. */
export const MAX_DURATION_MS = 596 * UNITS.h

/**
 * A nightly job runs again within this time. Evidence for a finding counts for this long, so that
 * it is still there the next morning.
 */
export const NIGHTLY_MS = 26 * UNITS.h

/** Parses a duration into milliseconds. Undefined if it is invalid or too long for a timer. */
export function parseDuration(text: string): number | undefined {
  const ms = parsePeriod(text)
  return ms !== undefined && ms <= MAX_DURATION_MS ? ms : undefined
}

/** Uses the largest unit that expresses `ms` exactly. */
export function formatDuration(ms: number): string {
  if (ms === 0) return '0s'
  for (const [unit, size] of Object.entries(UNITS)) {
    if (ms % size === 0) return `${ms / size}${unit}`
  }
  return `${ms}ms`
}

/**
 * Parses 1 to 9999 whole days, such as `30d` or `720h`, into milliseconds. Otherwise returns
 * undefined.
 */
export function parseDays(text: string): number | undefined {
  const days = (parsePeriod(text) ?? 0) / DAY_MS
  return Number.isInteger(days) && days >= 1 && days <= 9999 ? days * DAY_MS : undefined
}

/** Parses a time span such as `30s`, `10m`, `2h` or `3d` into milliseconds. */
export function parseSpan(text: string): number | undefined {
  return parseDuration(text) ?? parseDays(text)
}

export function formatDays(ms: number): string {
  return `${ms / DAY_MS}d`
}
