/** Reads text as editors and shells save it: UTF-8, or UTF-16 with a byte order mark. */
import { readSync } from 'node:fs'
import { withFile } from './with-file.ts'

/** The encoding that a byte order mark states. Without one, it is UTF-8. */
export function encodingOf([first, second]: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  if (first === 0xff && second === 0xfe) return 'utf-16le'
  return first === 0xfe && second === 0xff ? 'utf-16be' : 'utf-8'
}

/** The error for bytes that are not valid in the file's encoding, or for a NUL. */
export const NOT_TEXT = new Error(
  'it is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8',
)

/**
 * Removes the byte order mark. Throws `NOT_TEXT`. Without `fatal`, invalid bytes become U+FFFD. That
 * is for formats that check their values, such as PEM, so that a comment may have any encoding.
 */
export function decodeText(bytes: Uint8Array, options = { fatal: true }): string {
  let text: string
  try {
    text = new TextDecoder(encodingOf(bytes), options).decode(bytes)
  } catch {
    throw NOT_TEXT
  }
  if (text.includes('\0')) throw NOT_TEXT
  return text
}

/** Reads a file or a pipe. Throws as soon as it has read more than `maxBytes`. */
export function readTextFile(path: string, maxBytes: number, options?: { fatal: boolean }): string {
  return withFile(path, 'r', (file) => {
    const chunks: Buffer[] = []
    const buffer = Buffer.allocUnsafe(65_536)
    for (let total = 0; total <= maxBytes;) {
      const length = readSync(file, buffer)
      if (length === 0) return decodeText(Buffer.concat(chunks), options)
      chunks.push(Buffer.from(buffer.subarray(0, length)))
      total += length
    }
    throw tooLarge(maxBytes)
  })
}

export function tooLarge(maxBytes: number): Error {
  return new Error(`it is larger than the limit of ${maxBytes / 1_000_000} MB`)
}
