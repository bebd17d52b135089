/** `store init` for SQLite. */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { STORE_FILE } from '../../config/volume.ts'
import { locateStore } from '../migrations/sqlite/location.ts'
import { createFile, openErrorOf } from './file.ts'
import { onlyCopy } from './file-errors.ts'
import { isForeign, peekFormat } from './format.ts'
import { walOf } from './wal.ts'

/**
 * Creates the store. If there is a store, or a part of one, it changes nothing, and returns the path
 * of that file. Throws a `StoreError`.
 */
export function initializeFile(configured: string): { readonly existing?: string } {
  const { path, root } = locateStore(configured)
  const copy = peekFormat(path)?.copy
  if (copy !== undefined) throw onlyCopy(copy, resolve(path))
  const former = root === undefined ? undefined : join(root, STORE_FILE)
  // The API may share the volume, and have a database of that name.
  const stores = former === undefined || isForeign(former) ? [path] : [path, former]
  const existing = stores.flatMap((store) => [store, walOf(store)]).find((file) => existsSync(file))
  if (existing !== undefined) return { existing: resolve(existing) }
  try {
    return createFile(resolve(path)) ? {} : { existing: resolve(path) }
  } catch (error) {
    throw openErrorOf(error, path)
  }
}
