import { existsSync, statfsSync } from 'node:fs'
import { open } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Database } from 'better-sqlite3'
import { codeOf } from '../../base/errors.ts'
import { StoreError } from '../store.ts'
import { draftOf, fsyncPath, MODE, nameDraft, removeDraft } from './file.ts'

/** So many pages of 4 KiB are copied at a time, and commits wait for no more than these. */
const PAGES_AT_ONCE = 100
const FLUSH_AGAIN_MS = 5

/**
 * Copies an open store to a new file, in steps. Between these, `db` can be used. SQLite changes the copy, too,
 * when `db` changes, so the copy is the store as it was at the end. Rejects with a `StoreError`, and leaves
 * nothing behind.
 *
 * @param spareBytes what has to stay free on the disk, or a quarter of it if that is less
 */
export async function backUp(db: Database, path: string, spareBytes = 0): Promise<void> {
  const draft = draftOf(path)
  try {
    if (existsSync(path)) throw new StoreError(isThere(path))
    checkRoom(db, path, spareBytes)
    // After a failed checkpoint it may say otherwise.
    db.exec('UPDATE run SET complete = 1 WHERE complete = 0')
    await copyTo(db, draft)
    if (!nameDraft(draft, path)) throw new StoreError(isThere(path))
    fsyncPath(dirname(path))
  } catch (error) {
    throw error instanceof StoreError ? error : new StoreError(explain(error, path))
  } finally {
    removeDraft(draft)
  }
}

function checkRoom(db: Database, path: string, spareBytes: number): void {
  const folder = dirname(path)
  const [pages, pageSize] = ['page_count', 'page_size'].map((name) => Number(db.pragma(name, { simple: true }))) // prettier-ignore
  const size = (pages ?? 0) * (pageSize ?? 0)
  const { blocks, bavail, bsize } = statfsSync(folder)
  const needed = size + Math.min(spareBytes, (blocks * bsize) / 4)
  if (bavail * bsize >= needed) return
  const megabytes = Math.ceil(needed / 1e6)
  throw new StoreError(`there is too little room in ${folder} for a copy of the store; ${megabytes} MB have to be free`) // prettier-ignore
}

async function copyTo(db: Database, draft: string): Promise<void> {
  // SQLite would let everybody read the file.
  const file = await open(draft, 'wx', MODE)
  let isCopied = false
  // Otherwise the last step would bring the whole file to the disk, and commits would wait for that.
  const flush = async () => {
    while (!isCopied) {
      await file.datasync()
      await sleep(FLUSH_AGAIN_MS)
    }
  }
  try {
    const copied = db.backup(draft, { progress: () => PAGES_AT_ONCE })
    await Promise.all([copied.finally(() => (isCopied = true)), flush()])
  } finally {
    await file.close()
  }
}

function isThere(path: string): string {
  return `${path} is there already, and is left as it is; choose another name for the backup`
}

function explain(error: unknown, path: string): string {
  const cause = error instanceof Error ? error.message : String(error)
  switch (codeOf(error)) {
    case 'SQLITE_FULL':
    case 'ENOSPC':
    case 'EDQUOT':
      return `the disk is full, so there is no backup ${path}; free some space, or choose another disk`
    case 'ENOENT':
    case 'ENOTDIR':
      return `there is no folder ${dirname(path)} for the backup; make it, or choose another`
    default:
      return `the backup ${path} cannot be written (${cause})`
  }
}
