import { chmodSync, closeSync, openSync, renameSync, rmSync, statSync, statfsSync } from 'node:fs'
import { join } from 'node:path'
import Database from 'better-sqlite3'
import { HistoryError, type HistoryEntry, type HistoryQuery } from './history.ts'
import { NEW_TABLE, Table, type RowUpdate, type NewRow } from './table.ts'

/**
 * The file that holds the history: whether it can be used, and how large it may be. Everything here blocks,
 * and runs in the history's thread.
 *
 * The store needs the disk more than the history does. So the history leaves `maxBytes` of it free, or a
 * quarter of a small disk. Where less is free, it gives its own room back, down to nothing.
 *
 * Several processes may use the file at the same time, for example when one takes over from another. Each of
 * them may replace it, and an operator may remove it. So each looks now and then whether it is still in place.
 */

/** "fenh" */
const APPLICATION_ID = 0x66656e68
/** "fenc": the file is a store. */
const STORE_ID = 0x66656e63
const SCHEMA = 1

export interface Limits {
  readonly folder: string
  readonly keepMs: number
  /** For the file and its `-wal`. */
  readonly maxBytes: number
}

/** If the history has to be kept in memory, it is not larger than this. */
const MAX_IN_MEMORY = 8 * 1024 * 1024

/** How long to wait for another process that writes. */
const BUSY_MS = 200

/** How often to look at the size of the file and the room on the disk. */
const LOOK_EVERY_MS = 1_000

/** How old more than the oldest entry may become. Each time that some are deleted takes the disk some work. */
const LATE_MS = 60_000

/** After an error of any method, call `recover`. */
export class HistoryFile {
  readonly #limits: Limits
  readonly #path: string
  readonly #warned: (message: string) => void
  /** Undefined while it cannot be opened. Everybody who needs it tries again. */
  #opened: Table | undefined
  /** Tells whether the file is still in place. */
  #inode: number | undefined
  #isInMemory = false
  #lookedAt = -Infinity
  /** How large the file may be now. */
  #allowed = Infinity
  /** The disk is so full that nothing may be written. */
  #isShort = false
  /** How often it could not be used since it was written last. */
  #failures = 0

  constructor(limits: Limits, warned: (message: string) => void) {
    this.#limits = limits
    this.#path = join(limits.folder, 'history.db')
    this.#warned = warned
  }

