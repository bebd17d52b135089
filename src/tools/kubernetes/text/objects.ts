/** Reads the Kubernetes objects of files, one at a time. Pure. */
import { readManifest, type Manifest } from '../inject/workload.ts'
import { UnreadableError } from './limits.ts'
import { mapObjects, parse, splitLargeList, type LargeList } from './parts.ts'
import { isEmpty, lineOf, splitDocuments } from './split.ts'

export interface Input {
  /** The input's name in messages. */
  readonly name: string
  /** UTF-8. */
  readonly bytes: Buffer
  /** Whether the input may contain no document, as one file of a directory may. */
  readonly mayBeEmpty?: boolean
}

/**
 * An object's location: the index of its document in the whole input, of its part in the document,
 * and of the object in that part. A part is the unit of parsing: a whole document, or one item of a
 * large List.
 */
export type InputPosition = `${number}/${number}/${number}`

const MAX_ERRORS = 20

/**
 * Calls `visit` for each object, including those in Lists. Returns the errors, including those that
 * `visit` returns. An empty input is an error, or a warning if the caller passes `warnings`.
 */
export function readObjects(
  inputs: readonly Input[],
  visit: (object: Manifest, place: InputPosition) => string | undefined,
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
  let start: number | undefined
  try {
    mapObjects(parse(bytes, 'values'), list, (value, position) => {
      const read = readManifest(value)
      const error =
        'error' in read
          ? `${read.error} (from line ${(start ??= lineOf(input.bytes, bytes))})`
          : visit(read.object, position)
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
