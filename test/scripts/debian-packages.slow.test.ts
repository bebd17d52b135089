import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { test } from 'node:test'

/** Runs the script as if without root, so that it changes nothing. dpkg reports each package in this state. */
function outputWith(state: string): string {
  const script = `id() { echo 1000; }; dpkg-query() { echo ${state}; }; source .ci/debian-packages`
  const { status, stderr } = spawnSync('bash', ['--norc', '-c', script], { encoding: 'utf8' })
  assert.equal(status, 0, stderr)
  return stderr
}

test('if Debian packages are missing, the script first warns of their servers', () => {
  assert.match(outputWith('un'), /every boot.*disposable machine.*tomcat10/s)
  assert.doesNotMatch(outputWith('ii'), /disposable/)
})
