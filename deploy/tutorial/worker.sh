#!/bin/sh
# The worker of docs/start/tutorial.md. It does job 17 in five seconds, and knows nothing about tokens.
set -eu
name=${1:?usage: sh worker.sh NAME URL}
job=${2:?usage: sh worker.sh NAME URL}/jobs/17

# The server may still be starting. Wait for it with a read. If it stays down, the first write says so.
curl -s --retry 15 --retry-delay 1 --retry-connrefused "$job/state" > /dev/null || true

curl -fsS -o /dev/null -X PUT -d running "$job/state"
# Ctrl-Z can hang dash while it starts a process, so it starts none right after this message.
(echo "$name is working"; exec sleep 5)
curl -fsS -o /dev/null -X PUT -d "result of $name" "$job/result"
echo "$name is done"
