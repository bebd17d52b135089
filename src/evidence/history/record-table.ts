import type { Database } from 'better-sqlite3'

/** A history of the current format may lack this table. */
const NEW_TABLE = `
  CREATE TABLE IF NOT EXISTS records (
    name TEXT PRIMARY KEY,
    savedAt INTEGER NOT NULL,
    json TEXT NOT NULL
  ) STRICT`

/**
 * An unchanged row is written again at most this often. That is enough to keep it from expiring,
 * because `history.keep` is at least a day.
 */
const RENEW_AFTER_MS = 3_600_000

/**
 * Stores the records of each proxy that uses the file. Each proxy removes the old details from its
 * own rows. A save deletes all rows that were last saved before `keptSince`. Some rows change only
 * at a start, so a save also renews the other rows of its process. Every method may throw SQLite
 * errors.
 */
export class RecordTable {
  readonly #db: Database
  /** What this process has saved, by name. */
  readonly #own = new Map<string, { readonly json: string; savedAt: number }>()

  constructor(db: Database) {
    this.#db = db
  }

  /** See `RecordFile`. Only reads, so it also works on a full disk. */
  load(name: string, suffix: string | undefined): string | undefined {
    const table = this.#db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'records'").get()
    if (table === undefined) return undefined
    return this.#db
      .prepare<object, string>(
        `SELECT json FROM records WHERE name = :name OR name GLOB '*' || :suffix
         ORDER BY name = :name DESC, savedAt DESC LIMIT 1`,
      )
      .pluck()
      .get({ name, suffix: suffix ?? null })
  }

  save(name: string, json: string, now: number, keptSince: number): void {
    const db = this.#db
    this.#own.set(name, { json, savedAt: -Infinity })
    const due = [...this.#own].filter(([, { savedAt }]) => now - savedAt >= RENEW_AFTER_MS)
    db.transaction(() => {
      db.exec(NEW_TABLE)
      db.prepare('DELETE FROM records WHERE savedAt < ?').run(keptSince)
      const put = db.prepare('INSERT OR REPLACE INTO records VALUES (?, ?, ?)')
      for (const [dueName, row] of due) put.run(dueName, now, row.json)
    }).immediate()
    for (const [, row] of due) row.savedAt = now
  }
}
