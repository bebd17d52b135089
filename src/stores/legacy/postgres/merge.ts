/**
 * Moves a fence from one database into another, which may be in use. The source is retired first,
 * and keeps its rows. The target records the merge last. Every step can be repeated, also by
 * several replicas at once. Rows travel as JSON, so the source may have any version of the schema.
 */
import { randomInt } from 'node:crypto'
import pg from 'pg'
import { FLOOR_TAG } from '../../../core/store/metadata.ts'
import { pages } from '../../../core/store/pages.ts'
import { SESSION_CHANNEL } from '../../postgres/channels.ts'
import { copyIssueFloor, hasLostIssueFloor, prepareCopy } from './merge-floor.ts'
import { lockSchema, RETIRED_VERSION } from '../../postgres/schema.ts'
import {
  hasTable,
  installAdditions,
  query,
  readFence,
  transaction,
} from '../../postgres/session.ts'

const PAGE = 2_000

/** The payload of the notification that follows a merge. */
export const MERGED = 'merged'

export interface OpenSession {
  readonly session: string
  readonly number: string
  readonly about: string
}

/**
 * The name of the session that records a merge in the target. The session has ended and never
 * expires. Using a session avoids a new table.
 */
export const recordOf = (source: string) => `merge of ${source}`

export async function isMerged(
  target: pg.Client,
  schema: string,
  source: string,
): Promise<boolean> {
  const text = `SELECT FROM ${pg.escapeIdentifier(schema)}.sessions WHERE session = $1`
  return (await query(target, text, [recordOf(source)])).length > 0
}

/** After a rejection, a transaction may be open: close both clients. */
export class Merge {
  readonly #source: pg.Client
  readonly #target: pg.Client
  readonly #schema: string
  readonly #quoted: string
  readonly #sourceName: string

  constructor(source: pg.Client, target: pg.Client, schema: string, sourceName: string) {
    this.#source = source
    this.#target = target
    this.#schema = schema
    this.#quoted = pg.escapeIdentifier(schema)
    this.#sourceName = sourceName
  }

