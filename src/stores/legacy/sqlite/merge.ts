/** Merges two SQLite stores that have fenced the same API. */
import type { Database } from 'better-sqlite3'
import { joinToken, type Token } from '../../../base/token.ts'
import { mergeMarks } from '../../sqlite/merge-marks.ts'

/**
 * Adds `source` to `target` in one transaction. Repeating it changes nothing. Both come from
 * `openFile`, so they have the current schema, and `left_behind` has all writes that were in
 * flight.
 *
 * The higher mark wins, with its lease. Equal marks keep the target's lease, or none: both stores
 * may have issued that token, and only one holder may use it. Such a token is spent if either store
 * says so.
 *
 * @returns how many marks were added or raised
 */
export function mergeStores(target: Database, source: Database): number {
  /** Runs `change` on the target for each row that `query` finds in the source. */
  const copy = (query: string, change: string) => {
    const statement = target.prepare(change)
    for (const row of source.prepare(query).safeIntegers().iterate()) statement.run(row)
  }

  return target.transaction(() => {
    copy('SELECT key FROM sealing_key', COPY_KEY)
    // These two statements must run before `mergeMarks` raises the target's marks, because they
    // compare with those marks.
    copy('SELECT scope, generation, number, spent_by FROM marks', SPEND_EQUAL_MARK)
    copy(`SELECT leases.* FROM ${LIVE_LEASES}`, COPY_LEASE)
    if (keyOf(source) !== undefined && keyOf(source) !== keyOf(target)) {
      target.exec(CREATE_IMPORTED_KEYS)
      copy(`SELECT leases.*, key FROM ${LIVE_LEASES}, sealing_key WHERE sealed`, IMPORT_KEY)
    }
    copy('SELECT * FROM left_behind', KEEP_OLDEST_WRITE)
    copy('SELECT about FROM earlier_runs', COPY_RUN)
    return mergeMarks(target, source).taken
  })()
}

/** By scope: the token of a merged lease, and the key of the store that sealed it. */
export type ImportedKeys = ReadonlyMap<string, { readonly token: Token; readonly key: Uint8Array }>

/** Omits leases that have ended. A restore ends all leases. */
export function readImportedKeys(db: Database): ImportedKeys {
  const table = db.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'imported_keys'").get()
  if (table === undefined) return new Map()
  const rows = db
    .prepare<[], { scope: string; generation: bigint; number: bigint; key: Uint8Array }>(
      'SELECT scope, generation, number, key FROM imported_keys JOIN leases USING (scope, id)',
    )
    .safeIntegers()
    .all()
  return new Map(
    rows.map(({ scope, generation, number, key }) => [
      scope,
      { token: joinToken(generation, number), key },
    ]),
  )
}

function keyOf(db: Database): unknown {
  return db.prepare('SELECT hex(key) FROM sealing_key').pluck().get()
}

const LIVE_LEASES = 'leases JOIN marks USING (scope, generation, number)'

const SPEND_EQUAL_MARK = `
  UPDATE marks SET spent_by = ifnull(spent_by, $spent_by)
  WHERE scope = $scope AND generation = $generation AND number = $number`

const COPY_LEASE = `
  INSERT OR REPLACE INTO leases
    (scope, id, generation, number, holder, ttl_ms, granted_at, renewed_at, sealed)
  SELECT $scope, $id, $generation, $number, $holder, $ttl_ms, $granted_at, $renewed_at, $sealed
  WHERE NOT EXISTS (
    SELECT 1 FROM marks WHERE scope = $scope AND (generation, number) >= ($generation, $number))`

const KEEP_OLDEST_WRITE = `
  INSERT INTO left_behind (scope, generation, number) VALUES ($scope, $generation, $number)
  ON CONFLICT (scope) DO UPDATE SET generation = $generation, number = $number
  WHERE ($generation, $number) < (generation, number)`

const COPY_RUN = `
  INSERT INTO earlier_runs (about)
  SELECT $about WHERE NOT EXISTS (SELECT 1 FROM earlier_runs WHERE about IS $about)`

const COPY_KEY = 'INSERT INTO sealing_key SELECT $key WHERE NOT EXISTS (SELECT 1 FROM sealing_key)'

/**
 * This table is created only when two stores with different keys are merged. Earlier releases
 * ignore it, so the schema version does not change.
 */
const CREATE_IMPORTED_KEYS = `
  CREATE TABLE IF NOT EXISTS imported_keys (
    scope TEXT NOT NULL PRIMARY KEY,
    id TEXT NOT NULL,
    key BLOB NOT NULL
  ) STRICT, WITHOUT ROWID`

const IMPORT_KEY = `
  INSERT OR REPLACE INTO imported_keys (scope, id, key)
  SELECT scope, id, $key FROM leases WHERE scope = $scope AND id = $id`
