/**
 * Reads one file of an API description, and finds the positions of its values for error messages.
 */
import { EVENT_ID, YAMLException, getScalarValue, parseEvents, type Event } from 'js-yaml'
import { messageOf } from '../../base/errors.ts'
import { readTextFile } from '../../base/text-file.ts'
import { isMapping } from '../../config/shape.ts'
import { plainWhitespace } from '../../config/whitespace.ts'
import { countTokens, MAX_BYTES, MAX_TOKENS } from './limits.ts'
import { YAML, loadYaml } from './yaml.ts'

/**
 * The message gives the error's location. It may quote the description, so sanitize it for a
 * terminal.
 */
export class DescriptionError extends Error {}

/** Computes its location only when the message is read, because that parses the file again. */
class NodeError extends DescriptionError {
  readonly #describe: () => string

  constructor(describe: () => string) {
    super()
    this.#describe = describe
  }

  override get message(): string {
    return this.#describe()
  }
}

export interface Source {
  readonly name: string
  readonly text: string
  readonly value: unknown
}

/** A value in a file. */
export interface Node {
  readonly source: Source
  readonly keys: readonly string[]
  readonly value: unknown
}

export function readSource(name: string): Source {
  let text: string
  try {
    text = readTextFile(name, MAX_BYTES)
  } catch (error) {
    throw new DescriptionError(`${name} cannot be read: ${messageOf(error)}`)
  }
  const tokens = countTokens(text)
  const tooLarge = `${name}: has more than the limit of ${MAX_TOKENS.yaml} tokens in YAML, or ${MAX_TOKENS.json} in JSON; remove its examples and schemas`
  if (tokens > MAX_TOKENS.json) throw new DescriptionError(tooLarge)
  try {
    return { name, text, value: JSON.parse(text) }
  } catch (error) {
    if (tokens > MAX_TOKENS.yaml) {
      const invalid = `${name}: not valid JSON: ${messageOf(error)}`
      throw new DescriptionError(/^\s*\{/.test(text) ? invalid : tooLarge)
    }
    // The YAML parser also finds the place of an error in JSON.
    return parseYaml(name, plainWhitespace(text))
  }
}

function parseYaml(name: string, written: string): Source {
  let loaded: ReturnType<typeof loadYaml>
  try {
    loaded = loadYaml(written)
  } catch (error) {
    if (!(error instanceof YAMLException)) throw error
    const { mark, reason } = error
    const place = mark === undefined ? name : `${name}:${mark.line + 1}:${mark.column + 1}`
    throw new DescriptionError(
      `${place}: not valid JSON or YAML: ${reason}${hintFor(written, reason)}`,
    )
  }
  const documents = loaded.documents.filter((document) => document !== null)
  if (documents.length > 1)
    throw new DescriptionError(
      `${name}: has ${documents.length} YAML documents; keep only the description`,
    )
  return { name, text: loaded.text, value: documents[0] }
}

/**
 * A hint about a merge key, a code fence or comments in JSON. The parser reports those at another
 * line, or does not identify them.
 */
function hintFor(text: string, reason: string): string {
  if (reason.startsWith('cannot merge mappings'))
    return '; give << a mapping to merge, or put the key << in quotes if it is an ordinary name'
  if (text.trimStart().startsWith('```')) return '; remove the Markdown code fence'
  return /^\s*(?:\/[/*]|\{[^]*\n[ \t]*\/[/*])/.test(text) ? '; JSON cannot have comments' : ''
}

/** The node below `node`. Its value is undefined if it is absent or null. */
export function child({ source, keys, value }: Node, key: string): Node {
  const has = typeof value === 'object' && value !== null && Object.hasOwn(value, key)
  const found = has ? (value as Record<string, unknown>)[key] : undefined
  return { source, keys: [...keys, key], value: found ?? undefined }
}

/**
 * Whether the node is absent, `{}` or `[]`. PHP and Lua write an empty mapping and an empty list
 * alike.
 */
function isEmpty({ value = [] }: Node): boolean {
  return typeof value === 'object' && Object.keys(value ?? []).length === 0
}

/** The entries of a mapping that may be absent. */
export function entriesOf(node: Node): [string, Node][] {
  if (isEmpty(node)) return []
  if (!isMapping(node.value)) throw errorAt(node, 'must be a mapping')
  return Object.keys(node.value).map((key) => [key, child(node, key)])
}

/** The items of a list that may be absent. */
export function itemsOf(node: Node): Node[] {
  if (isEmpty(node)) return []
  if (!Array.isArray(node.value)) throw errorAt(node, 'must be a list')
  return node.value.map((_, i) => child(node, String(i)))
}

/** Accepts numbers too, because people leave the quotes off `swagger: 2.0`. */
export function textOf(node: Node): string {
  const { value } = node
  if (typeof value === 'string' || typeof value === 'number') return String(value)
  throw errorAt(node, value === undefined ? 'is missing' : 'must be text')
}

export function optionalText(node: Node, key: string): string | undefined {
  const { value } = child(node, key)
  return typeof value === 'string' ? value : undefined
}

export function errorAt({ source, keys }: Node, message: string): DescriptionError {
  return new NodeError(() => {
    const offset = offsetOf(source.text, keys)
    const lines = source.text.slice(0, offset ?? 0).split(/\r\n?|\n/)
    const position = `:${lines.length}:${(lines.at(-1) ?? '').length + 1}`
    const place = source.name + (offset === undefined ? '' : position)
    return [place, keys.join('.'), message].filter(Boolean).join(': ')
  })
}

/**
 * The offset of the entry at `keys`, or else of its nearest ancestor. Undefined if the text cannot
 * be parsed as YAML, such as JSON that exceeds the limits for YAML.
 */
function offsetOf(text: string, keys: readonly string[]): number | undefined {
  if (countTokens(text) > MAX_TOKENS.yaml) return undefined
  let events: Event[]
  try {
    events = parseEvents(text, YAML)
  } catch {
    return undefined
  }
  let at = 1
  let offset = 0
  for (const key of keys) {
    const isMap = events[at]?.type === EVENT_ID.MAPPING
    if (!isMap && events[at]?.type !== EVENT_ID.SEQUENCE) break
    const entry = childrenAt(events, at).find((position, i) => {
      const event = events[position]
      if (!isMap) return String(i) === key
      return i % 2 === 0 && event?.type === EVENT_ID.SCALAR && getScalarValue(text, event) === key
    })
    if (entry === undefined) break
    const event = events[entry] as Event
    offset = Math.max(
      offset,
      'start' in event ? event.start : 'valueStart' in event ? event.valueStart : 0,
    )
    at = isMap ? entry + 1 : entry
  }
  return offset
}

/** The positions of the events that begin the keys, values or items of the collection at `at`. */
function childrenAt(events: readonly Event[], at: number): number[] {
  const positions: number[] = []
  for (let i = at + 1, depth = 0; depth >= 0 && i < events.length; i++) {
    const type = events[i]?.type
    if (type === EVENT_ID.POP) depth--
    else if (depth === 0) positions.push(i)
    if (type === EVENT_ID.MAPPING || type === EVENT_ID.SEQUENCE) depth++
  }
  return positions
}
