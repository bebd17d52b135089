/**
 * Notices that the `-wal` of an open store was overwritten with an older copy. Its size does not
 * show that, because it is preallocated. Nor do its times, because each commit changes them.
 *
 * Each frame carries the salt of the header. SQLite appends frames until a checkpoint restarts the
 * log, which adds 1 to the salt's first half. So a copy has an earlier salt, or lacks the last frame.
 * Everything here blocks.
 */
import { closeSync, fsyncSync, openSync, readSync, writeSync } from 'node:fs'
import { FRAME_HEADER_BYTES, HEADER_BYTES } from './wal-frames.ts'

/** Failed checkpoints can restart the log more than once between two looks. */
const MAX_RESTARTS = 8

const [PAGE_SIZE_AT, HEADER_SALT_AT, FRAME_SALT_AT] = [8, 16, 8]

export class WalTail {
  readonly #fd: number
  readonly #word = Buffer.alloc(4)
  readonly #frameBytes: number
  #salt: number
  /** How many frames are known to have that salt. */
  #frames = 0
  #isOverwritten = false

  /** The `-wal` must have a header, as it has once the store is open. */
  constructor(walPath: string) {
    this.#fd = openSync(walPath, 'r+')
    this.#frameBytes = FRAME_HEADER_BYTES + (this.#read(PAGE_SIZE_AT) ?? 0)
    this.#salt = this.#read(HEADER_SALT_AT) ?? 0
    this.follow()
  }

  /** Moves on to the last frame. Returns false if the log has ever gone back. Never throws. */
  follow(): boolean {
    try {
      this.#isOverwritten ||= !this.#advance()
    } catch {
      // If the disk fails, commits report it.
    }
    return !this.#isOverwritten
  }

  /** Damages the header of an overwritten log, so that the store does not open with it (wal.ts). */
  spoilIfOverwritten(): void {
    if (!this.#isOverwritten) return
    writeSync(this.#fd, 'outdated', 0)
    fsyncSync(this.#fd)
  }

  close(): void {
    closeSync(this.#fd)
  }

  #advance(): boolean {
    const salt = this.#read(HEADER_SALT_AT)
    if (salt === undefined || (salt - this.#salt) >>> 0 > MAX_RESTARTS) return false
    if (salt !== this.#salt) [this.#salt, this.#frames] = [salt, 0]
    if (this.#frames > 0 && !this.#hasSalt(this.#frames - 1)) return false
    while (this.#hasSalt(this.#frames)) this.#frames++
    return true
  }

  #hasSalt(frame: number): boolean {
    return this.#read(HEADER_BYTES + frame * this.#frameBytes + FRAME_SALT_AT) === this.#salt
  }

  /** Undefined beyond the end of the file. */
  #read(position: number): number | undefined {
    const { length } = this.#word
    return readSync(this.#fd, this.#word, 0, length, position) === length
      ? this.#word.readUInt32BE()
      : undefined
  }
}
