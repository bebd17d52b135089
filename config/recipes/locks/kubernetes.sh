#!/bin/sh
# Takes a Kubernetes Lease, and calls `work` with the resourceVersion of that write.
#
# The worker needs get, create and update on leases, and POD_UID from the downward API's metadata.uid. That
# identity only informs: unlike client-go, this script also waits for a Lease that already has its identity.
#
# The API server does not enforce a Lease: it only refuses a write that is based on an outdated resourceVersion. So
# this script takes a held Lease only if it stays unchanged for leaseDurationSeconds. It does not compare renewTime
# with its own clock, because the holder's clock may differ.
#
# Up to 1.34, resourceVersion was documented as opaque, but it has always been a decimal number from etcd or kine.
# From 1.35 on, this is promised.
#
# Each renewal raises the resourceVersion, so a renewed Lease no longer shows its holder's token. Log the token,
# because a prune needs it. Do not use leaseTransitions, which does not rise when the same identity comes back, and
# starts again with a deleted Lease.
#
# Leader election in client-go does not return the number:
# - Get the Lease in OnStartedLeading, and use its resourceVersion if holderIdentity is yours. Make a random identity
#   each time a process starts. The Pod's name and UID are not enough, because they survive a container's restart.
# - At the first 409 from the fence, cancel the election's context, or exit. A paused leader can lose its Lease and
#   take it back, which client-go does not report, and its token then stays stale.
#
# https://www.kubernetes.dev/resources/keps/5504/
# https://kubernetes.io/docs/reference/using-api/api-concepts/#resource-versions

set -eu
. "$(dirname "$0")/hold.sh"

# Read the generation before the lock. Later, it may be that of a restored service.
if [ -n "${GENERATION_FILE-}" ]; then
  GENERATION=$(cat "$GENERATION_FILE")
  export GENERATION="${GENERATION:?no number in $GENERATION_FILE}"
fi

verb=replace
lease=$(kubectl get lease job-17 --ignore-not-found -o json)
if [ -z "$lease" ]; then
  verb=create lease='{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "job-17"}}'
fi
# A holder gets its whole duration to renew. If it does, the replace fails with a Conflict.
sleep "$(printf %s "$lease" | jq '.spec | if (.holderIdentity // "") == "" then 0 else .leaseDurationSeconds // 15 end')"
now() { date -u +%FT%T.000000Z; }
since=$(now)
renewed=$(clock)
mine=$(printf %s "$lease" | jq --arg me "${POD_UID:?}" --arg now "$since" --argjson ttl "$TTL" \
  '.spec += {holderIdentity: $me, leaseDurationSeconds: $ttl, acquireTime: $now, renewTime: $now}')
token=$(printf %s "$mine" | kubectl "$verb" -f - -o jsonpath='{.metadata.resourceVersion}')

# Applies the jq filter in $1 to the Lease, if it is still the one that this script has taken.
update() {
  lease=$(timeout 3 kubectl get lease job-17 --ignore-not-found -o json) || return
  mine=$(printf %s "$lease" | jq --arg me "$POD_UID" --arg since "$since" --arg now "$(now)" \
    'select(.spec.holderIdentity == $me and .spec.acquireTime == $since) | '"$1") || return
  [ -z "$mine" ] || printf %s "$mine" | timeout 3 kubectl replace -f - -o name
}
renew() { update '.spec.renewTime = $now'; }
release() { update '.spec.holderIdentity = ""'; }
hold "$token"
