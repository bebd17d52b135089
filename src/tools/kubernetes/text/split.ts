/**
 * Finds the documents of a file, and the items of a List, without parsing them. Pure.
 *
 * A parsed document needs about a hundred times the memory of its text. All results are views of
 * the input, which is UTF-8.
 */

const byteOf = (character: string) => character.charCodeAt(0)
const LF = byteOf('\n')
const SPACE = byteOf(' ')
const QUOTE = byteOf('"')
const BACKSLASH = byteOf('\\')
const HASH = byteOf('#')
const DASH = byteOf('-')
const DOT = byteOf('.')
const OPEN_MAP = byteOf('{')
const CLOSE_MAP = byteOf('}')
const OPEN_LIST = byteOf('[')
const CLOSE_LIST = byteOf(']')

export interface Document {
  /** The `---` line before the document, including its comment. Empty if there is none. */
  readonly marker: string
  readonly bytes: Buffer
}

const MARKER = /^\ufeff?(---|\.\.\.)(?=[\s#]|$)[ \t]*(#.*)?\r?\n?/
const BOM = Buffer.from('\ufeff')

export function* splitDocuments(file: Buffer): Generator<Document> {
  let [marker, start] = ['', 0]
  for (let at = 0; at < file.length; at = nextLine(file, at)) {
    const first = file[at]
    if (first !== BOM[0] && !((first === DASH || first === DOT) && file[at + 1] === first)) continue
    const [found, kind] = MARKER.exec(file.toString('utf8', at, nextLine(file, at))) ?? []
    if (found === undefined) continue
    yield* splitJsonStream(marker, file.subarray(start, at))
    marker = kind === '---' ? found.trimStart() : ''
    start = at + Buffer.byteLength(found)
  }
  yield* splitJsonStream(marker, file.subarray(start))
}

/** Splits concatenated JSON objects, which kubectl and jq print without a separator. */
function* splitJsonStream(marker: string, text: Buffer): Generator<Document> {
  // Files that were joined may each have a byte order mark.
  let rest = { marker, bytes: text.subarray(BOM.equals(text.subarray(0, 3)) ? 3 : 0) }
  while (isFlow(rest.bytes)) {
    const { bytes } = rest
    const next = skipSpace(bytes, skipValue(bytes, skipSpace(bytes, 0)))
    const isJson = bytes[skipSpace(bytes, skipSpace(bytes, 0) + 1)] === QUOTE
    if (!isJson || bytes[next] !== OPEN_MAP) break
    yield { ...rest, bytes: bytes.subarray(0, next) }
    rest = { marker: '', bytes: bytes.subarray(next) }
  }
  yield rest
}

/** Whether the document is JSON, or YAML in flow style. */
export function isFlow(bytes: Buffer): boolean {
  return bytes[skipSpace(bytes, 0)] === OPEN_MAP
}

/** Whether the document has only comments and directives, or is null. */
export function isEmpty(bytes: Buffer): boolean {
  let at = skipSpace(bytes, 0)
  while (bytes[at] === HASH || bytes.toString('latin1', at, at + 5) === '%YAML') {
    at = skipSpace(bytes, nextLine(bytes, at))
  }
  return bytes.length - at < 16 && /^(null|~)?\s*$/.test(bytes.toString('latin1', at))
}

/**
 * A document that is split around its top-level `items`. Head and tail together are the document
 * without any item.
 */
export interface Items {
  readonly head: Buffer
  /** In block style, each item includes its dash. */
  readonly items: Iterable<Buffer>
  readonly tail: Buffer
}

export function splitItems(bytes: Buffer): Items | undefined {
  const bounds = isFlow(bytes) ? flowItems(bytes) : blockItems(bytes)
  if (bounds.length < 2) return undefined
  function* items() {
    for (const [i, start] of bounds.slice(0, -1).entries()) {
      yield bytes.subarray(
        start,
        bytes[start] === OPEN_MAP ? skipValue(bytes, start) : bounds[i + 1],
      )
    }
  }
  return { head: bytes.subarray(0, bounds[0]), items: items(), tail: bytes.subarray(bounds.at(-1)) }
}

/** The start of each item, and the end of the last. */
function blockItems(bytes: Buffer): number[] {
  let at = 0
  const isKey = () =>
    (bytes[at] === byteOf('i') || bytes[at + 1] === byteOf('i')) &&
    /^["']?items["']?:\s*(#.*\s*)?$/.test(bytes.toString('latin1', at, nextLine(bytes, at)))
  while (at < bytes.length && !isKey()) at = nextLine(bytes, at)
  const bounds: number[] = []
  let column: number | undefined
  for (at = nextLine(bytes, at); at < bytes.length; at = nextLine(bytes, at)) {
    let content = at
    while (bytes[content] === SPACE) content++
    if (bytes[content] === HASH || isSpace(bytes[content])) continue
    column ??= content - at
    if (content - at > column) continue
    if (content - at < column || bytes[content] !== DASH || !isSpace(bytes[content + 1])) break
    bounds.push(at)
  }
  return [...bounds, at]
}

function flowItems(bytes: Buffer): number[] {
  let at = skipSpace(bytes, 0) + 1
  const isKey = () =>
    /[\s,{]"?items"?\s*:\s*$/.test(bytes.toString('latin1', Math.max(0, at - 64), at))
  while (at < bytes.length && !(bytes[at] === OPEN_LIST && isKey())) at = skipValue(bytes, at)
  const bounds: number[] = []
  for (at = skipSpace(bytes, at + 1); bytes[at] === OPEN_MAP; at = skipSpace(bytes, at + 1)) {
    bounds.push(at)
    at = skipSpace(bytes, skipValue(bytes, at))
    if (bytes[at] !== byteOf(',')) break
  }
  return bytes[at] === CLOSE_LIST ? [...bounds, at] : []
}

/** Skips a JSON string, object or array, or else one byte. */
function skipValue(bytes: Buffer, start: number): number {
  let [at, depth] = [start, 0]
  do {
    const byte = bytes[at++]
    if (byte === OPEN_MAP || byte === OPEN_LIST) depth++
    else if (byte === CLOSE_MAP || byte === CLOSE_LIST) depth--
    else if (byte === QUOTE) {
      while (at < bytes.length && bytes[at] !== QUOTE) at += bytes[at] === BACKSLASH ? 2 : 1
      at++
    }
  } while (depth > 0 && at < bytes.length)
  return at
}

const isSpace = (byte: number | undefined) =>
  byte === SPACE || byte === LF || byte === 9 || byte === 13

function skipSpace(bytes: Buffer, start: number): number {
  let at = start
  while (isSpace(bytes[at])) at++
  return at
}

function nextLine(bytes: Buffer, at: number): number {
  const end = bytes.indexOf(LF, at)
  return end < 0 ? bytes.length : end + 1
}

/** The line of `file` on which `view` starts, from 1. */
export function lineOf(file: Buffer, view: Buffer): number {
  const before = file.subarray(0, view.byteOffset - file.byteOffset)
  let line = 1
  for (let at = before.indexOf(LF); at >= 0; at = before.indexOf(LF, at + 1)) line++
  return line
}
