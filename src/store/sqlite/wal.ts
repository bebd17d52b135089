/**
 * Checks a `-wal` before SQLite opens it. SQLite takes the first invalid byte for the end of the log, and drops
 * all later commits without an error. "WAL FILE FORMAT" in SQLite's wal.c describes the layout.
 *
 * A crash can tear only the last transaction, because each is synced before the next begins. So an invalid frame
 * is damage if another transaction follows its own.
 */
import { closeSync, existsSync, openSync, readSync } from 'node:fs'
import Database from 'better-sqlite3'
import { codeOf } from '../../base/errors.ts'
import { retain } from '../../base/sqlite-objects.ts'
import { belongsTo, type Log, type Page } from './stamp.ts'

const HEADER_BYTES = 32
const FRAME_HEADER_BYTES = 24
/** With the lowest bit set, checksums read big-endian words. */
const MAGIC = 0x377f0682

/** An operator writes this into the `-wal` to declare that no mark is missing. SQLite ignores it. */
export const COMPLETE = 'complete'

export type Wal =
  /** It is missing, or has no content. */
  | { readonly kind: 'empty' }
  | { readonly kind: 'usable' }
  /** It is intact, but does not belong to the main file. */
  | { readonly kind: 'mismatched' }
  /** The damage begins after `intactBytes`. */
  | { readonly kind: 'damaged'; readonly intactBytes: number }

type Checksum = readonly [number, number]

export function walOf(path: string): string {
  return `${path}-wal`
}

/** Checks the `-wal` of the store at `path`, and changes no file. Throws SQLite's error if the store is in use. */
export function inspectWal(path: string): Wal {
  const wal = readWal(path)
  // Another process may have opened the store, and written to it, while we read.
  return wal.kind === 'damaged' || wal.kind === 'mismatched' ? readWal(path) : wal
}

const EMPTY: Wal = { kind: 'empty' }
const USABLE: Wal = { kind: 'usable' }

/** It may be larger than the memory, so it is read in parts. */
function readWal(path: string): Wal {
  if (!existsSync(walOf(path))) return EMPTY
  checkNotInUse(path)
  const fd = openSync(walOf(path), 'r')
  try {
    const header = Buffer.alloc(HEADER_BYTES + 1)
    const length = readSync(fd, header, { position: 0 })
    if (header.toString('utf8', 0, length).trim() === COMPLETE) return USABLE
    if (length <= HEADER_BYTES || hasOnlyZeros(fd)) return EMPTY
    const { isDamaged, intactBytes } = checkFrames(fd, viewOf(header))
    if (isDamaged) return { kind: 'damaged', intactBytes }
    return belongsTo(path, logOf(fd, header, intactBytes)) ? USABLE : { kind: 'mismatched' }
  } finally {
    closeSync(fd)
  }
}

/**
 * The files of a store in use change, and reading its main file would release the lock if this process holds it.
 * A read-only connection cannot take the exclusive lock, so it fails before it touches the `-wal`.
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

/** `intactBytes` is where the last transaction that SQLite would apply ends. */
function checkFrames(fd: number, header: DataView): { isDamaged: boolean; intactBytes: number } {
  const magic = header.getUint32(0)
  const add = ([first, second]: Checksum, view: DataView, start: number, end: number): Checksum => {
    for (let at = start; at < end; at += 8) {
      first = (first + view.getUint32(at, magic === MAGIC) + second) >>> 0
      second = (second + view.getUint32(at + 4, magic === MAGIC) + first) >>> 0
    }
    return [first, second]
  }
  let previous = { checksum: checksumAt(header, 24), isCommit: false }
  if ((magic & ~1) !== MAGIC || !isSame(add([0, 0], header, 0, 24), previous.checksum))
    return { isDamaged: true, intactBytes: 0 }

  const frameBytes = FRAME_HEADER_BYTES + header.getUint32(8)
  const frame = viewOf(Buffer.alloc(frameBytes))
  let intactBytes = 0
  let hasEnded = false
  for (
    let at = HEADER_BYTES;
    readSync(fd, frame, { position: at }) === frameBytes;
    at += frameBytes
  ) {
    const checksum = checksumAt(frame, 16)
    // Frames from before the last checkpoint have another salt. Those of a failed commit continue no later one.
    const continues =
      frame.getBigUint64(8) === header.getBigUint64(16) &&
      isSame(
        add(add(previous.checksum, frame, 0, 8), frame, FRAME_HEADER_BYTES, frameBytes),
        checksum,
      )
    if (!continues) hasEnded = true
    else if (hasEnded && previous.isCommit) return { isDamaged: true, intactBytes }
    previous = { checksum, isCommit: frame.getUint32(4) !== 0 }
    if (!hasEnded && previous.isCommit) intactBytes = at + frameBytes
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

function viewOf({ buffer, byteOffset, length }: Buffer): DataView {
  return new DataView(buffer, byteOffset, length)
}

function checksumAt(view: DataView, at: number): Checksum {
  return [view.getUint32(at), view.getUint32(at + 4)]
}

function isSame(one: Checksum, other: Checksum): boolean {
  return one[0] === other[0] && one[1] === other[1]
}
