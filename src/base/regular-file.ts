import { statSync } from 'node:fs'
import { readFile, stat } from 'node:fs/promises'
import { decodeText, tooLarge } from './text-file.ts'

/** The limit for configuration, certificate and key files. */
export const MAX_FILE_BYTES = 4_000_000

/**
 * Reads a text file, but rejects pipes and character devices. Reading those could block a thread of
 * Node's small pool forever, and keep the process from exiting.
 */
export async function readRegularFile(path: string, options?: { fatal: boolean }): Promise<string> {
  const found = await stat(path)
  if (found.isFIFO() || found.isCharacterDevice()) {
    throw new Error('it is a pipe or a device, and the proxy reads it again while it runs')
  }
  if (found.size > MAX_FILE_BYTES) throw tooLarge(MAX_FILE_BYTES)
  return decodeText(await readFile(path), options)
}

/** Reads a certificate or key file, whose values are ASCII. */
export function readAsciiFile(path: string): Promise<string> {
  return readRegularFile(path, { fatal: false })
}

/** For a file that SQLite or a synchronous call will open. Opening a named pipe can block forever. */
export function isPipe(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isFIFO() === true
}