  /** Returns the ids of the new entries. */
  write(fresh: readonly NewRow[], changed: readonly RowUpdate[]): number[] {
    if (this.#isShort) throw new HistoryError(ALMOST_FULL)
    const ids = this.#table.write(fresh, changed)
    this.#failures = 0
    return ids
  }

  find(query: HistoryQuery): HistoryEntry[] {
    return this.#table.find(query)
  }

  /** Deletes some of what is too old or too much. Returns whether there may be more. */
  tidy(): boolean {
    if (performance.now() - this.#lookedAt > LOOK_EVERY_MS) this.#look()
    const table = this.#table
    const since = Date.now() - this.#limits.keepMs
    let deleted = 0
    if (table.oldest < since - LATE_MS) deleted = table.deleteBefore(since)
    else if (table.size > this.#allowed) deleted = table.deleteSome()
    if (deleted > 0) table.shrink()
    else if (this.#isShort) this.#tell(ALMOST_FULL)
    return deleted > 0
  }

  close(): void {
    const table = this.#opened
    this.#opened = undefined
    table?.close()
  }

  /** Does what can be done about an error, and says what is wrong. */
  recover(error: unknown): string {
    const code = codeOf(error)
    if (error instanceof HistoryError) return error.message
    const why = `${code}: ${error instanceof Error ? error.message : String(error)}`
    if (/^SQLITE_(CORRUPT|NOTADB)/.test(code)) return this.#replace(why)
    if (/^(SQLITE_FULL|ENOSPC|EDQUOT)/.test(code)) {
      this.#giveWay()
      return this.#tell(`the disk is full; free some space (${why})`)
    }
    if (/^(SQLITE_BUSY|SQLITE_IOERR(?!_SHM)|EIO)/.test(code)) {
      return this.#tell(`the file cannot be used now (${why})`)
    }
    return this.#stayInMemory(why)
  }

  get #table(): Table {
    if (this.#opened !== undefined) return this.#opened
    const db = this.#isInMemory ? new Database(':memory:') : openFile(this.#path)
    setUp(db)
    if (!this.#isInMemory) this.#inode = inodeOf(this.#path)
    return (this.#opened = new Table(db))
  }

  #look(): void {
    this.#lookedAt = performance.now()
    const { folder, maxBytes } = this.#limits
    if (this.#isInMemory) {
      this.#allowed = Math.min(maxBytes, MAX_IN_MEMORY)
      return
    }
    if (this.#inode !== inodeOf(this.#path)) this.close()
    const { size } = this.#table
    const { blocks, bavail, bsize } = statfsSync(folder)
    const reserve = Math.min(maxBytes, (blocks * bsize) / 4)
    const free = bavail * bsize
    // The rest of `maxBytes` is for the `-wal`.
    this.#allowed = Math.min(maxBytes * 0.8, size + free - reserve)
    // Not at `reserve`, or a history that has filled the disk up to there would stop again and again.
    this.#isShort = free < reserve / 2
  }

  /** To delete entries takes some room, too. If there is none, the file goes as a whole. */
  #giveWay(): void {
    try {
      this.#table.deleteSome()
      this.#table.shrink()
    } catch {
      this.close()
      for (const suffix of SUFFIXES) rmSync(this.#path + suffix, { force: true })
    }
  }

  /** Moves a damaged file away, where it takes the place of an earlier one. */
  #replace(why: string): string {
    this.close()
    const aside = `${this.#path}.damaged`
    try {
      // Another process may have replaced it already.
      for (const suffix of SUFFIXES) {
        rmSync(aside + suffix, { force: true })
        if (inodeOf(this.#path + suffix) !== undefined)
          renameSync(this.#path + suffix, aside + suffix)
      }
    } catch (error) {
      return this.#stayInMemory(codeOf(error))
    }
    const message = `the history was damaged or belonged to another program, and was reset; the old file is ${aside} (${why})`
    this.#warned(message)
    return message
  }

  #stayInMemory(why: string): string {
    if (this.#isInMemory) return this.#tell(why)
    this.close()
    this.#isInMemory = true
    const message = `the history is kept in memory only, and is lost with a restart, because ${this.#path} cannot be written (${why})`
    this.#warned(message)
    return message
  }

  #tell(why: string): string {
    const message = `no history is written to ${this.#path}: ${why}`
    // The first failure may be over at once, and costs nothing.
    if (++this.#failures === 2) this.#warned(message)
    return message
  }
}

/** Finds entries that are in no file, because the disk does not take them. That is when people want to see them. */
export function findAmong(unwritten: readonly NewRow[], query: HistoryQuery): HistoryEntry[] {
  const db = new Database(':memory:')
  try {
    setUp(db)
    const table = new Table(db)
    table.write(unwritten, [])
    return table.find(query)
  } finally {
    db.close()
  }
}

const ALMOST_FULL = 'the disk is almost full; free some space'

const SUFFIXES = ['', '-wal', '-shm']

function openFile(path: string): Database.Database {
  try {
    // SQLite would let everybody read it. It gives the `-wal` the mode of the file. The file must not be
    // opened here if it exists: it may be the store, and to close it would drop the store's lock.
    closeSync(openSync(path, 'wx', MODE))
  } catch (error) {
    if (codeOf(error) !== 'EEXIST') throw error
    chmodSync(path, MODE)
  }
  return new Database(path, { timeout: BUSY_MS })
}

const MODE = 0o600

function setUp(db: Database.Database): void {
  try {
    const tables = db.prepare<[], number>('SELECT count(*) FROM sqlite_schema').pluck().get() ?? 0
    if (tables > 0) checkOwner(db)
    // Only counts before there is a table.
    db.pragma('auto_vacuum = INCREMENTAL')
    db.pragma('journal_mode = WAL')
    // A power failure may cost the latest entries. A crash of the process costs none that was written.
    db.pragma('synchronous = NORMAL')
    db.pragma('cache_size = -1024')
    db.pragma('wal_autocheckpoint = 256')
    db.pragma('journal_size_limit = 1048576')
    if (tables > 0) return
    db.transaction(() => {
      db.exec(NEW_TABLE)
      db.pragma(`application_id = ${APPLICATION_ID}`)
      db.pragma(`user_version = ${SCHEMA}`)
    }).immediate()
  } catch (error) {
    db.close()
    throw error
  }
}

function checkOwner(db: Database.Database): void {
  const id = db.pragma('application_id', { simple: true })
  if (id === STORE_ID) throw new Error('it is a store; give the store another name')
  if (id !== APPLICATION_ID || db.pragma('user_version', { simple: true }) !== SCHEMA) {
    throw new Database.SqliteError('it is not a history of this version', 'SQLITE_NOTADB')
  }
}

function inodeOf(path: string): number | undefined {
  return statSync(path, { throwIfNoEntry: false })?.ino
}

function codeOf(error: unknown): string {
  return error instanceof Error && 'code' in error ? String(error.code) : 'unexpected'
}
