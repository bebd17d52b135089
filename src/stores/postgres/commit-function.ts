/**
 * The SQL of the stored function that applies a `Commit` (store.ts). Each part below is one step of
 * the contract, and takes the quoted schema name `s`. commit-scopes.ts has the steps that change a
 * scope, and commit-json.ts the argument and the result. To read the whole function, open
 * commit.generated.sql.
 *
 * Locks. All changes to a scope happen under the row lock of its mark. A commit locks marks in
 * scope order, to avoid deadlocks. Before the marks, it locks only its session, the sessions that
 * it evicts, and the fence row if it asks to lead. A commit that holds a mark never waits for those
 * rows. After the marks, it skips locked rows.
 *
 * Snapshots. A commit must be a function, not one SQL statement. In READ COMMITTED, each statement
 * of a function takes a new snapshot, so it sees what was committed while earlier statements waited
 * for locks. One large statement would miss presences.
 *
 * Plans. A connection keeps its plans, while presences and leases grow from nothing to many
 * thousands within seconds. So no query plan may depend on statistics. The function allows only
 * index scans, and uses subqueries in place of joins. `session IS NOT DISTINCT FROM me` cannot use
 * an index, which makes the planner use the index on the scope.
 *
 * Compatibility. Replicas of all releases call whichever function is installed. They read only the
 * comment `-- revision N` in its source, and replace the function if their own revision is higher.
 * The parameter must keep the name `c`, because CREATE OR REPLACE cannot rename it.
 */
import pg from 'pg'
import { FLOOR_TAG } from '../../core/store/metadata.ts'
import { SESSION_CHANNEL } from './channels.ts'
import { EVICTED, EVICTED_AT, KEYS, LEADER } from './commit-names.ts'
import { changeScopes, REPLACE_LEASE, scopeVariables } from './commit-scopes.ts'
import { hasLostFloor, IS_PRUNED } from './maintenance-schema.ts'
import { sql } from './sql.ts'

export function commitFunction(schema: string, revision: number): string {
  const s = pg.escapeIdentifier(schema)
  return sql`
CREATE OR REPLACE FUNCTION ${s}.commit(c jsonb) RETURNS json LANGUAGE plpgsql
-- Otherwise retries pile up behind a commit that waits for an absent standby and holds its locks.
SET lock_timeout = '800ms'
SET enable_seqscan = off
SET enable_bitmapscan = off
SET plan_cache_mode = force_generic_plan
-- A scan of the one-row table now looks expensive enough to be compiled.
SET jit = off
AS $function$
-- revision ${revision}
DECLARE
  me CONSTANT text := c->>'session';
  commit_number CONSTANT bigint := c->>'number';
  acknowledged CONSTANT bigint := c->>'${KEYS.acknowledged}';
  my_session ${s}.sessions;
  evicted ${s}.sessions;
  fence ${s}.fence;
  step record;                  -- the current item of one of the argument's lists
  must_notify boolean := false; -- another session has something to learn
  ${scopeVariables(s)}
BEGIN
  ${REQUIRE_SAFE_SETTINGS}

  ${lockFence(s)}

  ${recordCommitNumber(s)}

  ${evictSessions(s)}

  ${takeLead(s)}

  ${changeScopes(s)}

  ${putLeases(s)}

  ${deleteLeases(s)}

  ${sweepEvictedSessions(s)}

  ${notifySharedChannel(schema)}

  ${returnCommitted(s, revision)}
END $function$;`
}

/**
 * Checks or overrides the server's settings. Each statement needs a new snapshot, and a commit must
 * be durable when it is acknowledged.
 */
const REQUIRE_SAFE_SETTINGS = sql`
IF current_setting('transaction_isolation') <> 'read committed' THEN
  RAISE EXCEPTION 'the isolation level is not READ COMMITTED' USING ERRCODE = 'FP001';
END IF;
IF current_setting('fsync') = 'off' AND NOT c ? 'assumeDurable' THEN
  RAISE EXCEPTION 'the server runs with fsync = off' USING ERRCODE = 'FP002';
END IF;
-- Both settings last until the transaction ends.
IF current_setting('synchronous_commit') IN ('off', 'local') THEN
  PERFORM set_config('synchronous_commit', 'on', true);
END IF;
-- Only a warning tells the client that the wait for a synchronous standby was cancelled.
IF current_setting('client_min_messages') = 'error' THEN
  PERFORM set_config('client_min_messages', 'warning', true);
END IF;`

