/**
 * Functions that `restore`, `store resume` and `store migrate` share. Everything here blocks.
 */
import { chmodSync, copyFileSync, existsSync } from 'node:fs'
import type { Database } from 'better-sqlite3'
import { maxSilenceMsOf } from '../../core/store/metadata.ts'
import { DiskError } from '../../core/store/store.ts'
import { MODE, type OpenedFile } from './file.ts'
import { StoreFileError } from './file-errors.ts'
import { walOf } from './wal.ts'

/** Deletes all leases and the sealing key. The next start creates a new key. */
export const END_LEASES = 'DELETE FROM leases; DELETE FROM sealing_key'

/** How long writes may still take effect: the longest time in the metadata of any recorded run. */
export function longestSilenceMs(db: Database): number {
  // Read `run` too: the last run is in `earlier_runs` only if the store recorded that it had writes
  // in flight.
  const runs = db
    .prepare<[], string | null>('SELECT about FROM run UNION SELECT about FROM earlier_runs')
    .pluck()
    .all()
  return Math.max(...runs.map((about) => maxSilenceMsOf(about ?? '')))
}

/** Marks the tokens of a copy as spent, because they may have been spent since it was made. */
export const SPEND_TOKENS = "UPDATE marks SET spent_by = 'restore' WHERE spent_by IS NULL"

/** A plain copy would inherit the mode of a read-only backup. */
export function copyWritable(from: string, to: string): void {
  copyFileSync(from, to)
  chmodSync(to, MODE)
}

/** Records a clean stop. Opening the store has already moved all presences to `left_behind`. */
export function closeStore(db: Database): void {
  db.exec('UPDATE run SET clean = 1, complete = 1')
  db.close()
}

/** Calls `use` with a store that was just opened, and then closes it. */
export function withOpened<T>({ db }: OpenedFile, use: (db: Database) => T): T {
  try {
    return use(db)
  } finally {
    closeStore(db)
  }
}

/**
 * Call it before the main file of a closed draft becomes the store. If closing cannot move the
 * `-wal` into the main file, SQLite reports nothing, and only leaves the `-wal` there.
 */
export function checkIsWhole(draft: string, store: string): void {
  if (!existsSync(walOf(draft))) return
  throw new DiskError(
    `the disk of the store ${store} is full or has failed, so the new store was not written; free some space or check the disk, and repeat this command`,
  )
}

/**
 * Whether the error means that marks may be lost, so that the file may be replaced. A file of
 * another program or version may be intact, and must not be replaced.
 */
export function isLoss(error: unknown): error is StoreFileError {
  return (
    error instanceof StoreFileError && error.problem !== 'foreign' && error.problem !== 'unknown'
  )
}
