import { readFile, stat } from 'node:fs/promises'

/**
 * Reads a file while the process runs. A pipe could stay silent, and a device never end. One of the few
 * threads that Node has would then wait for it for ever, and the process could not end. So they are refused.
 */
export async function readRegularFile(path: string): Promise<string> {
  const found = await stat(path)
  if (found.isFIFO() || found.isCharacterDevice()) {
    throw new Error('it is a pipe or a device, and the proxy reads it again while it runs')
  }
  return readFile(path, 'utf8')
}
