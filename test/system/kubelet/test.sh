#!/usr/bin/env bash
# Runs a suite that needs an emulated machine. The first argument is `kubelet` or `systemd`. The second, if any, is
# a regular expression for the names of the cases to run.
set -euo pipefail
suite=$1
cd "$(dirname "$0")/../../.."

fail() {
  printf '%s\n' "$*" >&2
  exit 1
}
[ "$(uname -sm)" = 'Linux x86_64' ] || fail 'This test needs Linux on x86-64.'
[ "$(id -u)" = 0 ] || fail "Making the guest's file system needs root: sudo npm run test:$suite"
bash .ci/debian-packages qemu-system-x86 mmdebstrap socat e2fsprogs openssh-client
programs=(qemu-system-x86_64 mmdebstrap mke2fs debugfs ssh)
[ "$suite" = systemd ] || programs+=(socat jq etcd micromamba)
for program in "${programs[@]}"; do
  command -v "$program" >/dev/null || fail "$program is missing. See test/README.md."
done
node .ci/build.js

# The guest's disk is large, so it must also go after an interrupt. PostgreSQL's user needs to enter the folder.
TMPDIR=$(mktemp -d)
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
chmod 755 "$TMPDIR"
node --test-reporter=spec --test-name-pattern="${2:-.}" "build/test/system/$suite/main.js"
