import { randomUUID } from 'node:crypto'
import { open, readdir, rm, type FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import type { EmbeddedStore } from '../store/store.ts'

export interface Backup {
  readonly size: number
  /** The copy is gone when this closes. */
  readonly content: Readable
}

/**
 * Copies the store to a file in `folder`, and opens that for reading. Its name is gone by then, so that nothing is
 * left behind, however the reader ends. Rejects with a `StoreError`.
 */
export async function createBackup(store: EmbeddedStore, folder: string): Promise<Backup> {
  const path = join(folder, `${PREFIX}${randomUUID()}`)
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

/** Removes what a crash has left of copies. Nobody else may use the folder. */
export async function removeStaleBackups(folder: string): Promise<void> {
  const left = (await readdir(folder)).filter((name) => name.startsWith(PREFIX))
  for (const name of left) await rm(join(folder, name), { force: true })
}

const PREFIX = '.backup-'
