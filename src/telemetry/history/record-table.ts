import type { Database } from 'better-sqlite3'

/** Releases without this table ignore it, so it needs no new format version. */
const NEW_TABLE = `
  CREATE TABLE IF NOT EXISTS records (
    name TEXT PRIMARY KEY,
    savedAt INTEGER NOT NULL,
    json TEXT NOT NULL
  ) STRICT`

/**
 * The records of each proxy that uses the file. Each removes the old details from its own, and deletes those of others
 * that were last saved before `keptSince`. Every method may throw SQLite errors.
 */
export class RecordTable {
  readonly #db: Database

  constructor(db: Database) {
    this.#db = db
  }

  /** Only reads, so it also works on a full disk. */
  load(name: string): string | undefined {
    const table = this.#db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'records'").get()
    if (table === undefined) return undefined
    return this.#db
      .prepare<[string], string>('SELECT json FROM records WHERE name = ?')
      .pluck()
      .get(name)
  }

  save(name: string, json: string, now: number, keptSince: number): void {
    const db = this.#db
    db.transaction(() => {
      db.exec(NEW_TABLE)
      db.prepare('DELETE FROM records WHERE savedAt < ?').run(keptSince)
      db.prepare('INSERT OR REPLACE INTO records VALUES (?, ?, ?)').run(name, now, json)
    }).immediate()
  }
}
