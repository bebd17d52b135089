/**
 * Records whether the store's main file contains all marks without its `-wal`. Everything here
 * blocks.
 *
 * A store that has lost its `-wal` looks intact to SQLite, but lacks its latest marks. So
 * `run.complete` records whether the main file is sufficient alone. We set it to 0 before each
 * checkpoint, which copies the 0 to the main file. Afterwards we set it to 1, which stays in the
 * `-wal` until the store is closed. A main file with 0 does not open without its `-wal`.
 *
 * Copies made through SQLite, such as our backups, have 1. A plain copy of the main file of a
 * running or crashed store has 0. The exception is an interrupted close, because SQLite may copy
 * the 1 before the marks.
 *
 * The disk can fail before the 1 is written. When the store is then closed, SQLite may still move
 * all pages to the main file and delete the `-wal`. A marker file then records that the main file
 * is complete. The marker contains the store's stamp (stamp.ts), so that it is not valid for a
 * later copy of the main file. If the disk has no space for the stamp, the marker stays empty, and
 * is valid for any main file.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import type { Database } from 'better-sqlite3'
import { STAMP } from './stamp.ts'
import { walOf } from './wal.ts'

export const MARKER_SUFFIX = '-complete'

/**
 * Ends a checkpoint, or repairs the flag after a failed one. Otherwise it writes nothing. It is the
 * first transaction in the `-wal` after a checkpoint, so it must not change the stamp.
 */
export const SET_COMPLETE = 'UPDATE run SET complete = 1 WHERE complete = 0'

/**
 * Moves the pages of the `-wal` to the main file. The `-wal` keeps its length, and is overwritten
 * from its start.
 */
export function checkpoint(db: Database): void {
  try {
    // Run all three statements in one call. A sudden exit can end the thread between two calls, and
    // would then close the store with `complete` at 0.
    db.exec(`${STAMP}, complete = 0; PRAGMA wal_checkpoint(PASSIVE); ${SET_COMPLETE}`)
  } catch (error) {
    trySetComplete(db)
    throw error
  }
}

/**
 * Closes a store that is known to have all its marks. Creates the marker if `run.complete` cannot
 * be set, for example on a full disk, and SQLite still moves the `-wal` into the main file.
 */
export function closeComplete(db: Database): void {
  const marker = trySetComplete(db) ? undefined : markerOf(db)
  const hadWal = existsSync(walOf(db.name))
  db.close()
  // SQLite deletes the `-wal` only after the main file has all of its pages on disk. If someone
  // else has deleted it, marks may be lost.
  const isWalMoved = hadWal && !existsSync(walOf(db.name))
  if (marker !== undefined && isWalMoved) createMarker(db.name, marker)
}

/** Sets `run.complete` again after a failed checkpoint. Returns false if the disk still fails. */
export function trySetComplete(db: Database): boolean {
  try {
    db.exec(SET_COMPLETE)
    return true
  } catch {
    return false
  }
}

export function hasMarker(db: Database): boolean {
  const path = db.name + MARKER_SUFFIX
  return existsSync(path) && ['', markerOf(db)].includes(readFileSync(path, 'utf8'))
}

/**
 * The stamp as text. It is empty if the disk fails, or if the store's format is too old to have
 * one.
 */
function markerOf(db: Database): string {
  try {
    return db.prepare<[], string>('SELECT CAST(renewals AS TEXT) FROM run').pluck().get() ?? ''
  } catch {
    return ''
  }
}

function createMarker(path: string, marker: string): void {
  try {
    writeFileSync(path + MARKER_SUFFIX, marker)
  } catch {
    // If the disk refuses even an empty file, the next start refuses the store, which is safe.
  }
}
