/**
 * The part of the stored function (commit-function.ts) that changes scopes:
 * `Commit.presenceDeletes`, `returns` and `raises`. Each part runs in the loop of `changeScopes`,
 * for one `step`. `CONTINUE steps` ends that step.
 */
import { FIRST_ISSUED, joinToken, MAX_PART } from '../../model/token.ts'
import { SESSION_CHANNEL } from './channels.ts'
import { DOES, EVICTED_AT, LEADER } from './commit-names.ts'
import { isGrantSql, PRUNED_VERSION, recordGrants } from './maintenance-schema.ts'
import { sql } from './sql.ts'

const LAST_TOKEN = joinToken(MAX_PART, MAX_PART)

const IS_MY_PRESENCE = 'scope = step.scope AND session IS NOT DISTINCT FROM me'

/** Whether the token is stale, or would have to raise the mark although `rises` is false. */
const CANNOT_BE_MARK =
  'to_token < from_mark OR (to_token IS DISTINCT FROM from_mark AND NOT step.rises)'

export const REPLACE_LEASE = sql`
ON CONFLICT (scope) DO UPDATE SET token = excluded.token, id = excluded.id, holder = excluded.holder,
  ttl_ms = excluded.ttl_ms, granted_at = excluded.granted_at, renewed_at = excluded.renewed_at,
  sealed = excluded.sealed`

export function scopeVariables(s: string): string {
  return sql`
stored ${s}.marks;            -- the scope's row before this step; all null if it had none
from_mark numeric;            -- the mark before the raise: the stored one or the floor, whichever is higher
to_token numeric;             -- the token of the raise, given or issued
issue_floor numeric;          -- null until a step needs it
raiser text;                  -- null unless the mark rises
spent boolean;                -- the token was spent under another id
my_oldest numeric;            -- the oldest token that this session may have in flight
my_presence ${s}.presences;   -- before this step
presence ${s}.presences;
blockers text[];              -- the other sessions that are present with older tokens
raised json[];                -- one result for each raise`
}

/**
 * Applies the steps in scope order. Within a scope, the raise comes last. `place` is a raise's
 * index in the commit. A raise has either a `token`, or the `lease_id` and the other terms of a
 * lease.
 */
export function changeScopes(s: string): string {
  return sql`
IF c ? 'steps' THEN
  <<steps>>
  FOR step IN
    SELECT scope, does, place, token, oldest, rises, spender AS spent_by, who AS raised_by,
      lease AS lease_id, holder, ttl, sealed
    FROM jsonb_to_recordset(c->'steps') AS s (
      scope text, does text, place integer, token numeric, oldest numeric, rises boolean, spender text, who text,
      lease text, holder text, ttl bigint, sealed boolean
    ) ORDER BY scope COLLATE "C", does = '${DOES.raise}'
  LOOP
    ${lockMark(s)}

    IF step.does = '${DOES.presenceDelete}' THEN
      ${deletePresence(s)}
      CONTINUE steps;
    ELSIF step.does = '${DOES.return}' THEN
      ${returnToken(s)}
      CONTINUE steps;
    END IF;

    ${raise(s)}
  END LOOP;
END IF;`
}

/** Locks nothing if the scope has no mark. `createMarkIfMissing` deals with that. */
function lockMark(s: string): string {
  return `SELECT * INTO stored FROM ${s}.marks WHERE scope = step.scope FOR UPDATE;`
}

function deletePresence(s: string): string {
  return sql`
DELETE FROM ${s}.presences WHERE ${IS_MY_PRESENCE} RETURNING * INTO my_presence;
IF my_presence.wanted THEN
  ${notifyReleased(s)}
END IF;`
}

function returnToken(s: string): string {
  return `UPDATE ${s}.marks SET spent_by = NULL WHERE scope = step.scope AND spent_by = step.spent_by;`
}

/** One `Raise`. Its result is a `RaisedRow` (commit-json.ts). */
function raise(s: string): string {
  return sql`
IF step.lease_id IS NOT NULL AND fence.${LEADER} IS DISTINCT FROM me THEN
  ${REPORT_NO_LEASE}
END IF;
-- Repeats only if another session has created the mark in the meantime.
LOOP
  ${chooseToken(s)}
  ${applyIssueFloor(s)}
  ${createMarkIfMissing(s)}
END LOOP;
IF to_token > ${LAST_TOKEN} THEN
  ${REPORT_NO_LEASE}
ELSIF ${CANNOT_BE_MARK} THEN
  ${REPORT_MARK_ONLY}
END IF;

${updateMark(s)}
${storeIssuedLease(s)}

${findBlockers(s)}
${recordPresence(s)}
raised[step.place + 1] := json_build_array(to_token::text, from_mark::text, blockers IS NOT NULL, spent, blockers);`
}

const REPORT_NO_LEASE = sql`
raised[step.place + 1] := '[null, null, false, false]';
CONTINUE steps;`

const REPORT_MARK_ONLY = sql`
raised[step.place + 1] := json_build_array(from_mark::text, from_mark::text, false, false);
CONTINUE steps;`

/**
 * Sets `from_mark` and `to_token`. A lease gets the token after the mark. If the mark already
 * belongs to this lease, the lease gets the same token again.
 */
function chooseToken(s: string): string {
  return sql`
from_mark := greatest(stored.mark, fence.floor);
to_token := step.token;
IF step.lease_id IS NOT NULL THEN
  PERFORM FROM ${s}.leases WHERE scope = step.scope AND id = step.lease_id AND token = from_mark;
  to_token := CASE WHEN FOUND THEN from_mark ELSE coalesce(from_mark + 1, ${FIRST_ISSUED}) END;
END IF;`
}

