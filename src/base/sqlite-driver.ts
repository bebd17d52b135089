import type Driver from 'better-sqlite3'
import { retain } from './sqlite-objects.ts'

/** Cached here, because each `import()` looks for the package on disk again. */
let driver: typeof Driver | undefined

export async function sqliteDriver(): Promise<typeof Driver> {
  return (driver ??= (await import('better-sqlite3')).default)
}

/**
 * Loads the SQLite driver into this thread, including its native addon. The driver alone would load the addon with
 * the first database, and an upgrade may have replaced the file by then.
 */
export async function preloadSqliteDriver(): Promise<void> {
  try {
    const Database = await sqliteDriver()
    retain(new Database(':memory:')).close()
  } catch {
    // Opening a database fails in the same way, and explains the error.
  }
}
