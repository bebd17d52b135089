#!/bin/sh
# Takes a lock from the Consul agent at $CONSUL_HTTP_ADDR, and calls `work` with its token.
#
# The transaction returns the entry as it locked it. Its ModifyIndex is an index of the cluster's Raft log, so it is
# above that of every earlier owner. The lock-delay is a guess at how long an old owner may still write. Behind a
# fence, it can be 0. Restoring a snapshot into a running cluster does not lower the index.
#
# Keep the number for as long as you hold the lock, because the index rises whenever you write the key. If you read it
# with a GET instead, use it only if Session in the same response is yours. Do not use LockIndex, which starts again
# when the key is deleted.
#
# https://developer.hashicorp.com/consul/docs/automate/session
# https://developer.hashicorp.com/consul/api-docs/txn
# https://github.com/hashicorp/consul/blob/main/agent/consul/state/kvs.go

set -eu
. "$(dirname "$0")/hold.sh"

# Read the generation before the lock. Later, it may be that of a restored service.
if [ -n "${GENERATION_FILE-}" ]; then
  GENERATION=$(cat "$GENERATION_FILE")
  export GENERATION="${GENERATION:?no number in $GENERATION_FILE}"
fi

put() {
  path=$1
  shift
  curl -sS --max-time 3 -X PUT "$CONSUL_HTTP_ADDR/v1/$path" "$@"
}
on_key() { jq -n --arg verb "$1" --arg id "$session" '[{KV: {Verb: $verb, Key: "jobs/17", Value: "", Session: $id}}]'; }

created=$(put session/create -f -d "{\"TTL\": \"${TTL}s\", \"LockDelay\": \"0s\"}")
session=$(printf %s "$created" | jq -er .ID)
locked=$(put txn -f -d "$(on_key lock)") # 409 if another worker holds it
token=$(printf %s "$locked" | jq -e '.Results[0].KV.ModifyIndex')

renew() {
  put "session/renew/$session" -o /dev/null || return
  case $(put txn -d "$(on_key check-session)" -o /dev/null -w '%{http_code}') in
    200) echo held ;;
    409) ;;
    *) return 1 ;;
  esac
}
release() { put "session/destroy/$session" -f; }
hold "$token"