/**
 * A scope without a mark may have been pruned. So a lease gets a token above the issue floor, and a
 * token up to that floor is stale. These are the rules of `firstToken` and `impliedMark`
 * (src/core/store/maintenance.ts).
 */
function applyIssueFloor(s: string): string {
  return sql`
IF stored.scope IS NULL AND fence.version >= ${PRUNED_VERSION} THEN
  IF issue_floor IS NULL THEN SELECT token INTO issue_floor FROM ${s}.issue_floor WHERE one; END IF;
  IF step.lease_id IS NOT NULL THEN
    to_token := greatest(to_token, issue_floor + 1);
  ELSIF issue_floor >= coalesce(from_mark, 0) AND (to_token <= issue_floor OR NOT step.rises) THEN
    from_mark := CASE WHEN to_token <= issue_floor THEN issue_floor + 1 END;
    ${REPORT_MARK_ONLY}
  END IF;
END IF;`
}

/**
 * Inserts the mark if the raise needs one, and leaves the loop. If another session creates the mark
 * first, the insert waits for that session's commit, and the loop repeats. Further sessions may be
 * waiting too, so the mark must be locked before the raise starts again.
 */
function createMarkIfMissing(s: string): string {
  return sql`
-- The floor of a resume already counts as the mark, so a raise to it has no raiser.
raiser := CASE WHEN to_token IS DISTINCT FROM from_mark THEN step.raised_by END;
EXIT WHEN stored.scope IS NOT NULL OR to_token > ${LAST_TOKEN}
  OR ${CANNOT_BE_MARK};
INSERT INTO ${s}.marks (scope, mark, spent_by, raised_by)
  VALUES (step.scope, to_token, step.spent_by, raiser)
  ON CONFLICT DO NOTHING;
EXIT WHEN FOUND;
${lockMark(s)}`
}

/**
 * Raises the mark if it is below the token. If they are equal, spends the token on request, or
 * reports it as spent. A mark that this step has created needs no update.
 */
function updateMark(s: string): string {
  return sql`
spent := false;
IF stored.mark < to_token THEN
  -- A reset must know the last token that a lease had.
  IF ${isGrantSql('stored.raised_by')} AND NOT ${isGrantSql('raiser')} THEN
    ${recordGrants(s, 'VALUES (step.scope, stored.mark)')};
  END IF;
  UPDATE ${s}.marks SET mark = to_token, raised_at = now(), spent_by = step.spent_by, raised_by = raiser
    WHERE scope = step.scope;
ELSIF stored.spent_by IS NOT NULL THEN
  spent := stored.spent_by IS DISTINCT FROM step.spent_by;
ELSIF stored.mark = to_token AND step.spent_by IS NOT NULL THEN
  UPDATE ${s}.marks SET spent_by = step.spent_by WHERE scope = step.scope;
END IF;`
}

function storeIssuedLease(s: string): string {
  return sql`
IF step.lease_id IS NOT NULL THEN
  -- A proxy of version 1 does not send "sealed", and issues tokens without a seal.
  INSERT INTO ${s}.leases VALUES (step.scope, to_token, step.lease_id, step.holder, step.ttl, now(), now(),
      coalesce(step.sealed, false))
    ${REPLACE_LEASE};
END IF;`
}

/**
 * Flags the older presences of other sessions as wanted, and notifies each once. Also reads
 * `my_presence`.
 */
function findBlockers(s: string): string {
  return sql`
my_presence := NULL;
blockers := NULL;
FOR presence IN SELECT * FROM ${s}.presences WHERE scope = step.scope LOOP
  IF presence.session = me THEN
    my_presence := presence;
  ELSIF presence.oldest < to_token THEN
    PERFORM FROM ${s}.sessions WHERE session = presence.session AND ${EVICTED_AT} IS NULL;
    CONTINUE WHEN NOT FOUND;
    blockers := blockers || presence.session;
    CONTINUE WHEN presence.wanted;
    UPDATE ${s}.presences SET wanted = true
      WHERE scope = step.scope AND session IS NOT DISTINCT FROM presence.session;
    PERFORM ${notify('wanted')} FROM (SELECT presence.session) AS older;
    must_notify := true;
  END IF;
END LOOP;`
}

/** A wanted presence stays wanted while its oldest token is below the mark. */
function recordPresence(s: string): string {
  return sql`
my_oldest := coalesce(step.oldest, to_token);
IF my_presence.scope IS NULL THEN
  INSERT INTO ${s}.presences (scope, session, oldest) VALUES (step.scope, me, my_oldest);
ELSIF my_presence.oldest <> my_oldest OR my_presence.wanted THEN
  UPDATE ${s}.presences SET oldest = my_oldest, wanted = wanted AND my_oldest < to_token
    WHERE ${IS_MY_PRESENCE};
  IF my_presence.wanted AND my_oldest > my_presence.oldest THEN
    ${notifyReleased(s)}
  END IF;
END IF;`
}

/**
 * Tells the other sessions in the scope that a wanted presence has moved to a newer token, or was
 * deleted.
 */
function notifyReleased(s: string): string {
  return sql`
PERFORM ${notify('released')}
  FROM ${s}.presences WHERE scope = step.scope AND session <> me;
must_notify := true;`
}

/**
 * Sends a `Notice` to each `session` that the statement selects. A payload is limited to 8,000
 * bytes.
 */
function notify(kind: 'wanted' | 'released'): string {
  return `pg_notify(${SESSION_CHANNEL}, '${kind} ' || left(step.scope, 1900))`
}
