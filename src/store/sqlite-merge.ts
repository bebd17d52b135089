/** Merges two SQLite stores that have fenced the same API. */
import type { Database } from 'better-sqlite3'

export interface Merged {
  /** Marks that were higher in the source, or missing in the target. */
  readonly marks: number
  /** Copied leases whose seals no longer verify, because the target needs its own key. */
  readonly invalidSeals: number
}

/**
 * Adds `source` to `target` in one transaction. Repeating it changes nothing. Both come from `openFile`, so they
 * have the current schema, and `left_behind` has all writes that were in flight.
 *
 * The higher mark wins, with its lease. Equal marks keep the target's lease, or none: both stores may have issued
 * that token, and only one holder may use it. Such a token is spent if either store says so.
 */
export function mergeStores(target: Database, source: Database): Merged {
  /** Runs `change` on the target for each row that `query` finds in the source. Returns the changed rows. */
  const copy = (query: string, change: string) => {
    const statement = target.prepare(change)
    let changed = 0
    for (const row of source.prepare(query).safeIntegers().iterate()) {
      changed += statement.run(row).changes
    }
    return changed
  }

  return target.transaction(() => {
    // These compare with the target's marks before they rise.
    const ties = copy('SELECT scope, generation, number, spent_by FROM marks', SPEND_EQUAL_MARK)
    const sealed = copy(`SELECT leases.* FROM ${LIVE_LEASES} WHERE sealed`, COPY_LEASE)
    copy(`SELECT leases.* FROM ${LIVE_LEASES} WHERE NOT sealed`, COPY_LEASE)

    const marks = copy('SELECT * FROM marks', RAISE_MARK)
    copy('SELECT * FROM left_behind', KEEP_OLDEST_WRITE)
    copy('SELECT about FROM earlier_runs', COPY_RUN)

    // A store has one key. The target's stays if a lease needs it, or if it tells two holders of a token apart.
    const allSealed = valueOf(target, `SELECT count(*) FROM ${LIVE_LEASES} WHERE sealed`)
    if (sealed > 0 && sealed === allSealed && ties === 0) target.exec('DELETE FROM sealing_key')
    copy('SELECT key FROM sealing_key', COPY_KEY)
    const isSameKey = valueOf(target, READ_KEY) === valueOf(source, READ_KEY)
    return { marks, invalidSeals: isSameKey ? 0 : sealed }
  })()
}

function valueOf(db: Database, query: string): unknown {
  return db.prepare(query).pluck().get()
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

const RAISE_MARK = `
  INSERT INTO marks (scope, generation, number, raised_at, presence, spent_by, raised_by)
  VALUES ($scope, $generation, $number, $raised_at, 0, $spent_by, $raised_by)
  ON CONFLICT (scope) DO UPDATE SET generation = $generation, number = $number,
    raised_at = $raised_at, spent_by = $spent_by, raised_by = $raised_by
  WHERE ($generation, $number) > (generation, number)`

const KEEP_OLDEST_WRITE = `
  INSERT INTO left_behind (scope, generation, number) VALUES ($scope, $generation, $number)
  ON CONFLICT (scope) DO UPDATE SET generation = $generation, number = $number
  WHERE ($generation, $number) < (generation, number)`

const COPY_RUN = `
  INSERT INTO earlier_runs (about)
  SELECT $about WHERE NOT EXISTS (SELECT 1 FROM earlier_runs WHERE about IS $about)`

const COPY_KEY = 'INSERT INTO sealing_key SELECT $key WHERE NOT EXISTS (SELECT 1 FROM sealing_key)'
const READ_KEY = 'SELECT hex(key) FROM sealing_key'
