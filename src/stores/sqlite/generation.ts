/**
 * Reads and raises the lowest generation of a resumed store. Everything here blocks.
 *
 * A resume needs no format version of its own. It raises each lower mark to the first token of the
 * generation, and the issue floor to the token before that. So each release that can open a pruned
 * store refuses older tokens in every scope, even after that release's `restore`, `reset`, `prune`
 * or `store migrate`. The table `lowest_generation` only distinguishes this floor from that of a
 * prune. Earlier releases ignore the table.
 */
import type { Database } from 'better-sqlite3'
import { highest, joinToken, type Token } from '../../model/token.ts'
import type { Floors } from '../../core/store/maintenance.ts'
import { GRANT_TAG } from '../../core/store/metadata.ts'
import type { KnownTokens } from '../lock-out.ts'
import { raiseIssueFloor, readIssueFloor } from './maintenance.ts'

/** Undefined if the store was never resumed. */
export function readGeneration(db: Database): bigint | undefined {
  const table = db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'lowest_generation'").get()
  if (table === undefined) return undefined
  const query = db.prepare<[], bigint>('SELECT generation FROM lowest_generation')
  return query.pluck().safeIntegers().get()
}

/**
 * Reads the generation of a damaged store, and returns it only if the issue floor confirms it. A
 * generation that damage has made too high would lock every owner out.
 */
export function readConfirmedGeneration(db: Database): bigint | undefined {
  const generation = readGeneration(db)
  if (generation === undefined) return undefined
  const firstAllowed = (readIssueFloor(db) ?? 0n) + 1n
  return firstAllowed >= joinToken(generation, 0n) ? generation : undefined
}

export function readKnownTokens(db: Database): KnownTokens {
  const query = db.prepare<[], { generation: bigint; number: bigint }>(
    'SELECT generation, number FROM marks ORDER BY generation DESC, number DESC LIMIT 1',
  )
  const row = query.safeIntegers().get()
  const highestMark = highest(row && joinToken(row.generation, row.number), readIssueFloor(db))
  return { highestMark, generation: readGeneration(db) }
}

export function readFloors(db: Database): Floors {
  const [generation, issueFloor] = [readGeneration(db), readIssueFloor(db)]
  if (generation === undefined) return { issueFloor }
  const floor = joinToken(generation, 0n)
  return issueFloor === floor - 1n
    ? { floor, replacedIssueFloor: issueFloor }
    : { floor, issueFloor }
}

/** Does nothing if the generation is already as high. Must run in a transaction. */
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

/**
 * Records the raised mark as the last grant of each scope that has had a lease. Otherwise the scope
 * could not be pruned: with leases, a prune deletes only marks that count as granted.
 */
const RAISE_GRANTS = `
  INSERT OR REPLACE INTO last_grants
  SELECT scope, $generation, 0 FROM marks
  WHERE generation < $generation
    AND (instr(raised_by, '${GRANT_TAG}') > 0 OR scope IN (SELECT scope FROM last_grants))`

/** Keeps `raised_at`, because a prune reads it as the time of the scope's last use. */
const RAISE_MARKS = `
  UPDATE marks SET generation = $generation, number = 0, raised_by = NULL, spent_by = NULL
  WHERE generation < $generation`
