/**
 * Reads unquoted scalars as kubectl does. Pure.
 *
 * That is neither YAML 1.1 nor 1.2: `yes` is true, and both `0644` and `0o644` are octal. But
 * dates, `12:30`, `.` and `e2` are text.
 */

const INTEGER = /^([-+]?)(0x[\da-f]+|0b[01]+|0o?[0-7]+)$/i
const DECIMAL = /^[-+]?(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i

export function resolvePlain(text: string): string | number | boolean | null {
  if (/^(~|null|Null|NULL|)$/.test(text)) return null
  if (/^(y|Y|yes|Yes|YES|true|True|TRUE|on|On|ON)$/.test(text)) return true
  if (/^(n|N|no|No|NO|false|False|FALSE|off|Off|OFF)$/.test(text)) return false
  if (!/^([-+\d]|\.\d)/.test(text)) return text
  const digits = text.replaceAll('_', '')
  const [, sign, integer] = INTEGER.exec(digits) ?? []
  if (integer !== undefined) {
    const value = Number(integer.replace(/^0(?=\d)/, '0o'))
    if (value < 2 ** 64) return sign === '-' ? -value : value
  }
  return DECIMAL.test(digits) && Number.isFinite(Number(digits)) ? Number(digits) : text
}

/**
 * A number that JavaScript would print differently, such as `0644`, `1.0` or one with 19 digits.
 */
export class TypedNumber {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }
}

/**
 * How a parser returns a number with an unusual spelling: as a `number` (`values`, for reading), or
 * as a `TypedNumber` (`as-typed`, for writing).
 */
export type Numbers = 'values' | 'as-typed'
