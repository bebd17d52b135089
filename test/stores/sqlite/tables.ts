/** Fills and reads the tables of a SQLite store directly. A row is its scope and its token, such as `/a 1.5`. */
import type { Database } from 'better-sqlite3'
import { formatToken, joinToken, splitToken } from '../../../src/model/token.ts'
import { token } from '../../support/stores/session.ts'

type Table = 'marks' | 'leases' | 'left_behind' | 'last_grants'
type Columns = Readonly<Record<string, string | number | null>>

const DEFAULTS: Partial<Record<Table, Columns>> = {
  marks: { raised_at: 0, presence: 0 },
  leases: { id: 'id', holder: 'worker', ttl_ms: 1, granted_at: 0, renewed_at: 0, sealed: 1 },
}

export function insert(db: Database, table: Table, rows: readonly string[], more: Columns = {}) {
  for (const row of rows) {
    const [scope, text = ''] = row.split(' ')
    const values = { scope, ...splitToken(token(text)), ...DEFAULTS[table], ...more }
    const names = Object.keys(values)
    const parameters = names.map((name) => `$${name}`)
    db.prepare(`INSERT INTO ${table} (${names.join()}) VALUES (${parameters.join()})`).run(values)
  }
}

/** With `column`, each row ends in its value. */
export function rowsOf(db: Database, table: Table, column = "''"): string[] {
  return db
    .prepare<[], [string, bigint, bigint, string | bigint | null]>(
      `SELECT scope, generation, number, ${column} FROM ${table} ORDER BY scope`,
    )
    .raw()
    .safeIntegers()
    .all()
    .map(([scope, generation, number, value]) =>
      `${scope} ${formatToken(joinToken(generation, number))} ${value ?? '-'}`.trimEnd(),
    )
}

export function valuesOf(db: Database, query: string): unknown[] {
  return db.prepare(query).pluck().all()
}
