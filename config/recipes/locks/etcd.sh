#!/bin/sh
# Takes an etcd lock, and calls `work` with its token.
#
# Set ETCDCTL_ENDPOINTS and any credentials in the environment, so that both calls of etcdctl use them.
# `etcdctl lock` waits for the lock, and also for an unreachable etcd. It does not end its command when the lock is
# lost, but `fencing-proxy run` does so at the first stale write. etcdctl 3.4 exits with 1 whenever the command fails.
#
# The owner is the key with the lowest create_revision under the lock's name, so this number orders the owners. It
# counts all changes of the cluster, and survives restarts and the deletion of keys.
#
# https://pkg.go.dev/go.etcd.io/etcd/client/v3/concurrency

# Read the generation before the lock. Later, it may be that of a restored service.
if [ -n "${GENERATION_FILE-}" ]; then
  GENERATION=$(cat "$GENERATION_FILE")
  export GENERATION="${GENERATION:?no number in $GENERATION_FILE}"
fi

# etcdctl keeps the lock, and renews its lease, while the command runs.
etcdctl lock --ttl=5 jobs/17 -- sh -ec '
  key=$(etcdctl get "$ETCD_LOCK_KEY" -w fields)
  token=$(echo "$key" | sed -n "s/^\"CreateRevision\" : //p")
  work "${token:?the lock is already lost}"'
