/**
 * The SQL behind `Maintenance`. Everything here blocks, so a running proxy calls it in the store's
 * thread.
 */
import type { Database } from 'better-sqlite3'
import { highest, joinToken, splitToken, type Token } from '../../model/token.ts'
import {
  SCAN_PAGE,
  type Lowering,
  type ScopeMark,
  type StoredMark,
} from '../../core/store/maintenance.ts'
import { isGrant } from '../../core/store/metadata.ts'
import { changeFormat } from './format.ts'
import { STAMP } from './stamp.ts'

export function readIssueFloor(db: Database): Token | undefined {
  const query = db.prepare<[], [bigint, bigint]>('SELECT generation, number FROM issue_floor')
  const row = query.raw().safeIntegers().get()
  return row && joinToken(...row)
}

/** Must run in a transaction. */
export function raiseIssueFloor(db: Database, floor: Token): void {
  if ((readIssueFloor(db) ?? -1n) >= floor) return
  db.exec('DELETE FROM issue_floor')
  db.prepare('INSERT INTO issue_floor VALUES ($generation, $number)').run(splitToken(floor))
  changeFormat(db, { isPruned: true })
}

export const RECORD_GRANT = `
  INSERT INTO last_grants VALUES ($scope, $generation, $number)
  ON CONFLICT (scope) DO UPDATE SET generation = $generation, number = $number
  WHERE ($generation, $number) > (generation, number)`

type Part = bigint | null
type ScanColumns = [string, bigint, string | null, bigint, bigint, Part, Part, Part, Part]

export function scanMarks(db: Database, prefix: string, after: string | undefined): StoredMark[] {
  return db
    .prepare<[object], ScanColumns>(
      `SELECT scope, raised_at, raised_by, m.generation, m.number,
         g.generation, g.number, l.generation, l.number
       FROM marks m LEFT JOIN last_grants g USING (scope) LEFT JOIN leases l USING (scope)
       WHERE scope >= ifnull($after, $prefix) AND scope IS NOT $after
       ORDER BY scope LIMIT ${SCAN_PAGE}`,
    )
    .raw()
    .safeIntegers()
    .all({ prefix, after: after ?? null })
    .filter(([scope]) => scope.startsWith(prefix))
    .map(([scope, raisedAt, by, generation, number, ...parts]) => {
      const mark = joinToken(generation, number)
      const raisedBy = by ?? undefined
      const earlier = highest(tokenOf(parts[0], parts[1]), tokenOf(parts[2], parts[3]))
      const lastGrant = isGrant(raisedBy) ? mark : earlier
      return { scope, mark, raisedAt: Number(raisedAt), raisedBy, lastGrant }
    })
}

function tokenOf(generation: Part, number: Part): Token | undefined {
  return generation === null || number === null ? undefined : joinToken(generation, number)
}

const IS_MARK = 'scope = $scope AND generation = $generation AND number = $number'

export function unusedMarks(db: Database, marks: readonly ScopeMark[]): ScopeMark[] {
  const find = db.prepare(`
    SELECT 1 FROM marks WHERE ${IS_MARK} AND presence = 0
      AND NOT EXISTS (SELECT 1 FROM leases WHERE ${IS_MARK})
      AND NOT EXISTS (SELECT 1 FROM left_behind WHERE scope = $scope)`)
  return marks.filter(({ scope, mark }) => find.get({ scope, ...splitToken(mark) }) !== undefined)
}

export function pruneMarks(db: Database, marks: readonly ScopeMark[], floor: Token): number {
  return db.transaction(() => {
    const scopes = unusedMarks(db, marks).map(({ scope }) => scope)
    raiseIssueFloor(db, floor)
    deleteScopes(db, scopes)
    db.exec(STAMP)
    return scopes.length
  })()
}

export function deleteScopes(db: Database, scopes: readonly string[]): void {
  for (const table of ['marks', 'leases', 'last_grants']) {
    const statement = db.prepare(`DELETE FROM ${table} WHERE scope = ?`)
    for (const scope of scopes) statement.run(scope)
  }
}

export function lowerMark(db: Database, { scope, mark, to, by, lastGrant }: Lowering): boolean {
  const { generation, number } = splitToken(to)
  const lower = db.prepare(`
    UPDATE marks SET generation = ?, number = ?, raised_at = ?, raised_by = ?, spent_by = NULL
    WHERE ${IS_MARK} AND NOT EXISTS (SELECT 1 FROM earlier_runs)`)
  return db.transaction(() => {
    const { changes } = lower.run(generation, number, Date.now(), by, {
      scope,
      ...splitToken(mark),
    })
    if (changes === 0) return false
    db.exec(STAMP)
    db.prepare('DELETE FROM leases WHERE scope = ?').run(scope)
    if (lastGrant !== undefined) db.prepare(RECORD_GRANT).run({ scope, ...splitToken(lastGrant) })
    return true
  })()
}
