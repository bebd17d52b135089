/** Reads the Kubernetes objects of files one at a time, and writes the files with changed objects. Pure. */
import { StringDecoder } from 'node:string_decoder'
import { readManifest, type Manifest } from '../inject/workload.ts'
import { isList, isMapping, type Mapping } from '../model/values.ts'
import { blockAt, editYaml, keepNumbers } from './edit.ts'
import { parseJson } from './json.ts'
import {
  MAX_ALIASED_LIST_BYTES,
  MAX_OBJECT_BYTES,
  MAX_YAML_BYTES,
  UnreadableError,
} from './limits.ts'
import { UNPRINTABLE } from './print.ts'
import type { Numbers } from './scalars.ts'
import { isEmpty, isFlow, lineOf, splitDocuments, splitItems, type Items } from './split.ts'
import { parseYaml, valueOf } from './yaml.ts'

export interface Input {
  /** For messages. */
  readonly name: string
  /** UTF-8. */
  readonly bytes: Buffer
  /** Whether it may be without a document, as one file of a directory may. */
  readonly mayBeEmpty?: boolean
}

/**
 * Where an object is: its document in the whole input, its part of the document, and its position in
 * that part. A part is parsed at once. It is the document, or one item of a large List.
 */
export type Place = `${number}/${number}/${number}`

export type Edit = (object: Manifest) => Manifest

const MAX_ERRORS = 20
const LARGE_LIST_BYTES = 100_000

/**
 * Calls `visit` for each object, also within Lists. Returns the errors, including those that it returns. An empty
 * input is an error, unless the caller takes `warnings`.
 */
export function readObjects(
  inputs: readonly Input[],
  visit: (object: Manifest, place: Place) => string | undefined,
  warnings?: string[],
): string[] {
  const errors: string[] = []
  const aboutEmpty = warnings ?? errors
  let document = 0
  for (const input of inputs) {
    const first = document
    for (const { bytes } of splitDocuments(input.bytes)) {
      if (isEmpty(bytes)) continue
      const list = splitLargeList(bytes)
      let part = 0
      for (const text of list?.items ?? [bytes]) {
        const found = readPart(input, text, list, (object, i) =>
          visit(object, `${document}/${part}/${i}`),
        )
        errors.push(...found.slice(0, MAX_ERRORS).map((error) => `${input.name}: ${error}`))
        if (errors.length >= MAX_ERRORS) return [...errors, 'the rest of the input was not read']
        part++
      }
      document++
    }
    const isAllEmpty = document === 0 && input === inputs.at(-1)
    if (isAllEmpty || (document === first && input.mayBeEmpty !== true)) {
      aboutEmpty.push(`${input.name}: is empty; if a command wrote it, check whether that failed`)
    }
  }
  return errors
}

function readPart(
  input: Input,
  bytes: Buffer,
  list: LargeList | undefined,
  visit: (object: Manifest, position: number) => string | undefined,
): string[] {
  const errors: string[] = []
  try {
    mapObjects(parse(bytes, 'values'), list, (value, position) => {
      const read = readManifest(value)
      const error = 'error' in read ? read.error : visit(read.object, position)
      if (error !== undefined) errors.push(error)
      return value
    })
  } catch (error) {
    if (!(error instanceof UnreadableError)) throw error
    const line = lineOf(input.bytes, bytes) + error.line
    errors.push(`${error.message} at line ${line}, column ${error.column}; correct it there`)
  }
  return errors
}

