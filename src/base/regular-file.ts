import { readFile, stat } from 'node:fs/promises'

/**
 * Reads a file, but rejects pipes and character devices. Reading those could block a thread of Node's
 * small pool forever, and keep the process from exiting.
 */
export async function readRegularFile(path: string): Promise<string> {
  const found = await stat(path)
  if (found.isFIFO() || found.isCharacterDevice()) {
    throw new Error('it is a pipe or a device, and the proxy reads it again while it runs')
  }
  return readFile(path, 'utf8')
}
