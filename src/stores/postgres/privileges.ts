/**
 * The parts of the schema script that decide who owns and may use the objects. `s` is the quoted
 * schema, which may hold other objects too.
 *
 * PostgreSQL gives a new object to the role that creates it. That may be an administrator, or one
 * of several logins that take turns. So the script gives all objects to the owner of `marks`, with
 * the same grants.
 */
import pg from 'pg'

/** An upgrade may have to create these. */
const ADDED_TABLES = ['sealing', 'imported_seals', 'issue_floor', 'last_grants']
/**
 * The tables that contain keys. `copyGrants` grants them only to roles that may update marks,
 * because row-level security does not stop a role with BYPASSRLS.
 */
const KEY_TABLES = ['sealing', 'imported_seals']
const TABLES = ['fence', 'sessions', 'marks', 'presences', 'leases', ...ADDED_TABLES]

const CALLED_FUNCTIONS = [
  'commit(jsonb)',
  'halt(text, numeric)',
  'sealing_key(bytea)',
  'prune(text[], numeric[], numeric)',
  'lower_mark(text, text, numeric, numeric, text, numeric)',
]
const FUNCTIONS = [...CALLED_FUNCTIONS, 'refuse_older_version()']

/**
 * Records the owner of the tables for `alignOwners`. Must come first, because the script may have
 * to create `marks` again.
 */
export function noteOwner(s: string): string {
  const ownerOf = (table: string) =>
    `(SELECT relowner FROM pg_class WHERE oid = to_regclass(${pg.escapeLiteral(`${s}.${table}`)}))`
  return `SELECT set_config('fencing_proxy.owner',
  coalesce(pg_get_userbyid(coalesce(${ownerOf('marks')},
    ${ownerOf('fence')})), current_user), true);`
}

export function alignOwners(s: string): string {
  return `-- All objects belong to the owner of the marks, whoever has created them.
DO $do$ DECLARE
  rightful CONSTANT text := current_setting('fencing_proxy.owner');
  stray record;
BEGIN
  FOR stray IN SELECT * FROM (
    SELECT 'TABLE ' || oid::regclass AS object, pg_get_userbyid(relowner) AS owner FROM pg_class
      WHERE oid IN (SELECT to_regclass(name) FROM ${namesIn(s, TABLES)})
    UNION ALL SELECT 'FUNCTION ' || oid::regprocedure, pg_get_userbyid(proowner) FROM pg_proc
      WHERE oid IN (SELECT to_regprocedure(name) FROM ${namesIn(s, FUNCTIONS)})
  ) AS objects WHERE owner <> rightful LOOP
    BEGIN
      EXECUTE format('ALTER %s OWNER TO %I', stray.object, rightful);
    EXCEPTION WHEN insufficient_privilege THEN
      RAISE EXCEPTION '% belongs to %, but must belong to %. Run the SQL that "fencing-proxy store schema" prints as a member of both roles, or as a superuser (%)',
        stray.object, stray.owner, rightful, SQLERRM;
    END;
  END LOOP;
END $do$;`
}

/**
 * Must follow `alignOwners`, because a change of the owner takes the previous owner's grants away.
 */
export function copyGrants(s: string): string {
  return `-- Roles keep working that got their privileges before some tables and functions existed.
DO $do$ DECLARE granted record; object text; BEGIN
  FOR granted IN
    SELECT privilege_type, CASE WHEN grantee = 0 THEN 'PUBLIC' ELSE grantee::regrole::text END AS role,
      bool_or(privilege_type = 'UPDATE') OVER (PARTITION BY grantee) AS may_raise
    FROM pg_class, aclexplode(relacl) WHERE oid = ${pg.escapeLiteral(`${s}.marks`)}::regclass
  LOOP
    FOR object IN SELECT name FROM ${namesIn(s, ADDED_TABLES)} WHERE to_regclass(name) IS NOT NULL LOOP
      CONTINUE WHEN NOT granted.may_raise AND object IN (SELECT name FROM ${namesIn(s, KEY_TABLES)});
      EXECUTE format('GRANT %s ON %s TO %s', granted.privilege_type, object, granted.role);
    END LOOP;
    CONTINUE WHEN granted.privilege_type <> 'UPDATE';
    EXECUTE format('GRANT EXECUTE ON FUNCTION %s TO %s',
      ${pg.escapeLiteral(qualify(s, CALLED_FUNCTIONS).join(', '))}, granted.role);
  END LOOP;
END $do$;`
}

/** Grants `role` all that a proxy needs, even if the database grants nothing to PUBLIC. */
export function grantsFor(s: string, role: string): string {
  const to = pg.escapeIdentifier(role)
  return `GRANT USAGE ON SCHEMA ${s} TO ${to};
GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA ${s} TO ${to};
GRANT EXECUTE ON FUNCTION ${qualify(s, CALLED_FUNCTIONS).join(', ')} TO ${to};
DO $do$ BEGIN
  IF NOT has_database_privilege(${pg.escapeLiteral(role)}, current_database(), 'CONNECT') THEN
    EXECUTE format('GRANT CONNECT ON DATABASE %I TO %I', current_database(), ${pg.escapeLiteral(role)});
  END IF;
END $do$;`
}

function qualify(s: string, names: readonly string[]): string[] {
  return names.map((name) => `${s}.${name}`)
}

/** A FROM item with the column `name`. */
function namesIn(s: string, names: readonly string[]): string {
  return `unnest(ARRAY[${qualify(s, names).map(pg.escapeLiteral).join(', ')}]) AS name`
}