/**
 * Takes a shared lock on `fence`, and refuses the commit if the store has lost its issue floor. A
 * halt, a resume, a reset and a rise of the issue floor take the lock exclusively.
 */
function lockFence(s: string): string {
  return sql`
LOCK TABLE ${s}.fence IN ROW SHARE MODE;
IF ${hasLostFloor(s)} AND (SELECT halted IS NULL FROM ${s}.fence) THEN
  RETURN '{"refused": "lost"}';
END IF;`
}

/**
 * Opens the session, or stores its new number and metadata. That locks its row, so nobody can evict
 * the session or replace it as the leader until this commit ends. If no row is written, the commit
 * is refused.
 */
function recordCommitNumber(s: string): string {
  return sql`
IF c ? 'opens' THEN
  -- An older proxy checks the version only when it connects.
  IF strpos(c->>'opens', '${FLOOR_TAG}') = 0 AND EXISTS (SELECT FROM ${s}.issue_floor WHERE one) THEN
    RAISE EXCEPTION '${IS_PRUNED}';
  END IF;
  INSERT INTO ${s}.sessions (session, number, about)
    SELECT me, commit_number, c->>'opens' FROM ${s}.fence WHERE halted IS NULL;
ELSE
  UPDATE ${s}.sessions SET number = commit_number, about = coalesce(c->>'${KEYS.metadata}', about)
    WHERE session = me AND ${EVICTED_AT} IS NULL AND number < commit_number AND number >= acknowledged
      AND (SELECT halted IS NULL FROM ${s}.fence);
END IF;
IF NOT FOUND THEN
  ${refuse(s)}
END IF;`
}

/**
 * Returns the reason for a `RefusedCommit`, or raises an error if the commit merely arrived late.
 */
function refuse(s: string): string {
  return sql`
IF (SELECT halted IS NOT NULL FROM ${s}.fence) THEN RETURN '{"refused": "halted"}'; END IF;
SELECT * INTO my_session FROM ${s}.sessions WHERE session = me;
IF my_session.${EVICTED_AT} IS NOT NULL THEN RETURN '{"refused": "${EVICTED}"}'; END IF;
IF my_session.number >= acknowledged THEN
  RAISE EXCEPTION 'a later commit of the session came first' USING ERRCODE = 'FP003';
END IF;
RETURN '{"refused": "lost"}';`
}

/**
 * `Commit.evicts`. The presences of an evicted session no longer count, and `sweepEvictedSessions`
 * deletes them.
 */
function evictSessions(s: string): string {
  return sql`
IF c ? '${KEYS.evicts}' THEN
  FOR step IN SELECT * FROM jsonb_to_recordset(c->'${KEYS.evicts}') AS b (session text, number bigint) LOOP
    -- A session that is locked is committing, so its number is about to change.
    PERFORM FROM ${s}.sessions
      WHERE session = step.session AND number = step.number AND ${EVICTED_AT} IS NULL FOR UPDATE SKIP LOCKED;
    CONTINUE WHEN NOT FOUND;
    UPDATE ${s}.sessions SET ${EVICTED_AT} = now() WHERE session = step.session;
    must_notify := true;
  END LOOP;
  UPDATE ${s}.fence SET ${LEADER} = NULL
    WHERE (SELECT ${EVICTED_AT} IS NOT NULL FROM ${s}.sessions WHERE session = ${LEADER});
  PERFORM pg_notify(${SESSION_CHANNEL}, '') FROM ${s}.sessions
    WHERE must_notify AND session <> me AND ${EVICTED_AT} IS NULL AND NOT swept;
END IF;`
}

/**
 * `Commit.leads`. Afterwards, every commit reads the leader, the floor and the version into
 * `fence`.
 */
function takeLead(s: string): string {
  return sql`
IF c ? 'leads' THEN
  SELECT * INTO fence FROM ${s}.fence FOR UPDATE;
  -- Finds the leader if it has not committed since the given number, and is not committing now.
  PERFORM FROM ${s}.sessions WHERE session = fence.${LEADER} AND session = c->'leads'->>'session'
    AND number = (c->'leads'->>'number')::bigint FOR UPDATE SKIP LOCKED;
  IF FOUND OR fence.${LEADER} IS NULL THEN UPDATE ${s}.fence SET ${LEADER} = me; END IF;
END IF;
-- This session is locked. So if it is the leader now, it stays the leader until this commit ends.
SELECT * INTO fence FROM ${s}.fence;`
}

