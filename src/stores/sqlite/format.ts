/**
 * The format version of a store file, which SQLite keeps as `user_version`. From version 6 on, the
 * tables are the same, and the version records two facts that earlier releases must not overlook:
 *
 * - The store has an issue floor, from a prune or a resume. A build without `prune` would ignore it.
 * - The file is a copy, which may lack marks. No proxy uses it until `restore` or `store resume` has
 *   made it a store again. A table could not record that: an earlier release's `restore` would keep
 *   it, and the live store would later be refused.
 *
 * Everything here blocks.
 */
import { fsyncSync, readSync, statSync, writeSync } from 'node:fs'
import type { Database } from 'better-sqlite3'
import type { CopyKind } from '../../model/copy-advice.ts'
import { withFile } from '../../base/with-file.ts'

/** The ASCII bytes of "fenc". */
export const APPLICATION_ID = 0x66656e63

export interface Format {
  readonly isPruned: boolean
  /** Undefined for a store. */
  readonly copy: CopyKind | undefined
}

/** The version without an issue floor. With one, it is higher by 1. */
const VERSIONS = { store: 6, backup: 8, migrated: 10 }

export const SCHEMA_VERSION = VERSIONS.store
export const HIGHEST_VERSION = VERSIONS.migrated + 1

function versionOf({ isPruned, copy }: Format): number {
  return VERSIONS[copy ?? 'store'] + (isPruned ? 1 : 0)
}

/** Undefined for a version with other tables. */
function formatOf(version: number): Format | undefined {
  return ([undefined, 'backup', 'migrated'] as const)
    .flatMap((copy) => [false, true].map((isPruned) => ({ isPruned, copy })))
    .find((format) => versionOf(format) === version)
}

export function readFormat(db: Database): Format {
  const version = Number(db.pragma('user_version', { simple: true }))
  return formatOf(version) ?? { isPruned: false, copy: undefined }
}

/** Must run in a transaction, after the store has got the current tables. */
export function changeFormat(db: Database, change: Partial<Format>): void {
  db.pragma(`user_version = ${versionOf({ ...readFormat(db), ...change })}`)
}

/** Positions in the file's header (https://sqlite.org/fileformat2.html). */
const [VERSION_AT, APPLICATION_AT, HEADER_BYTES] = [60, 68, 100]
const MAGIC = 'SQLite format 3\0'

/**
 * Reads the format from the main file, without a lock or a change. The `-wal` may have a newer one.
 * Returns undefined if the file cannot be read, or has no current format. This process must not
 * have the file open, because it would lose its lock.
 */
export function peekFormat(path: string): Format | undefined {
  return parseFormat(peekHeader(path))
}

function parseFormat(header: Buffer | undefined): Format | undefined {
  if (header?.readUInt32BE(APPLICATION_AT) !== APPLICATION_ID) return undefined
  return formatOf(header.readUInt32BE(VERSION_AT))
}

/** Whether the file is another program's SQLite database. It is read as in `peekFormat`. */
export function isForeign(path: string): boolean {
  const header = peekHeader(path)
  if (header?.toString('latin1').startsWith(MAGIC) !== true) return false
  return header.readUInt32BE(APPLICATION_AT) !== APPLICATION_ID
}

function peekHeader(path: string): Buffer | undefined {
  const header = Buffer.alloc(HEADER_BYTES)
  try {
    // Opening a pipe would block.
    if (!statSync(path).isFile()) return undefined
    withFile(path, 'r', (fd) => readSync(fd, header, { position: 0 }))
    return header
  } catch {
    // Opening the store reports the cause.
    return undefined
  }
}

/**
 * Durably marks a file as a backup, if it has a current format. It need not be intact, and no
 * process may have it open.
 */
export function markAsBackup(path: string): void {
  const format = peekFormat(path)
  if (format !== undefined) withFile(path, 'r+', (fd) => writeBackupMarker(fd, format))
}

/** Like `markAsBackup`, for a file that this process has locked. A copy keeps its marker. */
export function markOpenFileAsBackup(fd: number): void {
  const header = Buffer.alloc(HEADER_BYTES)
  readSync(fd, header, { position: 0 })
  const format = parseFormat(header)
  if (format !== undefined && format.copy === undefined) writeBackupMarker(fd, format)
}

function writeBackupMarker(fd: number, format: Format): void {
  const version = Buffer.alloc(4)
  version.writeUInt32BE(versionOf({ ...format, copy: 'backup' }))
  writeSync(fd, version, 0, version.length, VERSION_AT)
  fsyncSync(fd)
}
