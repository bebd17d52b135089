/** Reads the frames of a `-wal`. "WAL FILE FORMAT" in SQLite's wal.c describes the layout. */
import { readSync } from 'node:fs'

export const HEADER_BYTES = 32
export const FRAME_HEADER_BYTES = 24

/**
 * The first four bytes of a `-wal`. If the lowest bit is also set, checksums are computed from
 * big-endian words.
 */
const MAGIC = 0x377f0682

/**
 * The smallest sector size. A power failure leaves each sector either old or new, so a write can be
 * torn only at a multiple of this size.
 */
const SECTOR_BYTES = 512

export interface Frame {
  /** The file offset after the frame's last byte. */
  readonly end: number
  /**
   * Whether the frame has the salt of the `-wal` header. If not, it is from before the last
   * checkpoint, is not fully written, or is damaged.
   */
  readonly isCurrent: boolean
  /**
   * Whether the frame is current, and its checksum follows from the one stored in the previous
   * frame.
   */
  readonly isValid: boolean
  /**
   * Whether the frame was written right after the previous one. That is so if it is valid, or is
   * invalid only because its own `Fields` are torn or the previous frame's checksum is damaged.
   */
  readonly continues: boolean
  readonly page: number
  /** Whether the frame ends a transaction. Also true if that cannot be ruled out. */
  readonly isCommit: boolean
  /**
   * Whether `page` and `isCommit` may be left over from an older frame, because of a torn write.
   */
  readonly mayBeOld: boolean
}

type Checksum = readonly [number, number]

/** The first two fields of a frame. */
interface Fields {
  readonly page: number
  /** In a commit, the number of pages in the database. Otherwise 0. */
  readonly size: number
}

export function isValidHeader(header: Buffer): boolean {
  const view = viewOf(header)
  const checksum = add([0, 0], view, 0, 24, isLittleEndian(view))
  return (view.getUint32(0) & ~1) === MAGIC && isSame(checksum, checksumAt(view, 24))
}

/** Reads all frames, also those after the end of the log. The header must be valid. */
export function* readFrames(fd: number, validHeader: Buffer): Generator<Frame> {
  const header = viewOf(validHeader)
  const isLittle = isLittleEndian(header)
  const frame = viewOf(Buffer.alloc(FRAME_HEADER_BYTES + header.getUint32(8)))
  const bytes = frame.byteLength
  let previous = checksumAt(header, 24)
  /**
   * The computed checksum of the previous frame, if that frame is current but stores another
   * checksum.
   */
  let expected: Checksum | undefined
  let lastSize: number | undefined
  for (let at = HEADER_BYTES; readSync(fd, frame, { position: at }) === bytes; at += bytes) {
    const { page, size } = fieldsOf(frame)
    const isCurrent = frame.getBigUint64(8) === header.getBigUint64(16)
    const stored = checksumAt(frame, 16)
    const computed = isCurrent ? checksumOf(frame, previous, isLittle) : undefined
    const isValid = computed !== undefined && isSame(computed, stored)
    const mayBeOld = !isValid && isSplitAt(at)
    const recovered =
      !isValid && (isCurrent || mayBeOld) ? recoverFields(frame, previous, isLittle) : undefined
    // The checksum is weak. So the recovered fields overrule the stored `size` only if a torn write
    // explains the difference, or if they match this frame's page and the last commit's size.
    const hasTornFields = mayBeOld && recovered?.size === 0
    const wasCommit = recovered?.page === page && recovered.size === lastSize
    const isCommit = size === 0 ? wasCommit : !hasTornFields
    const followsExpected =
      expected !== undefined && isSame(checksumOf(frame, expected, isLittle), stored)
    const continues = isValid || (isCurrent && (hasTornFields || followsExpected))
    yield { end: at + bytes, isCurrent, isValid, continues, page, isCommit, mayBeOld }
    if (isValid && isCommit) lastSize = size
    previous = stored
    expected = isValid ? undefined : computed
  }
}

/**
 * Whether a frame's fields and its checksum lie in different sectors, so that a tear can leave only
 * the fields old.
 */
function isSplitAt(offset: number): boolean {
  return (offset % SECTOR_BYTES) + 16 >= SECTOR_BYTES
}

function checksumOf(frame: DataView, previous: Checksum, isLittle: boolean): Checksum {
  const withFields = add(previous, frame, 0, 8, isLittle)
  return add(withFields, frame, FRAME_HEADER_BYTES, frame.byteLength, isLittle)
}

function add(
  [first, second]: Checksum,
  view: DataView,
  start: number,
  end: number,
  isLittle: boolean,
): Checksum {
  for (let at = start; at < end; at += 8) {
    first = (first + view.getUint32(at, isLittle) + second) >>> 0
    second = (second + view.getUint32(at + 4, isLittle) + first) >>> 0
  }
  return [first, second]
}

/**
 * Returns the fields with which the frame would pass its checksum, by reversing `checksumOf`. The
 * result is arbitrary if the page data, the frame's checksum or `previous` has changed too.
 */
function recoverFields(frame: DataView, previous: Checksum, isLittle: boolean): Fields {
  let [first, second] = checksumAt(frame, 16)
  for (let at = frame.byteLength - 8; at >= FRAME_HEADER_BYTES; at -= 8) {
    second = (second - frame.getUint32(at + 4, isLittle) - first) >>> 0
    first = (first - frame.getUint32(at, isLittle) - second) >>> 0
  }
  const fields = new DataView(new ArrayBuffer(8))
  fields.setUint32(0, first - previous[0] - previous[1], isLittle)
  fields.setUint32(4, second - previous[1] - first, isLittle)
  return fieldsOf(fields)
}

function fieldsOf(frame: DataView): Fields {
  return { page: frame.getUint32(0), size: frame.getUint32(4) }
}

function isLittleEndian(header: DataView): boolean {
  return header.getUint32(0) === MAGIC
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