/** `Commit.leasePuts`. `place` is the index in that list, so the last lease of a scope wins. */
function putLeases(s: string): string {
  return sql`
IF fence.${LEADER} = me AND c ? '${KEYS.leasePuts}' THEN
  INSERT INTO ${s}.leases
    -- A proxy of version 1 does not send "sealed". A lease that it renews keeps its value.
    SELECT DISTINCT ON (scope) scope, token, id, holder, ttl, granted_at, renewed_at, coalesce(sealed,
        (SELECT l.sealed FROM ${s}.leases AS l WHERE l.scope = k.scope AND l.token = k.token), false)
      FROM jsonb_to_recordset(c->'${KEYS.leasePuts}') AS k (scope text, place integer, token numeric, id text,
        holder text, ttl bigint, granted_at timestamptz, renewed_at timestamptz, sealed boolean)
      WHERE token = (SELECT greatest(mark, fence.floor) FROM ${s}.marks AS m WHERE m.scope = k.scope)
      ORDER BY scope, place DESC
    ${REPLACE_LEASE};
END IF;`
}

/** `Commit.leaseDeletes`. */
function deleteLeases(s: string): string {
  return sql`
IF fence.${LEADER} = me AND c ? '${KEYS.leaseDeletes}' THEN
  FOR step IN SELECT * FROM jsonb_to_recordset(c->'${KEYS.leaseDeletes}') AS f (scope text, token numeric) LOOP
    DELETE FROM ${s}.leases WHERE scope = step.scope AND token = step.token;
  END LOOP;
END IF;`
}

/**
 * Deletes the presences of evicted sessions. There may be very many, so each commit deletes one
 * batch per session. A session is `swept` when none are left. Its row records the eviction for 30
 * days.
 */
function sweepEvictedSessions(s: string): string {
  return sql`
FOR evicted IN
  SELECT * FROM ${s}.sessions WHERE NOT swept AND ${EVICTED_AT} IS NOT NULL FOR UPDATE SKIP LOCKED
LOOP
  DELETE FROM ${s}.presences WHERE session IS NOT DISTINCT FROM evicted.session AND scope = ANY (ARRAY(
    SELECT scope FROM ${s}.presences WHERE session = evicted.session LIMIT 1000 FOR UPDATE SKIP LOCKED));
  UPDATE ${s}.sessions SET swept = true WHERE session = evicted.session
    AND NOT EXISTS (SELECT FROM ${s}.presences WHERE session = evicted.session);
END LOOP;
IF c ? 'opens' THEN
  DELETE FROM ${s}.sessions WHERE session = ANY (ARRAY(SELECT session FROM ${s}.sessions
    WHERE swept AND ${EVICTED_AT} < now() - interval '30 days' FOR UPDATE SKIP LOCKED));
END IF;`
}

/**
 * Notifies the shared channel, for proxies that do not listen on their session's channel. Across
 * the whole server, transactions that notify commit one at a time, so uncontested commits must not
 * notify.
 */
function notifySharedChannel(schema: string): string {
  return `IF must_notify THEN PERFORM pg_notify(${pg.escapeLiteral(schema)}, me); END IF;`
}

/**
 * `Committed`. Tokens and commit numbers are text, because they do not fit into a JavaScript
 * number.
 */
function returnCommitted(s: string, revision: number): string {
  return sql`
RETURN json_build_object(
  'raised', raised,
  'revision', ${revision},
  'wanted', (SELECT json_agg(json_build_array(scope,
      (SELECT greatest(mark, fence.floor)::text FROM ${s}.marks AS m WHERE m.scope = p.scope)))
    FROM ${s}.presences AS p WHERE session = me AND wanted),
  'sessions', (SELECT json_agg(json_build_array(session, number::text, about))
    FROM ${s}.sessions WHERE session <> me AND ${EVICTED_AT} IS NULL AND NOT swept),
  '${LEADER}', fence.${LEADER}
);`
}
