/**
 * The lowest generation of a resumed store. Everything here blocks.
 *
 * It needs no format of its own. Every mark rises to the first token of the generation, and the issue floor rises to
 * the token before that. So each release that can open a pruned store refuses older tokens in every scope, also after
 * its own `restore`, `reset`, `prune` and `store migrate`. The table `lowest_generation` only tells this floor from
 * that of a prune. Earlier releases ignore it.
 */
import type { Database } from 'better-sqlite3'
import { joinToken, type Token } from '../../base/token.ts'
import type { Floors } from '../../core/store/maintenance.ts'
import { GRANT_TAG } from '../../core/store/metadata.ts'
import { raiseIssueFloor, readIssueFloor } from './maintenance.ts'

/** Undefined if the store was never resumed. */
export function readGeneration(db: Database): bigint | undefined {
  const table = db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'lowest_generation'").get()
  if (table === undefined) return undefined
  const query = db.prepare<[], bigint>('SELECT generation FROM lowest_generation')
  return query.pluck().safeIntegers().get()
}

/** For a damaged store, whose generation may be wrong. One that is too high would lock every owner out. */
export function readConfirmedGeneration(db: Database): bigint | undefined {
  const generation = readGeneration(db)
  if (generation === undefined) return undefined
  const firstAllowed = (readIssueFloor(db) ?? 0n) + 1n
  return firstAllowed >= joinToken(generation, 0n) ? generation : undefined
}

export function readFloors(db: Database): Floors {
  const [generation, issueFloor] = [readGeneration(db), readIssueFloor(db)]
  if (generation === undefined) return { issueFloor }
  const floor = joinToken(generation, 0n)
  return issueFloor === floor - 1n
    ? { floor, replacedIssueFloor: issueFloor }
    : { floor, issueFloor }
}

/** Never lowers it. Must run in a transaction. */
export function raiseGeneration(db: Database, generation: bigint): void {
  if ((readGeneration(db) ?? 0n) >= generation) return
  db.exec(`
    CREATE TABLE IF NOT EXISTS lowest_generation (generation INTEGER NOT NULL) STRICT;
    DELETE FROM lowest_generation`)
  for (const statement of [RECORD_GENERATION, RAISE_GRANTS, RAISE_MARKS]) {
    db.prepare(statement).run({ generation })
  }
  raiseIssueFloor(db, (joinToken(generation, 0n) - 1n) as Token)
}

const RECORD_GENERATION = 'INSERT INTO lowest_generation VALUES ($generation)'

/** With leases, a prune deletes only the marks that count as granted. */
const RAISE_GRANTS = `
  INSERT OR REPLACE INTO last_grants
  SELECT scope, $generation, 0 FROM marks
  WHERE generation < $generation
    AND (instr(raised_by, '${GRANT_TAG}') > 0 OR scope IN (SELECT scope FROM last_grants))`

/** `raised_at` stays, because a prune reads it as the last use. */
const RAISE_MARKS = `
  UPDATE marks SET generation = $generation, number = 0, raised_by = NULL, spent_by = NULL
  WHERE generation < $generation`
