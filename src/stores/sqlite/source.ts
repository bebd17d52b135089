/** Opens the file that `store migrate` copies. */
import { accessSync, constants, existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { messageOf } from '../../base/errors.ts'
import { StoreError, type StoreEvents } from '../../core/store/store.ts'
import { locateStore } from '../migrations/sqlite/location.ts'
import { peekFormat } from './format.ts'
import { copyWritable } from './offline.ts'
import { SqliteStore } from './sqlite.ts'
import { walOf } from './wal.ts'

export interface SourceFile {
  readonly store: SqliteStore
  close(): Promise<void>
}

/** Rejects with a `StoreError`. */
export async function openSource(path: string, events: StoreEvents): Promise<SourceFile> {
  const located = locateStore(path).path
  // Opening a file changes it, and a backup must stay as it is.
  const folder = peekFormat(located)?.copy === 'backup' ? copyBackup(located) : undefined
  const removeCopy = () => {
    if (folder !== undefined) rmSync(folder, { recursive: true, force: true })
  }
  // The copy has the sealing key, so it must not outlast a signal either.
  if (folder !== undefined) process.once('exit', removeCopy)
  const opened = folder === undefined ? path : join(folder, NAME)
  const store = await SqliteStore.open({ path: opened, create: false, opener: 'recovery' }, events)
  return { store, close: () => store.close().finally(removeCopy) }
}

const NAME = 'backup.db'

/** Returns a new private folder, which has the copy. */
function copyBackup(path: string): string {
  let folder: string | undefined
  try {
    // A container may have no writable temporary directory, and a backup may be read-only.
    const parent = isWritable(tmpdir()) ? tmpdir() : dirname(path)
    folder = mkdtempSync(join(parent, 'fencing-proxy-'))
    copyWritable(path, join(folder, NAME))
    if (existsSync(walOf(path))) copyWritable(walOf(path), walOf(join(folder, NAME)))
    return folder
  } catch (error) {
    if (folder !== undefined) rmSync(folder, { recursive: true, force: true })
    throw new StoreError({
      fact: `no temporary copy of the backup ${path} can be made. Nothing was changed`,
      notes: [`Cause: ${messageOf(error)}`],
      steps: [{ text: 'Set TMPDIR to a directory with enough space, and repeat this command.' }],
    })
  }
}

function isWritable(folder: string): boolean {
  try {
    accessSync(folder, constants.W_OK)
    return true
  } catch {
    return false
  }
}
