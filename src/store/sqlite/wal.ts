/**
 * Checks a `-wal` before SQLite opens it. SQLite takes the first invalid byte for the end of the log, and drops
 * all later commits without an error. "WAL FILE FORMAT" in SQLite's wal.c describes the layout.
 *
 * A crash can tear only the last transaction, because each is synced before the next begins. So an invalid frame
 * is damage if another transaction follows its own.
 */
import { closeSync, existsSync, openSync, readSync } from 'node:fs'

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
  /** The damage begins after `intactBytes`. */
  | { readonly kind: 'damaged'; readonly intactBytes: number }

type Checksum = readonly [number, number]

export function walOf(path: string): string {
  return `${path}-wal`
}

/** Reading it is safe, because SQLite locks only the main file. */
export function inspectWal(path: string): Wal {
  const first = readWal(path)
  if (first.kind !== 'damaged') return first
  // If it changes, another process is writing it, and SQLite will report the lock.
  const second = readWal(path)
  return second.kind === 'damaged' && second.intactBytes === first.intactBytes ? first : USABLE
}

const EMPTY: Wal = { kind: 'empty' }
const USABLE: Wal = { kind: 'usable' }

/** It may be larger than the memory, so it is read in parts. */
function readWal(path: string): Wal {
  if (!existsSync(path)) return EMPTY
  const fd = openSync(path, 'r')
  try {
    const header = Buffer.alloc(HEADER_BYTES + 1)
    const length = readSync(fd, header, { position: 0 })
    if (header.toString('utf8', 0, length).trim() === COMPLETE) return USABLE
    return length <= HEADER_BYTES || hasOnlyZeros(fd) ? EMPTY : checkFrames(fd, viewOf(header))
  } finally {
    closeSync(fd)
  }
}

function hasOnlyZeros(fd: number): boolean {
  const part = Buffer.alloc(65_536)
  for (let position = 0; readSync(fd, part, { position }) > 0; position += part.length) {
    if (part.some((byte) => byte !== 0)) return false
  }
  return true
}

function checkFrames(fd: number, header: DataView): Wal {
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
    return { kind: 'damaged', intactBytes: 0 }

  const frameBytes = FRAME_HEADER_BYTES + header.getUint32(8)
  const frame = viewOf(Buffer.alloc(frameBytes))
  let intactBytes: number | undefined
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
    if (!continues) intactBytes ??= at
    else if (intactBytes !== undefined && previous.isCommit) return { kind: 'damaged', intactBytes }
    previous = { checksum, isCommit: frame.getUint32(4) !== 0 }
  }
  return USABLE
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
