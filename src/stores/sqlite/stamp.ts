/**
 * Tells whether a `-wal` belongs to a main file. SQLite applies any `-wal` that it finds, so one from an earlier
 * copy would roll marks back.
 *
 * The column `run.renewals` is the store's stamp. Each checkpoint, and each transaction that changes marks, sets it
 * to a random number. The first transaction in a `-wal` keeps the stamp that the main file had then, and the main
 * file later gets pages only from that `-wal`. So after any crash, the main file has one of its stamps.
 *
 * Releases up to 0.3.0 only increment the column, at a clean stop and in an empty commit. The same rule holds for
 * their files, but detects less.
 *
 * SQLite cannot read the two files apart without changing them, so this reads the pages itself
 * (https://sqlite.org/fileformat2.html).
 */
import { closeSync, openSync, readSync } from 'node:fs'

/** It is halved, so that an earlier release can increment it. */
export const STAMP = 'UPDATE run SET renewals = random() / 2'

/** The committed part of a `-wal`. */
export interface Log {
  /** Whether it began after a checkpoint, and not when the store was opened. */
  readonly isRestarted: boolean
  readonly pageBytes: number
  /** Oldest first. Each page overwrites the bytes of the one before. */
  readonly pages: () => Iterable<Page>
}

export interface Page {
  readonly number: number
  readonly bytes: Buffer
}

interface RunRow {
  readonly pageNumber: number
  readonly isClean: boolean
  readonly isComplete: boolean
  /** Equal stamps have equal text. */
  readonly stamp: string
  readonly isRandom: boolean
}

/** Reads the main file's version of a page. Beyond the end of the file, it has zeros. */
type ReadMain = (number: number) => Buffer

/** In doubt it returns true, because a store that has crashed must open. This process must not have the store open. */
export function belongsTo(path: string, log: Log): boolean {
  const rows: RunRow[] = []
  for (const page of log.pages()) {
    const row = parseRun(page)
    if (row !== undefined) rows.push(row)
  }
  const [first] = rows
  // A start or a checkpoint was interrupted, so the first transaction may have changed the stamp.
  if (first?.isComplete !== true) return true

  const fd = openSync(path, 'r')
  const readMain: ReadMain = (number) => {
    const bytes = Buffer.alloc(log.pageBytes)
    readSync(fd, bytes, { position: (number - 1) * bytes.length })
    return bytes
  }
  try {
    const number = first.pageNumber
    const main = parseRun({ number, bytes: readMain(number) })
    // A power failure can tear the page. The `-wal` then repairs it.
    if (main === undefined) return !hasOtherLayout(readMain(1), number)
    const same = rows.filter(({ stamp }) => stamp === main.stamp)
    if (same.length === 0) return false
    if (main.isRandom || !log.isRestarted) return true
    // An earlier release wrote the files, so the main file may be from another time in spite of its stamp.
    if (main.isClean) return same.some(({ isClean }) => isClean)
    return !(main.isComplete && isBackup(readMain(1)) && wouldChange(readMain, log))
  } finally {
    closeSync(fd)
  }
}

const TABLE_LEAF = 0x0d
/** The serial types of the integers 0 and 1, which take no space. */
const [ZERO, ONE] = [8, 9]
/** The length of an integer, by its serial type. */
const INTEGER_BYTES = [0, 1, 2, 3, 4, 6, 8]

/** Recognizes the page of `run` in every format: no other table has a row that begins with two flags and goes on. */
function parseRun({ number, bytes }: Page): RunRow | undefined {
  if (bytes[0] !== TABLE_LEAF || bytes.readUInt16BE(3) !== 1) return undefined
  const cell = bytes.subarray(bytes.readUInt16BE(8))
  // The length of the row is a varint, and its rowid takes one byte.
  const record = cell.subarray(cell.findIndex((byte) => byte < 0x80) + 2)
  const [headerBytes = 0, clean, complete, type = 0] = record
  const isFlag = (serialType: number | undefined) => serialType === ZERO || serialType === ONE
  if (headerBytes < 4 || !isFlag(clean) || !isFlag(complete)) return undefined
  const length = INTEGER_BYTES[type] ?? 0
  return {
    pageNumber: number,
    isClean: clean === ONE,
    isComplete: complete === ONE,
    stamp: `${type}:${record.toString('hex', headerBytes, headerBytes + length)}`,
    isRandom: length === 8,
  }
}

/** Whether the file is a database whose schema does not put `run` on that page. SQLite reports any other file. */
function hasOtherLayout(firstPage: Buffer, runPage: number): boolean {
  // The columns `type`, `name`, `tbl_name` and `rootpage` of `sqlite_schema`.
  const entry = `tablerunrun${String.fromCharCode(runPage)}`
  return firstPage.includes('SQLite format 3') && !firstPage.includes(entry, 0, 'latin1')
}

/** SQLite's backup sets the change counter and the schema cookie of its copy to 1. */
function isBackup(firstPage: Buffer): boolean {
  return firstPage.readUInt32BE(24) === 1 && firstPage.readUInt32BE(40) === 1
}

/** A restored store looks like a backup too. If its close was interrupted at the sync, it has all pages already. */
function wouldChange(readMain: ReadMain, log: Log): boolean {
  const differing = new Set<number>()
  for (const { number, bytes } of log.pages()) {
    if (bytes.equals(readMain(number))) differing.delete(number)
    else differing.add(number)
  }
  return differing.size > 0
}
