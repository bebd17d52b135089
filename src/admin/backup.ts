import { randomUUID } from 'node:crypto'
import { access, open, readdir, rm, type FileHandle } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import type { Readable } from 'node:stream'
import type { EmbeddedStore } from '../core/store/store.ts'

export interface Backup {
  readonly size: number
  /** Closing this stream frees the copy. */
  readonly content: Readable
}

/**
 * Copies the store to a file in `folder`, and opens it for reading. The file is unlinked at once,
 * so nothing is left behind if the reader fails. Rejects with a `StoreError`.
 */
export async function createBackup(store: EmbeddedStore, folder: string): Promise<Backup> {
  // A relative path fails once the working directory is deleted. The absolute path then still
  // works, because the admin socket was reopened there.
  const found = await access(folder).then(
    () => folder,
    () => resolve(folder),
  )
  const path = join(found, `${PREFIX}${randomUUID()}`)
  let file: FileHandle
  try {
    await store.backup(path)
    file = await open(path)
  } finally {
    await rm(path, { force: true })
  }
  const { size } = await file.stat()
  return { size, content: file.createReadStream() }
}

/**
 * Removes the copies that a crash left behind. The caller must be the only user of the directory.
 */
export async function removeStaleBackups(folder: string): Promise<void> {
  const left = (await readdir(folder)).filter((name) => name.startsWith(PREFIX))
  for (const name of left) await rm(join(folder, name), { force: true })
}

const PREFIX = '.backup-'