  /**
   * Whether the source and the target are one database under two addresses. Their advisory locks
   * conflict only in that case.
   */
  isSameDatabase(): Promise<boolean> {
    const lock = [randomInt(2 ** 47)]
    return transaction(this.#target, async () => {
      await query(this.#target, 'SELECT pg_advisory_xact_lock($1)', lock)
      const taken = await query(this.#source, 'SELECT WHERE pg_try_advisory_xact_lock($1)', lock)
      return taken.length === 0
    })
  }

  /**
   * Whether the source has sessions, open or ended, and none belongs to the build that misread the
   * settings (database.ts). Only the sessions of that build lack `FLOOR_TAG`. The records of merges
   * and resumes do not count. False for a retired source, because its merge has begun and must be
   * finished.
   */
  async hasOnlyLaterSessions(): Promise<boolean> {
    const s = this.#quoted
    const rows = await query(
      this.#source,
      `SELECT FROM ${s}.sessions CROSS JOIN ${s}.fence
       WHERE session NOT LIKE $1 AND version <> ${RETIRED_VERSION}
       HAVING bool_and(strpos(about, $2) > 0)`,
      [recordOf('%'), FLOOR_TAG],
    )
    return rows.length > 0
  }

  /** The sessions at the source that may have writes in flight. */
  openSessions(): Promise<OpenSession[]> {
    const s = this.#quoted
    return query<OpenSession>(
      this.#source,
      `SELECT session, number::text, about FROM ${s}.sessions CROSS JOIN ${s}.fence
       WHERE buried_at IS NULL AND version <> ${RETIRED_VERSION} ORDER BY session`,
    )
  }

  /**
   * Closes the source to replicas. Returns false, and changes nothing, if its sessions differ from
   * `expected`. `RETIRED_VERSION` stops new connections, and `halted` stops open ones. If the
   * source was already halted, the earlier reason is kept on a second line.
   */
  retire(expected: readonly OpenSession[], targetName: string): Promise<boolean> {
    const [source, s] = [this.#source, this.#quoted]
    return transaction(source, async () => {
      await query(source, `LOCK TABLE ${s}.fence IN EXCLUSIVE MODE`)
      if (JSON.stringify(await this.openSessions()) !== JSON.stringify(expected)) return false
      // `RETIRED_VERSION` would hide the loss of the issue floor, so record the loss as a halt.
      // `finish` copies that halt to the target.
      if (await hasLostIssueFloor(source, this.#schema))
        await query(source, `UPDATE ${s}.fence SET halted = coalesce(halted, 'a table was lost')`)
      await query(
        source,
        `UPDATE ${s}.fence SET version = $1, halted = concat_ws(chr(10), $2::text, halted) WHERE version <> $1`,
        [RETIRED_VERSION, `its marks have moved to ${targetName}`],
      )
      return true
    })
  }

  /**
   * Copies the marks and the issue floor. The higher mark wins, and a token is spent if either side
   * has spent it. Returns the number of marks in the source.
   */
  async copyMarks(): Promise<number> {
    const [target, s] = [this.#target, this.#quoted]
    let count = 0
    const read = (after: string | undefined) =>
      query<{ scope: string; json: string }>(
        this.#source,
        `SELECT scope, to_json(m)::text AS json FROM ${s}.marks m
         WHERE $1::text IS NULL OR scope > $1 ORDER BY scope LIMIT ${PAGE}`,
        [after],
      )
    for await (const rows of pages(read)) {
      // Locks the marks in the same order as a commit does.
      await transaction(target, async () => {
        await query(target, `LOCK TABLE ${s}.fence IN ROW SHARE MODE`)
        // Do not copy if another replica has finished the merge: a reset may have lowered a mark
        // since.
        if (await isMerged(target, this.#schema, this.#sourceName)) return
        const isUnpruned = await prepareCopy(target, this.#schema, jsonArray(rows))
        await query(
          target,
          `INSERT INTO ${s}.marks AS m
           SELECT * FROM json_populate_recordset(NULL::${s}.marks, $1) r WHERE ${isUnpruned}
           ORDER BY scope COLLATE "C"
           ON CONFLICT (scope) DO UPDATE SET mark = excluded.mark, spent_by = excluded.spent_by,
             raised_at = excluded.raised_at, raised_by = excluded.raised_by
           WHERE (m.mark, m.spent_by IS NOT NULL) < (excluded.mark, excluded.spent_by IS NOT NULL)`,
          [jsonArray(rows)],
        )
      })
      count += rows.length
    }
    await copyIssueFloor(this.#source, target, this.#schema)
    return count
  }

  /** Copies the sealing key, the leases, the floor and a halt, and records the merge. */
  async finish(): Promise<void> {
    const [source, target, s] = [this.#source, this.#target, this.#quoted]
    const fence = await readFence(source, this.#schema)
    const leases = await query<{ json: string }>(
      source,
      `SELECT to_json(l)::text AS json FROM ${s}.leases l`,
    )
    const otherKey = await this.#copyKey()
    const keepsKey = otherKey !== undefined && leases.length > 0
    if (keepsKey) await installAdditions(target, this.#schema)
    await transaction(target, async () => {
      await query(target, lockSchema(this.#schema))
      await query(target, `LOCK TABLE ${s}.fence IN EXCLUSIVE MODE`)
      if (await isMerged(target, this.#schema, this.#sourceName)) return
      const scopes = await this.#insertLeases(jsonArray(leases))
      if (keepsKey) await this.#keepKey(otherKey, scopes)
      // A leader reads the leases when it is elected, so new leases need a new election.
      await query(
        target,
        `UPDATE ${s}.fence SET floor = greatest(floor, $1), halted = coalesce(halted, $2),
           master = CASE WHEN $3 THEN NULL ELSE master END`,
        [fence?.floor, fence?.halted?.split('\n')[1], scopes.length > 0],
      )
      // Running replicas cache marks. They learn of the higher ones as in a takeover.
      await query(
        target,
        `UPDATE ${s}.presences p SET wanted = true FROM ${s}.marks m, ${s}.fence
         WHERE m.scope = p.scope AND oldest < greatest(mark, floor)`,
      )
      await query(
        target,
        `WITH record AS (INSERT INTO ${s}.sessions VALUES ($1, 0, '{}', 'infinity', true))
         SELECT pg_notify($2, '${MERGED}')
         UNION ALL SELECT pg_notify(${SESSION_CHANNEL}, '${MERGED}') FROM ${s}.sessions WHERE buried_at IS NULL`,
        [recordOf(this.#sourceName), this.#schema],
      )
    })
  }

  /** Returns the source's key if the target has another one already. */
  async #copyKey(): Promise<Buffer | undefined> {
    const s = this.#quoted
    if (!(await hasTable(this.#source, this.#schema, 'sealing'))) return undefined
    const [old] = await query<{ key: Buffer }>(this.#source, `SELECT key FROM ${s}.sealing`)
    if (old === undefined) return undefined
    const same = await query(this.#target, `SELECT WHERE ${s}.sealing_key($1) = $1`, [old.key])
    return same.length > 0 ? undefined : old.key
  }

  /**
   * Copies the leases whose token is the target's mark, and returns their scopes. If both sides
   * have leased the same token, the target's holder keeps it.
   */
  async #insertLeases(json: string): Promise<string[]> {
    const s = this.#quoted
    const rows = await query<{ scope: string }>(
      this.#target,
      `INSERT INTO ${s}.leases AS l
       SELECT scope, token, id, holder, ttl_ms, granted_at, renewed_at, coalesce(sealed, false)
         FROM json_populate_recordset(NULL::${s}.leases, $1) JOIN ${s}.marks USING (scope) WHERE token = mark
       ON CONFLICT (scope) DO UPDATE SET token = excluded.token, id = excluded.id, holder = excluded.holder,
         ttl_ms = excluded.ttl_ms, granted_at = excluded.granted_at, renewed_at = excluded.renewed_at,
         sealed = excluded.sealed
       WHERE l.token < excluded.token RETURNING scope`,
      [json],
    )
    return rows.map(({ scope }) => scope)
  }

  /**
   * Stores the source's key for the leases in `scopes` only. If it were valid for all tokens, two
   * holders of the same token would both pass.
   */
  async #keepKey(key: Buffer, scopes: readonly string[]): Promise<void> {
    const s = this.#quoted
    await query(
      this.#target,
      `INSERT INTO ${s}.imported_seals SELECT scope, token, $1 FROM ${s}.leases WHERE scope = ANY ($2)
       ON CONFLICT (scope) DO UPDATE SET token = excluded.token, key = excluded.key`,
      [key, scopes],
    )
  }
}

/** The rows stay text, because a token does not fit into a JavaScript number. */
function jsonArray(rows: readonly { json: string }[]): string {
  return `[${rows.map(({ json }) => json).join()}]`
}
