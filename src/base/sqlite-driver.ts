import type Driver from 'better-sqlite3'
import { retain } from './sqlite-objects.ts'

/** Cached here, because each `import()` looks for the package on disk again. */
let driver: typeof Driver | undefined

export async function sqliteDriver(): Promise<typeof Driver> {
  return (driver ??= (await import('better-sqlite3')).default)
}

/**
 * Loads the SQLite driver and its native addon into this thread. Otherwise the addon would be
 * loaded when the first database is opened, and an upgrade may have replaced its file by then.
 */
export async function preloadSqliteDriver(): Promise<void> {
  try {
    const Database = await sqliteDriver()
    retain(new Database(':memory:')).close()
  } catch {
    // Opening a real database will fail in the same way, and report the error.
  }
}
