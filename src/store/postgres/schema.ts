import pg from 'pg'
import { FIRST_ISSUED, joinToken, MAX_PART } from '../../base/token.ts'

const LAST_TOKEN = joinToken(MAX_PART, MAX_PART)

/**
 * The version that `postgresSchema` creates. Increase it with every change that all proxies need. The next
 * start upgrades an older store, and older proxies then refuse to connect to it.
 *
 * During a rolling update, older proxies keep using their open connections. So the functions must still accept
 * their arguments.
 *
 * Two parts of version 3 are optional: the table `imported_seals`, and `assumeDurable` in a commit. A
 * store that lacks them gets them when they are needed. Older proxies work with and without them.
 */
export const SCHEMA_VERSION = 3

/** The version of a schema whose marks have moved to another database. No proxy connects to it. */
export const RETIRED_VERSION = 1_000_000

/**
 * The SQL that creates or upgrades the tables and functions of one fence. It is idempotent, and needs the
 * privilege to create them. It grants `role` the privileges that a proxy needs if it does not own the schema.
 *
 * Locks. All changes to a scope happen under the row lock of its mark. A commit locks marks in scope order, to
 * avoid deadlocks. Before the marks, it locks only its session, the sessions that it evicts, and the fence row
 * if it asks to lead. A commit that holds a mark never waits for those. After the marks, it skips locked rows.
 *
 * Snapshots. A commit must be a function, not one SQL statement. In READ COMMITTED, each statement of a
 * function takes a new snapshot, so it sees what was committed while earlier statements waited for locks. One
 * large statement would miss presences.
 */
