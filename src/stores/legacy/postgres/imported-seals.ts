import { randomUUID } from 'node:crypto'
import pg from 'pg'
import type { Token } from '../../../base/token.ts'
import type { ImportedKey } from '../../../core/store/store.ts'
import type { Connection } from '../../postgres/connection.ts'
import { hasTable, query } from '../../postgres/session.ts'
import { recordOf } from './merge.ts'

const READ_MS = 5_000

/**
 * Caches the table `imported_seals`, so that checking a wrong seal needs no query. Merges and
 * migrations add rows to that table.
 */
export class ImportedSeals {
  readonly #connection: Connection
  readonly #schema: string
  #merges: number | undefined
  #byScope = new Map<string, { token: string; key: Buffer }>()

  constructor(connection: Connection, schema: string) {
    this.#connection = connection
    this.#schema = pg.escapeIdentifier(schema)
  }

  keyOf(scope: string, token: Token): Buffer | undefined {
    const row = this.#byScope.get(scope)
    return row?.token === String(token) ? row.key : undefined
  }

  /**
   * Stores the keys. Also records a merge, so that running replicas read the table at their next
   * `refresh`.
   */
  async add(keys: readonly ImportedKey[]): Promise<void> {
    const s = this.#schema
    await this.#connection.installAdditions()
    await this.#connection.query(
      `WITH seals AS (
         INSERT INTO ${s}.imported_seals SELECT * FROM unnest($1::text[], $2::numeric[], $3::bytea[])
         ON CONFLICT (scope) DO UPDATE SET token = excluded.token, key = excluded.key
       ) INSERT INTO ${s}.sessions VALUES ($4, 0, '{}', 'infinity', true)`,
      [
        keys.map(({ scope }) => scope),
        keys.map(({ token }) => String(token)),
        keys.map(({ key }) => key),
        recordOf(randomUUID()),
      ],
      READ_MS,
    )
  }

  /**
   * Like `refresh`, but ignores the cached number of merges. A restored store may have the same
   * number of merges, but different seals.
   */
  reload(limitMs: number): Promise<void> {
    this.#merges = undefined
    return this.refresh(limitMs)
  }

  /**
   * Reads the table again if the number of merges has changed. Counting them takes one small query,
   * with the timeout `limitMs`. Rejects with a `StoreError`.
   */
  async refresh(limitMs: number): Promise<void> {
    const s = this.#schema
    const { length: merges } = await this.#connection.query(
      `SELECT FROM ${s}.sessions WHERE session LIKE $1 AND to_regclass($2) IS NOT NULL`,
      [recordOf('%'), `${s}.imported_seals`],
      limitMs,
    )
    if (merges === this.#merges) return
    const text = `SELECT scope, token::text, key FROM ${s}.imported_seals`
    type Row = Readonly<{ scope: string; token: string; key: Buffer }>
    const rows = merges === 0 ? [] : await this.#connection.query<Row>(text, [], READ_MS)
    this.#byScope = new Map(rows.map((row) => [row.scope, row]))
    this.#merges = merges
  }
}

/**
 * Also records a merge, because replicas of earlier releases read the table again only after a
 * merge.
 */
export async function deleteImportedSeals(client: pg.Client, schema: string): Promise<void> {
  if (!(await hasTable(client, schema, 'imported_seals'))) return
  const s = pg.escapeIdentifier(schema)
  await query(
    client,
    `WITH deleted AS (DELETE FROM ${s}.imported_seals)
       INSERT INTO ${s}.sessions VALUES ($1, 0, '{}', 'infinity', true)`,
    [recordOf(randomUUID())],
  )
}
