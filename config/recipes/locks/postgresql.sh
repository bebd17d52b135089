#!/bin/sh
# Takes a lock in the table of postgresql.sql, and calls `work` with its token. Set PGHOST and the like for psql.
#
# The row lock of the update orders the owners. If the row changed while the update waited for that lock, PostgreSQL
# computes the number again.
#
# Use the number only after the commit, and leave synchronous_commit on, because an uncommitted number can be issued
# again after a crash. The sequence must ascend, without CYCLE, and with CACHE 1. Do not use transaction ids: a
# transaction gets its id before it waits for the lock, so the later owner may have the lower one.
#
# https://www.postgresql.org/docs/current/sql-createsequence.html
# https://www.postgresql.org/docs/current/logical-replication-restrictions.html

set -eu
. "$(dirname "$0")/hold.sh"

# Read the generation before the lock. Later, it may be that of a restored service.
if [ -n "${GENERATION_FILE-}" ]; then
  GENERATION=$(cat "$GENERATION_FILE")
  export GENERATION="${GENERATION:?no number in $GENERATION_FILE}"
fi

token=
sql() {
  echo "$1" | timeout 3 psql -qAtX -v ON_ERROR_STOP=1 -v holder="$(uname -n):$$" -v ttl="${TTL}s" -v token="$token"
}

token=$(sql "
  UPDATE lease
  SET holder = :'holder', expires = now() + interval :'ttl', token = nextval('fencing_token')
  WHERE scope = '/jobs/17' AND expires < now()
  RETURNING token")

mine="scope = '/jobs/17' AND holder = :'holder' AND token = :token AND expires >= now()"
renew() { sql "UPDATE lease SET expires = now() + interval :'ttl' WHERE $mine RETURNING token"; }
release() { sql "UPDATE lease SET expires = '-infinity' WHERE $mine"; }
hold "${token:?another worker holds the lock, or the scope has no row}"