export function postgresSchema(schema: string, role?: string): string {
  const s = pg.escapeIdentifier(schema)
  const to = role === undefined ? undefined : pg.escapeIdentifier(role)
  const grants = `
GRANT USAGE ON SCHEMA ${s} TO ${to ?? 'ROLE'};
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ${s} TO ${to ?? 'ROLE'};
`
  return `BEGIN;
-- Several proxies may start at once.
SELECT pg_advisory_xact_lock(hashtext(${pg.escapeLiteral(`fencing-proxy ${schema}`)}));
-- Commits wait for a change of a table, which itself may wait for a backup. Then it is tried again later.
SET LOCAL lock_timeout = '1400ms';

DO $do$ BEGIN
  -- IF NOT EXISTS would need the right to create schemas even if this one is there.
  IF to_regnamespace(${pg.escapeLiteral(s)}) IS NULL THEN CREATE SCHEMA ${s}; END IF;
END $do$;

-- Tokens are numeric: G.N is G * 2^63 + N. So their order is that of tokens.
-- In texts, the character U+0000 is written as U+0001 U+0001, and U+0001 as U+0001 U+0002.

CREATE TABLE IF NOT EXISTS ${s}.fence (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  version integer NOT NULL,
  master text,                        -- the session that may change leases
  halted text,                        -- why nobody may commit
  floor numeric(38)                   -- no mark counts as lower
);

-- One run of one replica. For 30 days after its end the row tells that it was evicted.
CREATE TABLE IF NOT EXISTS ${s}.sessions (
  session text COLLATE "C" PRIMARY KEY,
  number bigint NOT NULL,             -- of its last commit
  about text NOT NULL,
  buried_at timestamptz,
  swept boolean NOT NULL DEFAULT false -- it was buried, and its presences are deleted
);
CREATE INDEX IF NOT EXISTS sessions_unswept ON ${s}.sessions (session) WHERE NOT swept;

CREATE TABLE IF NOT EXISTS ${s}.marks (
  scope text COLLATE "C" PRIMARY KEY,
  mark numeric(38) NOT NULL,
  raised_at timestamptz NOT NULL DEFAULT now(),
  spent_by text
) WITH (fillfactor = 85);
-- Who has raised the mark, as JSON. For people to read only.
ALTER TABLE ${s}.marks ADD COLUMN IF NOT EXISTS raised_by text;

-- Which writes a session may have under way. Only those of living sessions count.
CREATE TABLE IF NOT EXISTS ${s}.presences (
  scope text COLLATE "C",
  session text COLLATE "C",
  oldest numeric(38) NOT NULL,
  wanted boolean NOT NULL DEFAULT false, -- a newer owner waits for these writes
  PRIMARY KEY (scope, session)
) WITH (fillfactor = 85);
CREATE INDEX IF NOT EXISTS presences_session ON ${s}.presences (session);
CREATE INDEX IF NOT EXISTS presences_wanted ON ${s}.presences (session) WHERE wanted;

CREATE TABLE IF NOT EXISTS ${s}.leases (
  scope text COLLATE "C" PRIMARY KEY,
  token numeric(38) NOT NULL,
  id text NOT NULL,
  holder text NOT NULL,
  ttl_ms bigint NOT NULL,
  granted_at timestamptz NOT NULL,
  renewed_at timestamptz NOT NULL
) WITH (fillfactor = 85);
-- The holder was given its token with a seal.
ALTER TABLE ${s}.leases ADD COLUMN IF NOT EXISTS sealed boolean NOT NULL DEFAULT false;

-- The key that seals tokens. Only roles that may raise marks can read it, whatever else is granted.
CREATE TABLE IF NOT EXISTS ${s}.sealing (
  one boolean PRIMARY KEY DEFAULT true CHECK (one),
  key bytea NOT NULL
);
ALTER TABLE ${s}.sealing ENABLE ROW LEVEL SECURITY;
DROP POLICY IF EXISTS may_raise ON ${s}.sealing;
CREATE POLICY may_raise ON ${s}.sealing
  USING (has_table_privilege(${pg.escapeLiteral(`${s}.marks`)}, 'UPDATE'));

-- Leases that came from another database, with the key that sealed their tokens there.
CREATE TABLE IF NOT EXISTS ${s}.imported_seals (
  scope text COLLATE "C" PRIMARY KEY,
  token numeric(38) NOT NULL,
  key bytea NOT NULL
);
ALTER TABLE ${s}.imported_seals ENABLE ROW LEVEL SECURITY;
DROP POLICY IF EXISTS may_raise ON ${s}.imported_seals;
CREATE POLICY may_raise ON ${s}.imported_seals
  USING (has_table_privilege(${pg.escapeLiteral(`${s}.marks`)}, 'UPDATE'));

CREATE OR REPLACE FUNCTION ${s}.commit(c jsonb) RETURNS json LANGUAGE plpgsql
-- Otherwise retries pile up behind a commit that waits for an absent standby and holds its locks.
SET lock_timeout = '800ms'
AS $function$
DECLARE
  me CONSTANT text := c->>'session';
  n CONSTANT bigint := c->>'number';
  answered CONSTANT bigint := c->>'answered';
  known ${s}.sessions;
  fence ${s}.fence;
  step record;
  old ${s}.marks;
  mine ${s}.presences;
  was numeric;       -- the mark before the raise
  becomes numeric;   -- and after it
  since numeric;     -- the oldest token that is under way here
  spent boolean;
  raiser text;       -- who has raised the mark, if this raise does it
  raised json[];
  notifies boolean := false;
BEGIN
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    RAISE EXCEPTION 'the isolation level is not READ COMMITTED' USING ERRCODE = 'FP001';
  END IF;
  IF current_setting('fsync') = 'off' AND NOT c ? 'assumeDurable' THEN
    RAISE EXCEPTION 'the server runs with fsync = off' USING ERRCODE = 'FP002';
  END IF;
  -- Both last until the transaction has ended. The second one lets a warning through: that the wait for
  -- a synchronous standby was cancelled.
  IF current_setting('synchronous_commit') IN ('off', 'local') THEN
    PERFORM set_config('synchronous_commit', 'on', true);
  END IF;
  IF current_setting('client_min_messages') = 'error' THEN
    PERFORM set_config('client_min_messages', 'warning', true);
  END IF;

  -- A halt or resume waits for the commits that have begun.
  LOCK TABLE ${s}.fence IN ROW SHARE MODE;
  IF c ? 'opens' THEN
    INSERT INTO ${s}.sessions (session, number, about)
      SELECT me, n, c->>'opens' FROM ${s}.fence WHERE halted IS NULL;
  ELSE
    UPDATE ${s}.sessions SET number = n, about = coalesce(c->>'tells', about)
      WHERE session = me AND buried_at IS NULL AND number < n AND number >= answered
        AND (SELECT halted IS NULL FROM ${s}.fence);
  END IF;
  IF NOT FOUND THEN
    IF (SELECT halted IS NOT NULL FROM ${s}.fence) THEN RETURN '{"refused": "halted"}'; END IF;
    SELECT * INTO known FROM ${s}.sessions WHERE session = me;
    IF known.buried_at IS NOT NULL THEN RETURN '{"refused": "buried"}'; END IF;
    IF known.number >= answered THEN
      RAISE EXCEPTION 'a later commit of the session came first' USING ERRCODE = 'FP003';
    END IF;
    RETURN '{"refused": "lost"}';
  END IF;

  -- A session that is locked is committing just now, so it lives.
  IF c ? 'buries' THEN
    WITH silent AS MATERIALIZED (
      SELECT session FROM ${s}.sessions
        JOIN jsonb_to_recordset(c->'buries') AS b (session text, number bigint) USING (session, number)
        WHERE buried_at IS NULL FOR UPDATE OF sessions SKIP LOCKED
    ) UPDATE ${s}.sessions SET buried_at = now() WHERE session IN (SELECT session FROM silent);
    notifies := FOUND;
    UPDATE ${s}.fence SET master = NULL
      WHERE master IN (SELECT session FROM ${s}.sessions WHERE buried_at IS NOT NULL);
  END IF;

  IF c ? 'leads' THEN
    SELECT * INTO fence FROM ${s}.fence FOR UPDATE;
    PERFORM FROM ${s}.sessions WHERE session = fence.master AND session = c->'leads'->>'session'
      AND number = (c->'leads'->>'number')::bigint FOR UPDATE SKIP LOCKED;
    IF FOUND OR fence.master IS NULL THEN UPDATE ${s}.fence SET master = me; END IF;
  END IF;
  -- Read after this session was locked: from then on nobody can take its place as the leader.
  SELECT * INTO fence FROM ${s}.fence;

  IF c ? 'steps' THEN
    FOR step IN
      SELECT * FROM jsonb_to_recordset(c->'steps') AS s (
        scope text, does text, place integer, token numeric, oldest numeric, rises boolean, spender text, who text,
        lease text, holder text, ttl bigint, sealed boolean
      ) ORDER BY scope COLLATE "C", does = 'raise'
    LOOP
      SELECT * INTO old FROM ${s}.marks WHERE scope = step.scope FOR UPDATE;

      IF step.does = 'leave' THEN
        DELETE FROM ${s}.presences WHERE scope = step.scope AND session = me RETURNING * INTO mine;
        notifies := notifies OR coalesce(mine.wanted, false);
        CONTINUE;
      ELSIF step.does = 'return' THEN
        UPDATE ${s}.marks SET spent_by = NULL WHERE scope = step.scope AND spent_by = step.spender;
        CONTINUE;
      END IF;

      IF step.lease IS NOT NULL AND fence.master IS DISTINCT FROM me THEN
        raised[step.place + 1] := '[null, null, false, false]';
        CONTINUE;
      END IF;
      LOOP
        was := greatest(old.mark, fence.floor);
        becomes := step.token;
        IF step.lease IS NOT NULL THEN
          PERFORM FROM ${s}.leases WHERE scope = step.scope AND id = step.lease AND token = was;
          becomes := CASE WHEN FOUND THEN was ELSE coalesce(was + 1, ${FIRST_ISSUED}) END;
        END IF;
        -- After a loss of marks, what is recorded may rise to the lowest mark, which counted before.
        raiser := CASE WHEN becomes IS DISTINCT FROM was THEN step.who END;
        EXIT WHEN old.scope IS NOT NULL OR becomes < was OR becomes > ${LAST_TOKEN}
          OR (becomes IS DISTINCT FROM was AND NOT step.rises);
        INSERT INTO ${s}.marks (scope, mark, spent_by, raised_by)
          VALUES (step.scope, becomes, step.spender, raiser)
          ON CONFLICT DO NOTHING;
        EXIT WHEN FOUND;
        -- Another session was quicker.
        SELECT * INTO old FROM ${s}.marks WHERE scope = step.scope FOR UPDATE;
      END LOOP;
      IF becomes > ${LAST_TOKEN} THEN
        raised[step.place + 1] := '[null, null, false, false]';
        CONTINUE;
      ELSIF becomes < was OR (becomes IS DISTINCT FROM was AND NOT step.rises) THEN
        raised[step.place + 1] := json_build_array(was::text, was::text, false, false);
        CONTINUE;
      END IF;

      spent := false;
      IF old.mark < becomes THEN
        UPDATE ${s}.marks SET mark = becomes, raised_at = now(), spent_by = step.spender, raised_by = raiser
          WHERE scope = step.scope;
      ELSIF old.spent_by IS NOT NULL THEN
        spent := old.spent_by IS DISTINCT FROM step.spender;
      ELSIF old.mark = becomes AND step.spender IS NOT NULL THEN
        UPDATE ${s}.marks SET spent_by = step.spender WHERE scope = step.scope;
      END IF;
      IF step.lease IS NOT NULL THEN
        -- Version 1 does not say it, and gives tokens without a seal.
        INSERT INTO ${s}.leases VALUES (step.scope, becomes, step.lease, step.holder, step.ttl, now(), now(),
            coalesce(step.sealed, false))
          ON CONFLICT (scope) DO UPDATE SET token = excluded.token, id = excluded.id, holder = excluded.holder,
            ttl_ms = excluded.ttl_ms, granted_at = excluded.granted_at, renewed_at = excluded.renewed_at,
            sealed = excluded.sealed;
      END IF;

      since := coalesce(step.oldest, becomes);
      SELECT * INTO mine FROM ${s}.presences WHERE scope = step.scope AND session = me;
      IF NOT FOUND THEN
        INSERT INTO ${s}.presences (scope, session, oldest) VALUES (step.scope, me, since);
      ELSIF mine.oldest <> since OR mine.wanted THEN
        UPDATE ${s}.presences SET oldest = since, wanted = wanted AND since < becomes
          WHERE scope = step.scope AND session = me;
        notifies := notifies OR (mine.wanted AND since > mine.oldest);
      END IF;

      PERFORM FROM ${s}.presences JOIN ${s}.sessions USING (session)
        WHERE scope = step.scope AND session <> me AND oldest < becomes AND buried_at IS NULL;
      IF FOUND THEN
        UPDATE ${s}.presences SET wanted = true
          WHERE scope = step.scope AND session <> me AND oldest < becomes AND NOT wanted;
        notifies := notifies OR FOUND;
        raised[step.place + 1] := json_build_array(becomes::text, was::text, true, spent);
      ELSE
        raised[step.place + 1] := json_build_array(becomes::text, was::text, false, spent);
      END IF;
    END LOOP;
  END IF;

  IF fence.master = me AND (c ? 'keeps' OR c ? 'forgets') THEN
    INSERT INTO ${s}.leases
      -- Version 1 does not know whether a lease is sealed that it renews. So it stays as it is.
      SELECT DISTINCT ON (scope) scope, token, id, holder, ttl, granted_at, renewed_at, coalesce(sealed,
          (SELECT l.sealed FROM ${s}.leases AS l WHERE l.scope = k.scope AND l.token = k.token), false)
        FROM jsonb_to_recordset(c->'keeps') AS k (scope text, place integer, token numeric, id text,
          holder text, ttl bigint, granted_at timestamptz, renewed_at timestamptz, sealed boolean)
        JOIN ${s}.marks USING (scope) WHERE greatest(mark, fence.floor) = token
        ORDER BY scope, place DESC
      ON CONFLICT (scope) DO UPDATE SET token = excluded.token, id = excluded.id, holder = excluded.holder,
        ttl_ms = excluded.ttl_ms, granted_at = excluded.granted_at, renewed_at = excluded.renewed_at,
        sealed = excluded.sealed;
    DELETE FROM ${s}.leases USING jsonb_to_recordset(c->'forgets') AS f (scope text, token numeric)
      WHERE leases.scope = f.scope AND leases.token = f.token;
  END IF;

  -- An evicted session may leave very many presences. They no longer count, and go a few at a time.
  FOR known IN
    SELECT * FROM ${s}.sessions WHERE NOT swept AND buried_at IS NOT NULL FOR UPDATE SKIP LOCKED
  LOOP
    DELETE FROM ${s}.presences WHERE session = known.session AND scope = ANY (ARRAY(
      SELECT scope FROM ${s}.presences WHERE session = known.session LIMIT 1000 FOR UPDATE SKIP LOCKED));
    UPDATE ${s}.sessions SET swept = true WHERE session = known.session
      AND NOT EXISTS (SELECT FROM ${s}.presences WHERE session = known.session);
  END LOOP;
  IF c ? 'opens' THEN
    DELETE FROM ${s}.sessions WHERE session = ANY (ARRAY(SELECT session FROM ${s}.sessions
      WHERE swept AND buried_at < now() - interval '30 days' FOR UPDATE SKIP LOCKED));
  END IF;

  -- The whole server takes commits that notify one at a time.
  IF notifies THEN PERFORM pg_notify(${pg.escapeLiteral(schema)}, me); END IF;
  RETURN json_build_object(
    'raised', raised,
    'wanted', (SELECT json_agg(json_build_array(scope, greatest(mark, fence.floor)::text))
      FROM ${s}.presences JOIN ${s}.marks USING (scope) WHERE session = me AND wanted),
    'sessions', (SELECT json_agg(json_build_array(session, number::text, about))
      FROM ${s}.sessions WHERE session <> me AND buried_at IS NULL AND NOT swept),
    'master', fence.master
  );
END $function$;

-- Refuses all commits, or allows them again if \`why\` is null. Then no mark is below \`lowest\`.
CREATE OR REPLACE FUNCTION ${s}.halt(why text, lowest numeric) RETURNS void LANGUAGE plpgsql
SET lock_timeout = '800ms'
AS $function$
BEGIN
  PERFORM set_config('synchronous_commit', 'on', true);
  LOCK TABLE ${s}.fence IN EXCLUSIVE MODE;
  UPDATE ${s}.fence SET halted = why, floor = greatest(floor, lowest);
END $function$;

-- Returns the sealing key. It is \`fresh\` from now on if there was none.
CREATE OR REPLACE FUNCTION ${s}.sealing_key(fresh bytea) RETURNS bytea LANGUAGE plpgsql
SET lock_timeout = '800ms'
AS $function$
DECLARE
  kept bytea;
BEGIN
  PERFORM set_config('synchronous_commit', 'on', true);
  -- Writes in any case, so that this transaction waits until the key is on disk.
  INSERT INTO ${s}.sealing (key) VALUES (fresh)
    ON CONFLICT (one) DO UPDATE SET key = sealing.key RETURNING key INTO kept;
  RETURN kept;
END $function$;

INSERT INTO ${s}.fence (version) VALUES (${SCHEMA_VERSION})
  ON CONFLICT (one) DO UPDATE SET version = excluded.version;
${to === undefined ? grants.replace(/^(?=.)/gm, '-- ') : grants}COMMIT;
`
}
