import { ignoreStoreError, type Commit, type Committed } from '../../core/store/store.ts'
import type { Connection } from './connection.ts'
import { decode, encode } from './text.ts'

/** The time limit is short, because the commit's result waits for this query. */
const QUERY_MS = 500

/**
 * Sets `Raised.isImplied`. The function `commit` does not distinguish a mark that the issue floor
 * implies from a stored mark, and a proxy may lack the privilege to replace the function. So a
 * commit with a stale token costs a second query. If that query fails, the refusal gets the
 * ordinary explanation.
 *
 * @param s the quoted schema
 */
export async function flagImpliedMarks(
  connection: Connection,
  s: string,
  { raises }: Commit,
  committed: Committed,
): Promise<Committed> {
  const stale = raises.flatMap(({ scope, to }, i) => {
    const mark = committed.raised[i]?.mark
    return typeof to === 'bigint' && mark !== undefined && mark > to ? { scope, mark } : []
  })
  if (stale.length === 0) return committed
  const rows = await connection
    .query<{ scope: string }>(
      `SELECT scope FROM unnest($1::text[], $2::numeric[]) AS refused (scope, mark)
       WHERE (SELECT true FROM ${s}.marks m WHERE m.scope = refused.scope) IS NULL
         AND mark IS DISTINCT FROM (SELECT floor FROM ${s}.fence WHERE one)`,
      [stale.map(({ scope }) => encode(scope)), stale.map(({ mark }) => String(mark))],
      QUERY_MS,
    )
    .catch(ignoreStoreError)
  const implied = new Set(rows?.map(({ scope }) => decode(scope)))
  const raised = committed.raised.map((one, i) =>
    implied.has(raises[i]?.scope ?? '') ? { ...one, isImplied: true as const } : one,
  )
  return { ...committed, raised }
}
