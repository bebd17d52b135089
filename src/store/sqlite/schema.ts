/** The tables of the SQLite store, and the migrations from earlier versions. */
import type { Database } from 'better-sqlite3'

/** "fenc" */
export const APPLICATION_ID = 0x66656e63
const SCHEMA_VERSION = 6
/** The same tables, with an issue floor. Only the first prune sets it, so that older releases refuse the store. */
export const PRUNED_VERSION = 7

/** The SQL that upgrades each older version to the next. */
const MIGRATIONS: Readonly<Record<number, string>> = {
  1: `
    CREATE TABLE leases (
      scope TEXT NOT NULL PRIMARY KEY,
      id TEXT NOT NULL,
      generation INTEGER NOT NULL,
      number INTEGER NOT NULL,
      holder TEXT NOT NULL,
      ttl_ms INTEGER NOT NULL,
      granted_at INTEGER NOT NULL
    ) STRICT, WITHOUT ROWID;
  `,
  // Version 2 did not record which tokens were spent, so all count as spent.
  2: 'ALTER TABLE marks ADD COLUMN spent INTEGER NOT NULL DEFAULT 1',
  // Version 3 did not record which scopes were in use, so after an unclean stop all count as used.
  3: `
    ALTER TABLE marks RENAME COLUMN overlapping TO presence;
    UPDATE marks SET presence = iif((SELECT clean FROM run), 0, presence + 1);
    ALTER TABLE marks ADD COLUMN spent_by TEXT;
    UPDATE marks SET spent_by = 'an earlier version' WHERE spent;
    ALTER TABLE marks DROP COLUMN spent;
    ALTER TABLE leases ADD COLUMN renewed_at INTEGER NOT NULL DEFAULT 0;
    UPDATE leases SET renewed_at = granted_at;
    CREATE TABLE left_behind (
      scope TEXT NOT NULL PRIMARY KEY,
      generation INTEGER NOT NULL,
      number INTEGER NOT NULL
    ) STRICT, WITHOUT ROWID;
    ALTER TABLE run RENAME COLUMN probes TO renewals;
  `,
  // Version 4 did not record session metadata, so earlier runs get an empty `about`.
  4: `
    ALTER TABLE leases ADD COLUMN sealed INTEGER NOT NULL DEFAULT 0;
    ALTER TABLE run ADD COLUMN about TEXT;
    CREATE TABLE earlier_runs (id INTEGER PRIMARY KEY, about TEXT) STRICT;
    INSERT INTO earlier_runs (about) SELECT NULL WHERE EXISTS (SELECT 1 FROM left_behind);
    CREATE TABLE sealing_key (key BLOB NOT NULL) STRICT;
  `,
  // The first programs of version 5 recorded leases as sealed, but had no key and issued bare tokens.
  5: `
    ALTER TABLE marks ADD COLUMN raised_by TEXT;
    UPDATE leases SET sealed = 0 WHERE NOT EXISTS (SELECT 1 FROM sealing_key);
  `,
}

/**
 * `marks.presence` records which writes may be in flight: 0 none, 1 writes with the mark, 2 older writes too.
 * `left_behind` has the oldest token with which an earlier run may have left writes in flight. `earlier_runs`
 * has the distinct session metadata of those runs. `stamp.ts` explains `run.renewals`.
 */
export const NEW_STORE = `
  BEGIN;
  CREATE TABLE marks (
    scope TEXT NOT NULL PRIMARY KEY,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    raised_at INTEGER NOT NULL,
    presence INTEGER NOT NULL,
    spent_by TEXT,
    raised_by TEXT
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE left_behind (
    scope TEXT NOT NULL PRIMARY KEY,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE leases (
    scope TEXT NOT NULL PRIMARY KEY,
    id TEXT NOT NULL,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL,
    holder TEXT NOT NULL,
    ttl_ms INTEGER NOT NULL,
    granted_at INTEGER NOT NULL,
    renewed_at INTEGER NOT NULL,
    sealed INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE run (
    clean INTEGER NOT NULL,
    complete INTEGER NOT NULL,
    renewals INTEGER NOT NULL,
    about TEXT
  ) STRICT;
  CREATE TABLE earlier_runs (id INTEGER PRIMARY KEY, about TEXT) STRICT;
  CREATE TABLE sealing_key (key BLOB NOT NULL) STRICT;
  INSERT INTO run (clean, complete, renewals) VALUES (1, 1, 0);
  PRAGMA application_id = ${APPLICATION_ID};
  PRAGMA user_version = ${SCHEMA_VERSION};
  COMMIT;
  PRAGMA journal_mode = WAL;
`

/**
 * Begins a run after an unclean stop, by moving the last run's presences to `left_behind`. An existing row has
 * an older token and is kept. If the last run had older writes too, their token is unknown, and 0 is used.
 */
export const BEGIN_RUN = `
  INSERT INTO left_behind (scope, generation, number)
    SELECT scope, iif(presence = 1, generation, 0), iif(presence = 1, number, 0)
    FROM marks WHERE presence <> 0
    ON CONFLICT (scope) DO UPDATE SET generation = 0, number = 0
      WHERE excluded.generation = 0 AND excluded.number = 0;
  INSERT INTO earlier_runs (about)
    SELECT about FROM run
    WHERE EXISTS (SELECT 1 FROM marks WHERE presence <> 0)
      AND NOT EXISTS (SELECT 1 FROM earlier_runs WHERE about IS run.about);
  UPDATE marks SET presence = 0 WHERE presence <> 0;
`

/**
 * Tables that older releases ignore. `issue_floor` has one row after the first prune. `last_grants` has the token
 * of a scope's last lease, if something else has raised the mark since.
 */
const ADDITIONS = `
  CREATE TABLE IF NOT EXISTS issue_floor (generation INTEGER NOT NULL, number INTEGER NOT NULL) STRICT;
  CREATE TABLE IF NOT EXISTS last_grants (
    scope TEXT NOT NULL PRIMARY KEY,
    generation INTEGER NOT NULL,
    number INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
`

/** Whether this program can open a store of this version. */
export function isKnownVersion(version: number): boolean {
  return version >= 1 && version <= PRUNED_VERSION
}

/** Upgrades the store to the current schema. */
export function migrate(db: Database): void {
  const schema = Number(db.pragma('user_version', { simple: true }))
  db.exec(ADDITIONS)
  if (schema >= SCHEMA_VERSION) return
  for (let next = schema; next < SCHEMA_VERSION; next++) db.exec(MIGRATIONS[next] ?? '')
  db.pragma(`user_version = ${SCHEMA_VERSION}`)
}
