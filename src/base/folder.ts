/**
 * Creates a directory and its missing parents. Node's recursive `mkdir` never returns below a
 * directory that allows no new entries, such as /proc, or a mount whose source was deleted. It would
 * keep the threads that the backup of a deleted store needs.
 */
import { mkdirSync, statSync } from 'node:fs'
import { mkdir, stat } from 'node:fs/promises'
import { dirname } from 'node:path'

/** How long a start waits for a directory. A hanging disk must not block it. */
export const FOLDER_WITHIN_MS = 1_000

export async function makeFolder(folder: string): Promise<void> {
  const isThere = () =>
    stat(folder)
      .then((found) => found.isDirectory())
      .catch(() => false)
  if (await isThere()) return
  if (dirname(folder) !== folder) await makeFolder(dirname(folder))
  try {
    await mkdir(folder)
  } catch (error) {
    // Another thread or process may have been faster.
    if (!(await isThere())) throw error
  }
}

/** Like `makeFolder`, but synchronous. Returns the topmost directory that it created, if any. */
export function makeFolderSync(folder: string): string | undefined {
  const isThere = () => statSync(folder, { throwIfNoEntry: false })?.isDirectory() === true
  if (isThere()) return undefined
  const topmost = folder === dirname(folder) ? undefined : makeFolderSync(dirname(folder))
  try {
    mkdirSync(folder)
  } catch (error) {
    if (!isThere()) throw error
  }
  return topmost ?? folder
}
