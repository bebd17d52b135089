/** The part of a merge (merge.ts) that concerns pruning. Every step can be repeated. */
import pg from 'pg'
import { OLDER_VERSION, SCAN_PAGE } from '../../../core/store/maintenance.ts'
import { UNKNOWN_HOLDER } from '../../../core/store/metadata.ts'
import { pages } from '../../../core/store/pages.ts'
import { StoreError } from '../../../core/store/store.ts'
import { isGrantSql, PRUNED_VERSION, recordGrants } from '../../postgres/maintenance-schema.ts'
import { hasTable, installAdditions, query, readFence } from '../../postgres/session.ts'

export async function hasLostIssueFloor(source: pg.Client, schema: string): Promise<boolean> {
  if ((await readFence(source, schema))?.version !== PRUNED_VERSION) return false
  if (!(await hasTable(source, schema, 'issue_floor'))) return true
  return (
    (await query(source, `SELECT FROM ${pg.escapeIdentifier(schema)}.issue_floor`)).length === 0
  )
}

/**
 * Prepares to copy the marks in `json`. Must run in the transaction of the copy, after it has
 * locked `fence`. If only one of a scope's two marks is a grant, records that one as the last
 * grant, because the other may win. Returns a SQL condition that selects the rows `r` that the
 * target cannot have pruned.
 */
export async function prepareCopy(
  target: pg.Client,
  schema: string,
  json: string,
): Promise<string> {
  if (!(await hasTable(target, schema, 'issue_floor'))) return 'true'
  const s = pg.escapeIdentifier(schema)
  const [ours, theirs] = [isGrantSql('m.raised_by'), isGrantSql('r.raised_by')]
  const rows = `json_populate_recordset(NULL::${s}.marks, $1)`
  // Locks all scopes in one pass, in the order of a commit. Locking the new ones later could
  // deadlock.
  const added = await query<{ scope: string }>(
    target,
    `INSERT INTO ${s}.marks AS m SELECT * FROM ${rows} ORDER BY scope COLLATE "C"
     ON CONFLICT (scope) DO UPDATE SET mark = m.mark WHERE false RETURNING scope`,
    [json],
  )
  // A pruned mark must not return.
  await query(
    target,
    `DELETE FROM ${s}.marks WHERE scope = ANY ($1) AND mark <= (SELECT token FROM ${s}.issue_floor)`,
    [added.map(({ scope }) => scope)],
  )
  const grants = `SELECT scope, CASE WHEN ${ours} THEN m.mark ELSE r.mark END
    FROM ${s}.marks m JOIN ${rows} r USING (scope) WHERE ${ours} <> ${theirs} ORDER BY scope`
  await query(target, recordGrants(s, grants), [json])
  return `EXISTS (SELECT FROM ${s}.marks WHERE scope = r.scope)`
}

/**
 * Copies the last grants and the issue floor. Call it after the marks are copied. If the source may
 * have pruned a higher mark than the target's, the target's mark is raised above the floor.
 */
export async function copyIssueFloor(
  source: pg.Client,
  target: pg.Client,
  schema: string,
): Promise<void> {
  if (!(await hasTable(source, schema, 'issue_floor'))) return
  const s = pg.escapeIdentifier(schema)
  const [{ floor, grants } = {}] = await query<Partial<Record<'floor' | 'grants', string | null>>>(
    source,
    `SELECT (SELECT token::text FROM ${s}.issue_floor) AS floor,
       (SELECT json_agg(g)::text FROM ${s}.last_grants g) AS grants`,
  )
  if (floor === null && grants === null) return
  await installAdditions(target, schema)
  const rows = `SELECT * FROM json_populate_recordset(NULL::${s}.last_grants, $1) ORDER BY scope COLLATE "C"`
  await query(target, recordGrants(s, rows), [grants])
  if (floor === null) return

  const refused = await query(target, `SELECT WHERE ${s}.prune('{}', '{}', $1) IS NULL`, [floor])
  if (refused.length > 0) throw new StoreError(OLDER_VERSION)
  const low = `SELECT scope FROM ${s}.marks WHERE mark <= $1 AND ($2::text IS NULL OR scope > $2)
    ORDER BY scope LIMIT ${SCAN_PAGE}`
  for await (const page of pages((after) =>
    query<{ scope: string }>(target, low, [floor, after]),
  )) {
    const pruned = await query<{ scope: string }>(
      source,
      `SELECT scope FROM unnest($1::text[]) AS t (scope)
       WHERE NOT EXISTS (SELECT FROM ${s}.marks WHERE scope = t.scope)`,
      [page.map(({ scope }) => scope)],
    )
    await query(
      target,
      `UPDATE ${s}.marks SET mark = $1::numeric + 1, raised_at = now(), raised_by = $2, spent_by = NULL
       WHERE scope IN (SELECT scope FROM ${s}.marks WHERE scope = ANY ($3) AND mark <= $1 ORDER BY scope FOR UPDATE)`,
      [floor, UNKNOWN_HOLDER, pruned.map(({ scope }) => scope)],
    )
  }
}
