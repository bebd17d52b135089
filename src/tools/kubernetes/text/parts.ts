/** Parses a document in parts: at once, or item by item if it is a large List. Pure. */
import { isList, isPlainMapping, type Mapping } from '../model/values.ts'
import { parseJsonObject } from './json.ts'
import {
  MAX_ALIASED_LIST_BYTES,
  MAX_OBJECT_BYTES,
  MAX_YAML_BYTES,
  UnreadableError,
} from './limits.ts'
import type { Numbers } from './scalars.ts'
import { splitItems, type Items } from './split.ts'
import { parseYaml, valueOf } from './yaml.ts'

const LARGE_LIST_BYTES = 100_000

export type Mapper = (object: unknown, position: number) => unknown

export function parse(bytes: Buffer, numbers: Numbers): unknown {
  const json =
    bytes.length > MAX_OBJECT_BYTES ? undefined : parseJsonObject(bytes.toString(), numbers)
  if (json !== undefined) return json
  if (bytes.length <= MAX_YAML_BYTES) return valueOf(parseYaml(bytes.toString()), numbers)
  const limit = `${MAX_YAML_BYTES / 1e6} MB (${MAX_OBJECT_BYTES / 1e6} MB in valid JSON)`
  throw new UnreadableError(`an object, or an incomplete List, is above the limit of ${limit}`)
}

export interface LargeList extends Items {
  /** The List's fields other than `items`. */
  readonly fields: Mapping
}

export function splitLargeList(bytes: Buffer): LargeList | undefined {
  if (bytes.length < LARGE_LIST_BYTES) return undefined
  if (bytes.length <= MAX_ALIASED_LIST_BYTES && /[\s[,]\*\w/.test(bytes.toString()))
    return undefined
  const split = splitItems(bytes)
  if (split === undefined || split.head.length + split.tail.length > LARGE_LIST_BYTES)
    return undefined
  try {
    const rest = parse(Buffer.concat([split.head, split.tail]), 'as-typed')
    if (!isListObject(rest)) return undefined
    const { items, ...fields } = rest
    return isList(items) && items.length > 0 ? undefined : { ...split, fields }
  } catch (error) {
    // Parsing the whole document reports the error, with its line.
    if (error instanceof UnreadableError) return undefined
    throw error
  }
}

function isListObject(value: unknown): value is Mapping {
  return isPlainMapping(value) && typeof value.kind === 'string' && value.kind.endsWith('List')
}

/**
 * Replaces each object in a parsed part with the result of `map`. If the part is an item of a large
 * List, `list` is that List.
 */
export function mapObjects(part: unknown, list: LargeList | undefined, map: Mapper): unknown {
  let position = 0
  const visit = (value: unknown, parent: Mapping | undefined): unknown => {
    if (isListObject(value) && isList(value.items)) {
      return { ...value, items: value.items.map((item) => visit(item, value)) }
    }
    // In a PodList from the API server, the items have no kind.
    const kind = parent === undefined ? '' : String(parent.kind).replace(/List$/, '')
    const inherits = kind !== '' && isPlainMapping(value) && value.kind === undefined
    const object = inherits ? { apiVersion: parent?.apiVersion ?? null, kind, ...value } : value
    const mapped = map(object, position++)
    return mapped === object ? value : mapped
  }
  if (list === undefined) return part === null ? part : visit(part, undefined)
  // An item in block style includes its dash, so it parses as a list with one element.
  return isList(part) ? part.map((item) => visit(item, list.fields)) : visit(part, list.fields)
}
