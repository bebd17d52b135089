/** Statistics and formats for the report. */

const NONE = '–'

export function median(values: readonly number[] = []): number | undefined {
  return [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)]
}

/** Student's t for a two-sided 95 % interval, by degrees of freedom. */
const T = [NaN, 12.71, 4.3, 3.18, 2.78, 2.57, 2.45, 2.36, 2.31, 2.26]

function logRatios(values: readonly number[], bases: readonly number[]): number[] {
  return values.map((value, i) => Math.log(value / (bases[i] ?? NaN)))
}

function meanOf(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length
}

/** Compares round by round: the geometric mean of the ratios. */
export function meanRatio(values: readonly number[], bases: readonly number[]): number {
  return Math.exp(meanOf(logRatios(values, bases)))
}

/** The mean ratio, and its 95 % confidence interval. */
export function ratio(values: readonly number[], bases: readonly number[]): string {
  if (bases.length === 0 || values.length === 0) return NONE
  const logs = logRatios(values, bases)
  const mean = meanOf(logs)
  const format = (log: number) => number(Math.exp(log), 2)
  if (logs.length === 1) return format(mean)
  const variance = logs.reduce((sum, log) => sum + (log - mean) ** 2, 0) / (logs.length - 1)
  const error = (T[logs.length - 1] ?? 2.23) * Math.sqrt(variance / logs.length)
  return `${format(mean)} (${format(mean - error)}–${format(mean + error)})`
}

export function number(value: number | undefined, digits: number): string {
  const format = { minimumFractionDigits: digits, maximumFractionDigits: digits }
  return value?.toLocaleString('en', format) ?? NONE
}

/** A Markdown table whose first column has text, and whose others have figures. */
export function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const lines = [head, head.map((_, i) => (i === 0 ? '---' : '---:')), ...rows]
  return lines.map((cells) => `| ${cells.join(' | ')} |\n`).join('')
}
