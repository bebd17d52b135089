/**
 * Parses durations. The proxy uses this parser too, but it lives here because the client imports
 * nothing from other folders.
 */

export const UNITS = { h: 3_600_000, m: 60_000, s: 1000, ms: 1 } as const
export const DAY_MS = 24 * UNITS.h

/** A lone capital M is not accepted, because it can mean months. */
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
