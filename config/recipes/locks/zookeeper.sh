#!/bin/bash
# Creates an ephemeral znode at the server $ZOOKEEPER, and calls `work` with its czxid.
#
# The czxid is the id of the transaction that created the znode. It is one 64-bit number, made of an epoch and a
# counter, and it rises over the whole ensemble.
#
# https://zookeeper.apache.org/doc/current/zookeeperProgrammers.html
# https://github.com/apache/zookeeper/pull/421
# https://github.com/python-zk/kazoo/issues/606

# Read the generation before the lock. Later, it may be that of a restored service.
if [ -n "${GENERATION_FILE-}" ]; then
  GENERATION=$(cat "$GENERATION_FILE")
  export GENERATION="${GENERATION:?no number in $GENERATION_FILE}"
fi

# zkCli.sh keeps the session alive until this script ends.
coproc zkCli.sh -server "${ZOOKEEPER:?}" -timeout 5000 2>&1
printf 'create -e /job-17 %s\nstat /job-17\n' "$HOSTNAME" >&"${COPROC[1]}"
mine= token=
while read -r -t 30 line; do
  line=${line#'[zk: '*'] '} # 3.8.6 and 3.9.5 print their prompt before each response
  case $line in
    Created*) mine=yes ;;
    KeeperErrorCode* | Node*) break ;; # no connection, or "Node already exists"
    cZxid*) [ -n "$mine" ] && token=$((${line#*=})); break ;; # 0x100000003 becomes 4294967299
  esac
done <&"${COPROC[0]}"
work "${token:?no lock: ${line:-no response}}"
