/** Parses and formats durations. A duration is a whole number of milliseconds. */

const UNITS = { h: 3_600_000, m: 60_000, s: 1000, ms: 1 } as const
const DAY_MS = 24 * UNITS.h

/** Node's timers hold at most 2^31 − 1 ms. A longer delay would end at once. */
export const MAX_DURATION_MS = 596 * UNITS.h

/** A capital M alone is missing, because it can mean months. */
const SPELLINGS: readonly (readonly [RegExp, number])[] = [
  [/^(ms|msecs?|milliseconds?)$/i, UNITS.ms],
  [/^(s|secs?|seconds?)$/i, UNITS.s],
  [/^m$/, UNITS.m],
  [/^(mins?|minutes?)$/i, UNITS.m],
  [/^(h|hrs?|hours?)$/i, UNITS.h],
  [/^(d|days?)$/i, DAY_MS],
  [/^(w|weeks?)$/i, 7 * DAY_MS],
]

/** Parses `500ms`, `1.5s`, `1m30s`, `2 hours`, ISO 8601's `PT15S`, or `0`. Units must descend. */
export function parsePeriod(text: string): number | undefined {
  if (text.length > 64) return undefined
  let rest = fromIso(text.trim())
  if (rest === '0') return 0
  let total = 0
  let previousUnit = Infinity
  do {
    const [term = '', amount, name = ''] = /^(\d+|\d*\.\d+)\s?([a-z]+)\s?/i.exec(rest) ?? []
    const unit = SPELLINGS.find(([spelling]) => spelling.test(name))?.[1]
    if (unit === undefined || unit >= previousUnit) return undefined
    total += Number(amount) * unit
    previousUnit = unit
    rest = rest.slice(term.length)
  } while (rest !== '')
  // In floating point, 1.1 × 1000 is not quite 1100.
  const ms = Number(total.toPrecision(15))
  return Number.isSafeInteger(ms) ? ms : undefined
}

function fromIso(text: string): string {
  const [iso, date = '', time = ''] = /^P([\d.]+[WD])?(?:T((?:[\d.]+[HMS])+))?$/.exec(text) ?? []
  return iso === undefined ? text : (date + time).toLowerCase()
}

/** Milliseconds; undefined if `text` is not a duration, or is longer than a timer can hold. */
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

/** Parses 1 to 9999 whole days, such as `30d` or `720h`, into milliseconds. Otherwise returns undefined. */
export function parseDays(text: string): number | undefined {
  const days = (parsePeriod(text) ?? 0) / DAY_MS
  return Number.isInteger(days) && days >= 1 && days <= 9999 ? days * DAY_MS : undefined
}

export function formatDays(ms: number): string {
  return `${ms / DAY_MS}d`
}
