/** Parses JSON, which is many times faster than parsing it as YAML. Pure. */
import { isPlainMapping } from '../model/values.ts'
import { MAX_DEPTH, TOO_DEEP, UnreadableError } from './limits.ts'
import { TypedNumber, type Numbers } from './scalars.ts'

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[-+.\deE]*/g
/**
 * The key of a temporary mapping that wraps a number's source text. Node 20 does not pass that text
 * to a reviver.
 */
const NUMBER = '\0number'

/** Undefined if `text` is not a JSON object. It may still be YAML in flow style. */
export function parseJsonObject(text: string, numbers: Numbers): unknown {
  if (!/^\s*\{/.test(text)) return undefined
  let value: unknown
  try {
    value = JSON.parse(text)
  } catch {
    return undefined
  }
  if (isDeeper(value, MAX_DEPTH)) throw new UnreadableError(TOO_DEEP)
  if (numbers === 'values') return value
  const marked = text.replace(STRING_OR_NUMBER, (token) =>
    token.startsWith('"') || String(Number(token)) === token
      ? token
      : JSON.stringify({ [NUMBER]: token }),
  )
  if (marked === text) return value
  return JSON.parse(marked, (_, member: unknown) =>
    isPlainMapping(member) && typeof member[NUMBER] === 'string'
      ? new TypedNumber(member[NUMBER])
      : member,
  )
}

function isDeeper(value: unknown, levels: number): boolean {
  if (typeof value !== 'object' || value === null) return false
  return levels === 0 || Object.values(value).some((member) => isDeeper(member, levels - 1))
}
