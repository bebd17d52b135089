#!/bin/sh
# Takes a lock from the Redis at $REDIS_URL, and calls `work` with its token.
#
# The lock and the counter change in one script, and the counter has no expiry. In a Redis Cluster, the braces keep
# both keys in one slot, and -c follows the redirect to the node that has it.
#
# To keep the counter, Redis needs `maxmemory-policy noeviction`, `appendonly yes` and `appendfsync always`. These
# apply to all keys: every write waits for the disk, Redis exits if its disk is full, and it refuses writes if its
# memory is full. So if your Redis is a cache, use another one for the locks.
#
# If Redis has data, do not just put `appendonly yes` in its file, or it restarts with no keys. Take these steps on
# the primary, and on each replica:
#
# 1. Apply the first two settings while the server runs:
#      $ redis-cli -u "$REDIS_URL" CONFIG SET maxmemory-policy noeviction
#      OK
#      $ redis-cli -u "$REDIS_URL" CONFIG SET appendonly yes
#      OK
# 2. Repeat this command until it prints these values. If it prints "err", check the free disk space.
#      $ redis-cli -u "$REDIS_URL" INFO persistence | grep -oE 'aof_(enabled|rewrite_[a-z_]+|last_bgrewrite_status):\w+'
#      aof_enabled:1
#      aof_rewrite_in_progress:0
#      aof_rewrite_scheduled:0
#      aof_last_bgrewrite_status:ok
# 3. Only then apply the third setting, and put all three in the server's file:
#      $ redis-cli -u "$REDIS_URL" CONFIG SET appendfsync always
#      OK
#
# A replica that missed the last INCR gives the same number to a second owner after a failover, and WAIT only makes
# that rarer. An automatic failover leaves no time to raise the generation, so turn it off. Redis then takes no writes
# after its primary has failed, until you fail over. In a Redis Cluster, set `cluster-replica-no-failover yes` on the
# replicas. With Sentinel, run these commands on all servers:
#
#      CONFIG SET replica-priority 0
#      CONFIG REWRITE
#
# To fail over with Sentinel:
#
# 1. Stop the primary, keep it stopped, and raise the generation. See "Generations" in the manual.
# 2. When all workers can read that, set one replica's priority to 100. Repeat `SENTINEL FAILOVER NAME` until that
#    replica is the primary. Then run the two commands above on it again.
# 3. Start the old primary only with `replicaof` in its file. Otherwise it grants locks for some seconds, and two
#    owners can get one token.
#
# https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/
# https://redis.io/docs/latest/commands/wait/

set -eu
. "$(dirname "$0")/hold.sh"

# Read the generation before the lock. Later, it may be that of a restored service.
if [ -n "${GENERATION_FILE-}" ]; then
  GENERATION=$(cat "$GENERATION_FILE")
  export GENERATION="${GENERATION:?no number in $GENERATION_FILE}"
fi

token=
lua() {
  timeout 3 redis-cli -c -e -u "$REDIS_URL" EVAL "$1" 2 '{jobs/17}:lock' '{jobs/17}:token' "$(uname -n):$$" "$TTL" "$token"
}

token=$(lua "
  if redis.call('SET', KEYS[1], ARGV[1], 'NX', 'EX', ARGV[2]) then
    return redis.call('INCR', KEYS[2])
  end")

mine="redis.call('GET', KEYS[1]) == ARGV[1] and redis.call('GET', KEYS[2]) == ARGV[3]"
renew() { lua "if $mine then return redis.call('EXPIRE', KEYS[1], ARGV[2]) end"; }
release() { lua "if $mine then return redis.call('DEL', KEYS[1]) end"; }
hold "${token:?another worker holds the lock}"
