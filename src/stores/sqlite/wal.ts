/**
 * Checks a `-wal` before SQLite opens it. SQLite treats the first invalid byte as the end of the
 * log, and drops all later commits without an error.
 *
 * A crash can tear (partly write) only the last transaction, because each is synced before the next
 * begins. So an invalid frame is damage if it is followed by a later transaction. If a tear and
 * damage look alike, the log counts as damaged. The exception is a log whose invalid part may be a
 * single transaction, because any power failure can leave such a log. `checkFrames` describes a
 * limit of that exception.
 */
import { existsSync, readSync } from 'node:fs'
import Database from 'better-sqlite3'
import { codeOf } from '../../base/errors.ts'
import { retain } from '../../base/sqlite-objects.ts'
import { belongsTo, type Log, type Page } from './stamp.ts'
import {
  FRAME_HEADER_BYTES,
  HEADER_BYTES,
  isValidHeader,
  readFrames,
  type Frame,
} from './wal-frames.ts'
import { withFile } from '../../base/with-file.ts'

/**
 * An operator overwrites the `-wal` with this text to declare that the main file contains all
 * marks. SQLite ignores such a `-wal`.
 */
export const COMPLETE = 'complete'

export type Wal =
  /** It is missing, or has no content. */
  | { readonly kind: 'empty' }
  | { readonly kind: 'usable' }
  /** It is intact, but does not belong to the main file. */
  | { readonly kind: 'mismatched' }
  /** The damage begins after `intactBytes`. */
  | { readonly kind: 'damaged'; readonly intactBytes: number }

export function walOf(path: string): string {
  return `${path}-wal`
}

/**
 * Checks the `-wal` of the store at `path`, and changes no file. Throws SQLite's error if the store
 * is in use.
 */
export function inspectWal(path: string): Wal {
  const wal = readWal(path)
  // Another process may have opened the store, and written to it, while we read.
  return wal.kind === 'damaged' || wal.kind === 'mismatched' ? readWal(path) : wal
}

const EMPTY: Wal = { kind: 'empty' }
const USABLE: Wal = { kind: 'usable' }

/** Reads the `-wal` in parts, because it may not fit in memory. */
function readWal(path: string): Wal {
  if (!existsSync(walOf(path))) return EMPTY
  checkNotInUse(path)
  return withFile(walOf(path), 'r', (fd) => {
    const header = Buffer.alloc(HEADER_BYTES + 1)
    const length = readSync(fd, header, { position: 0 })
    if (header.toString('utf8', 0, length).trim() === COMPLETE) return USABLE
    if (length <= HEADER_BYTES || hasOnlyZeros(fd)) return EMPTY
    if (!isValidHeader(header)) return { kind: 'damaged', intactBytes: 0 }
    const { isDamaged, intactBytes } = checkFrames(readFrames(fd, header))
    if (isDamaged) return { kind: 'damaged', intactBytes }
    return belongsTo(path, logOf(fd, header, intactBytes)) ? USABLE : { kind: 'mismatched' }
  })
}

/**
 * Throws SQLite's error if the store is in use. Its files could then change while they are read.
 * And if this process holds the lock, reading the main file would release it.
 *
 * The connection is read-only. It cannot take the exclusive lock, so it fails before it touches the
 * `-wal`.
 */
function checkNotInUse(path: string): void {
  const db = retain(new Database(path, { readonly: true, timeout: 0 }))
  try {
    db.exec('PRAGMA locking_mode = EXCLUSIVE; PRAGMA user_version')
  } catch (error) {
    if (codeOf(error) === 'SQLITE_BUSY') throw error
  } finally {
    db.close()
  }
}

function hasOnlyZeros(fd: number): boolean {
  const part = Buffer.alloc(65_536)
  for (let position = 0; readSync(fd, part, { position }) > 0; position += part.length) {
    if (part.some((byte) => byte !== 0)) return false
  }
  return true
}

/**
 * Returns in `intactBytes` the end of the last transaction that SQLite would apply. The log is
 * damaged if the frames after that point show a second transaction, in one of two ways:
 *
 * - A frame continues the checksum of a commit frame.
 * - Current frames follow a gap, which is a frame that is not current. In addition, either a commit
 *   frame comes right before the gap, or the same page occurs on both sides of it.
 *
 * The frames of a failed commit show neither: they continue no later commit, and leave no gap.
 *
 * A transaction normally writes each page once, so a repeated page indicates a second transaction.
 * The exception is a transaction that outgrows SQLite's page cache, and spills pages to the `-wal`
 * early. If it changes such a page again, SQLite overwrites that frame in place, but always appends
 * the commit frame (`walFrames` in wal.c). So the page of the commit frame can occur twice, and a
 * tear between the two frames can then be mistaken for damage.
 */
function checkFrames(frames: Iterable<Frame>): { isDamaged: boolean; intactBytes: number } {
  let intactBytes = 0
  let hasEnded = false
  /** The previous frame. Undefined if it is a commit that SQLite would apply. */
  let previous: Frame | undefined
  let gap: { readonly followsCommit: boolean } | undefined
  const pagesBeforeGap = new Set<number>()
  for (const frame of frames) {
    const { isCurrent, isValid, continues, page, isCommit, mayBeOld } = frame
    hasEnded ||= !isValid
    if (!hasEnded && isCommit) {
      intactBytes = frame.end
      previous = undefined
      pagesBeforeGap.clear()
      continue
    }
    if (continues && previous?.isCommit === true) return { isDamaged: true, intactBytes }
    if (!isCurrent) {
      gap ??= { followsCommit: previous?.isCommit === true && !previous.mayBeOld }
    } else if (gap === undefined) {
      if (!mayBeOld) pagesBeforeGap.add(page)
    } else if (gap.followsCommit || (!mayBeOld && pagesBeforeGap.has(page))) {
      return { isDamaged: true, intactBytes }
    }
    previous = frame
  }
  return { isDamaged: false, intactBytes }
}

function logOf(fd: number, header: Buffer, intactBytes: number): Log {
  const pageBytes = header.readUInt32BE(8)
  function* pages(): Generator<Page> {
    const frame = Buffer.alloc(FRAME_HEADER_BYTES + pageBytes)
    for (let position = HEADER_BYTES; position < intactBytes; position += frame.length) {
      readSync(fd, frame, { position })
      yield { number: frame.readUInt32BE(0), bytes: frame.subarray(FRAME_HEADER_BYTES) }
    }
  }
  return { isRestarted: header.readUInt32BE(12) > 0, pageBytes, pages }
}
