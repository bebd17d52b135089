/** Writes manifests with some of their objects changed. Pure. */
import { StringDecoder } from 'node:string_decoder'
import type { Manifest } from '../inject/workload.ts'
import { blockAt, editYaml, keepNumbers } from './edit.ts'
import { parseJsonObject } from './json.ts'
import type { Input, InputPosition } from './objects.ts'
import { mapObjects, parse, splitLargeList, type Mapper } from './parts.ts'
import { UNPRINTABLE } from './print.ts'
import { isEmpty, isFlow, splitDocuments } from './split.ts'
import { parseYaml, valueOf } from './yaml.ts'

export type Edit = (object: Manifest) => Manifest

/**
 * Writes inputs that `readObjects` has accepted as one YAML stream, without its empty documents.
 */
export function* writeObjects(
  inputs: readonly Input[],
  edits: ReadonlyMap<InputPosition, Edit>,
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

/**
 * Writes one document with its edits. JSON, and a large List in flow style, become YAML in block
 * style.
 */
function* writeDocument(
  bytes: Buffer,
  editOf: (part: number) => Mapper | undefined,
): Generator<string, undefined> {
  const list = splitLargeList(bytes)
  const converts =
    list === undefined ? parseJsonObject(bytes.toString(), 'values') !== undefined : isFlow(bytes)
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

/**
 * Whether the document may be JSON with characters or escapes that kubectl's YAML parser refuses.
 */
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
