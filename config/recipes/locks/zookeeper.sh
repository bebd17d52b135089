#!/bin/bash
# Creates an ephemeral znode at the server $ZOOKEEPER, and calls `work` with its czxid.
#
# The czxid is the id of the transaction that created the znode. It is one 64-bit number, made of an epoch and a
# counter, and it rises over the whole ensemble.
#
# With a library, take the czxid of the znode that won you the lock, not of its parent. Read it once each time you win
# the lock, and treat a missing znode as a lost lock. In kazoo, that znode is the child lock.node of lock.path. For
# Curator, see curator.jsh. Do not use the suffix of a sequential znode, which wraps at 32 bits, and starts again when
# the parent is recreated.
#
# https://zookeeper.apache.org/doc/current/zookeeperProgrammers.html
# https://github.com/apache/zookeeper/pull/421
# https://github.com/python-zk/kazoo/issues/606

. "$(dirname "$0")/hold.sh"

# Read the generation before the lock. Later, it may be that of a restored service.
if [ -n "${GENERATION_FILE-}" ]; then
  GENERATION=$(cat "$GENERATION_FILE")
  export GENERATION="${GENERATION:?no number in $GENERATION_FILE}"
fi

# zkCli.sh keeps the session alive, so it must outlast a signal to the script's whole group. It ends with its input.
coproc {
  trap '' HUP INT TERM TSTP
  exec zkCli.sh -server "${ZOOKEEPER:?}" -timeout "${TTL}000" 2>&1
}
# Subshells can use only copies of its descriptors.
exec {responses}<&"${COPROC[0]}" {commands}>&"${COPROC[1]}"

# Sends the command in $1, and sets `line` to the first line of its response. Fails after $2 seconds of silence.
ask() {
  echo "$1" >&"$commands"
  while read -r -t "$2" -u "$responses" line; do
    line=${line#'[zk: '*'] '} # 3.8.6 and 3.9.5 print their prompt before each response
    case $line in Created* | cZxid* | KeeperErrorCode* | Node* | 'Not connected') return ;; esac
  done
  return 1
}

token=
if ask "create -e /job-17 $HOSTNAME" 30 && [[ $line = Created* ]] &&
  renewed=$(clock) && ask 'stat /job-17' 30 && [[ $line = cZxid* ]]; then
  mine=$line
  token=$((${line#*=})) # 0x100000003 becomes 4294967299
fi

renew() {
  ask 'stat /job-17' 3 && [[ $line != KeeperErrorCode* ]] || return
  [ "$line" != "$mine" ] || echo held
}
release() { echo quit >&"$commands" && timeout 3 cat <&"$responses"; }
hold "${token:?no lock: ${line:-no response}}"