/** Writes inputs that `readObjects` has accepted as one YAML stream, without its empty documents. */
export function* writeObjects(
  inputs: readonly Input[],
  edits: ReadonlyMap<Place, Edit>,
): Generator<string, undefined> {
  // The documents and parts that have edits.
  const edited = new Set(
    [...edits.keys()].flatMap((place) => [place.replace(/\/.*/, ''), place.replace(/\/\d+$/, '')]),
  )
  let document = 0
  for (const input of inputs) {
    for (const { marker, bytes } of splitDocuments(input.bytes)) {
      if (isEmpty(bytes)) {
        for (const [comment] of (marker + bytes.toString()).matchAll(/#.*\r?/g))
          yield `${comment}\n`
        continue
      }
      const editOf = (part: number): Mapper | undefined => {
        if (!edited.has(`${document}/${part}`)) return undefined
        return (object, i) => edits.get(`${document}/${part}/${i}`)?.(object as Manifest) ?? object
      }
      const isEdited = edited.has(`${document}`)
      if (!isEdited && inputs.length === 1 && bytes.length === input.bytes.length) {
        yield* copy(bytes)
        return
      }
      const chunks = isEdited || isOnlyJson(bytes) ? writeDocument(bytes, editOf) : copy(bytes)
      const first = chunks.next().value ?? ''
      if (marker !== '') yield endLine(marker)
      // kubectl reads its whole input as JSON if that starts with a brace.
      else if (document > 0 || /^\s*\{/.test(first)) yield '---\n'
      yield first
      yield* chunks
      document++
    }
  }
}

type Mapper = (object: unknown, position: number) => unknown

/** JSON becomes YAML in block style. So does a large List in flow style. */
function* writeDocument(
  bytes: Buffer,
  editOf: (part: number) => Mapper | undefined,
): Generator<string, undefined> {
  const list = splitLargeList(bytes)
  const converts =
    list === undefined ? parseJson(bytes.toString(), 'values') !== undefined : isFlow(bytes)
  if (list !== undefined)
    yield converts ? `${blockAt(list.fields, 0)}items:\n` : list.head.toString()
  let part = 0
  for (const text of list?.items ?? [bytes]) {
    const edit = editOf(part++)
    if (converts) {
      const typed = parse(text, 'as-typed')
      const value = edit ? keepNumbers(mapObjects(parse(text, 'values'), list, edit), typed) : typed
      yield list === undefined ? blockAt(value, 0) : blockAt([value], 2)
    } else if (edit) {
      const syntax = parseYaml(text.toString())
      yield editYaml(syntax, mapObjects(valueOf(syntax, 'values'), list, edit))
    } else yield endLine(text.toString())
  }
  if (list !== undefined && !converts) yield endLine(list.tail.toString())
}

/** Whether the document may be JSON with characters or escapes that kubectl's YAML parser refuses. */
function isOnlyJson(bytes: Buffer): boolean {
  if (!isFlow(bytes)) return false
  if (['\\/', '\\ud', '\\uD'].some((escape) => bytes.includes(escape))) return true
  for (const chunk of copy(bytes)) if (chunk.search(UNPRINTABLE) >= 0) return true
  return false
}

const CHUNK_BYTES = 65_536

function* copy(bytes: Buffer): Generator<string, undefined> {
  const decoder = new StringDecoder()
  for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
    const chunk = decoder.write(bytes.subarray(at, at + CHUNK_BYTES))
    yield at + CHUNK_BYTES < bytes.length ? chunk : endLine(chunk)
  }
}

const endLine = (text: string) => (text === '' || text.endsWith('\n') ? text : `${text}\n`)

function parse(bytes: Buffer, numbers: Numbers): unknown {
  const json = bytes.length > MAX_OBJECT_BYTES ? undefined : parseJson(bytes.toString(), numbers)
  if (json !== undefined) return json
  if (bytes.length <= MAX_YAML_BYTES) return valueOf(parseYaml(bytes.toString()), numbers)
  const limit = `${MAX_YAML_BYTES / 1e6} MB (${MAX_OBJECT_BYTES / 1e6} MB in valid JSON)`
  throw new UnreadableError(`an object, or an incomplete List, is above the limit of ${limit}`)
}

interface LargeList extends Items {
  /** All but `items`. */
  readonly fields: Mapping
}

function splitLargeList(bytes: Buffer): LargeList | undefined {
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
  return isMapping(value) && typeof value.kind === 'string' && value.kind.endsWith('List')
}

/** Replaces each object in the value of a part. `list` is the List of which the part is an item. */
function mapObjects(part: unknown, list: LargeList | undefined, map: Mapper): unknown {
  let position = 0
  const visit = (value: unknown, parent: Mapping | undefined): unknown => {
    if (isListObject(value) && isList(value.items)) {
      return { ...value, items: value.items.map((item) => visit(item, value)) }
    }
    // In a PodList from the API server, the items have no kind.
    const kind = parent === undefined ? '' : String(parent.kind).replace(/List$/, '')
    const inherits = kind !== '' && isMapping(value) && value.kind === undefined
    const object = inherits ? { apiVersion: parent?.apiVersion ?? null, kind, ...value } : value
    const mapped = map(object, position++)
    return mapped === object ? value : mapped
  }
  if (list === undefined) return part === null ? part : visit(part, undefined)
  // With its dash, an item in block style is a list of one.
  return isList(part) ? part.map((item) => visit(item, list.fields)) : visit(part, list.fields)
}
