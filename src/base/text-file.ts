/** Reads text as editors and shells save it: UTF-8 or UTF-16, with or without a byte order mark. */
import { closeSync, openSync, readSync } from 'node:fs'

export type Encoding = 'utf-8' | 'utf-16le' | 'utf-16be'

/** Detects the encoding from the first two bytes, as YAML does (YAML 1.2, section 5.2). */
export function encodingOf([first, second]: Uint8Array): Encoding {
  if (second === undefined) return 'utf-8'
  if ((first === 0xff && second === 0xfe) || (first !== 0 && second === 0)) return 'utf-16le'
  if ((first === 0xfe && second === 0xff) || (first === 0 && second !== 0)) return 'utf-16be'
  return 'utf-8'
}

/** Removes the byte order mark. Invalid bytes become U+FFFD. */
export function decodeText(bytes: Uint8Array): string {
  return new TextDecoder(encodingOf(bytes)).decode(bytes)
}

/** Reads a file or a pipe. Throws as soon as it has read more than `maxBytes`. */
export function readTextFile(path: string, maxBytes: number): string {
  const file = openSync(path, 'r')
  try {
    const chunks: Buffer[] = []
    const buffer = Buffer.allocUnsafe(65_536)
    for (let total = 0; total <= maxBytes;) {
      const length = readSync(file, buffer)
      if (length === 0) return decodeText(Buffer.concat(chunks))
      chunks.push(Buffer.from(buffer.subarray(0, length)))
      total += length
    }
    throw tooLarge(maxBytes)
  } finally {
    closeSync(file)
  }
}

export function tooLarge(maxBytes: number): Error {
  return new Error(`it is larger than the limit of ${maxBytes / 1_000_000} MB`)
}
