/** What `restore` and `store resume` share. They open the file without a session, and everything here blocks. */
import type { Database } from 'better-sqlite3'
import { maxSilenceMsOf } from '../../core/store/metadata.ts'
import { StoreFileError } from './file.ts'

/** The next start creates a new key. An imported key counts only with its lease. */
export const END_LEASES = 'DELETE FROM leases; DELETE FROM sealing_key'

/** The longest time for which any recorded run has said that its writes may take effect. */
export function longestSilenceMs(db: Database): number {
  // The last run is among the earlier runs only if the store has recorded its writes in flight.
  const runs = db
    .prepare<[], string | null>('SELECT about FROM run UNION SELECT about FROM earlier_runs')
    .pluck()
    .all()
  return Math.max(...runs.map((about) => maxSilenceMsOf(about ?? '')))
}

/** Records a clean stop. Opening the store has already moved all presences to `left_behind`. */
export function closeStore(db: Database): void {
  db.exec('UPDATE run SET clean = 1, complete = 1')
  db.close()
}

/** A file of another program or version may be intact, and must not be replaced. */
export function isLoss(error: unknown): error is StoreFileError {
  return (
    error instanceof StoreFileError && error.problem !== 'foreign' && error.problem !== 'unknown'
  )
}
