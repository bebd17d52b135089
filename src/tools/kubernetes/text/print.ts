/** Prints values as YAML that kubectl, YAML 1.1 and YAML 1.2 all read alike. Pure. */
import { isList, isPlainMapping } from '../model/values.ts'
import { resolvePlain, TypedNumber } from './scalars.ts'
import { unicodeEscaped } from '../../../base/text.ts'

/**
 * Text that needs no quotes, unless it is a keyword: words, paths, flags, and amounts such as
 * 128Mi.
 */
const PLAIN =
  /^(?![eE][-+]?\d+$)(?:[A-Za-z/]|--?[a-df-z])[\w./@=:-]*(?<!:)$|^\d+(?:[kmshMGT]|[KMGT][iB])$/

/** Characters that JSON allows in a string, and that YAML forbids or takes for line breaks. */
export const UNPRINTABLE = /[\x7f-\x9f\u2028\u2029\ufeff\ufffe\uffff]/g

/** The lines of a value in block style. */
export function printBlock(value: unknown): string[] {
  if (!hasMembers(value)) return [printScalar(value)]
  if (isList(value)) {
    return value.flatMap((item) =>
      printBlock(item).map((line, i) => (i === 0 ? '- ' : '  ') + line),
    )
  }
  return Object.entries(value).flatMap(([key, member]) =>
    hasMembers(member)
      ? [`${printScalar(key)}:`, ...printBlock(member).map((line) => `  ${line}`)]
      : `${printScalar(key)}: ${printScalar(member)}`,
  )
}

/** A value on one line. */
export function printFlow(value: unknown): string {
  // Older parsers refuse an unquoted colon within brackets.
  if (typeof value === 'string' && value.includes(':')) return quote(value)
  if (!hasMembers(value)) return printScalar(value)
  return isList(value) ? `[${printMembers(value)}]` : `{ ${printMembers(value)} }`
}

/** The members of a list or a mapping in flow style, without the brackets. */
export function printMembers(value: object): string {
  if (isList(value)) return value.map(printFlow).join(', ')
  return Object.entries(value)
    .map((pair) => pair.map(printFlow).join(': '))
    .join(', ')
}

export function hasMembers(value: unknown): value is object {
  return (isList(value) || isPlainMapping(value)) && Object.keys(value).length > 0
}

function printScalar(value: unknown): string {
  if (value instanceof TypedNumber) return value.text
  if (typeof value !== 'string') return JSON.stringify(value)
  return PLAIN.test(value) && resolvePlain(value) === value ? value : quote(value)
}

function quote(text: string): string {
  return JSON.stringify(text).replace(UNPRINTABLE, unicodeEscaped)
}
