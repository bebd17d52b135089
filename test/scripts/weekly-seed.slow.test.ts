import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'

test('the weekly seed has at most the nine digits that the simulators accept, even times 1,000', () => {
  const workflow = readFileSync('.github/workflows/scheduled.yml', 'utf8')
  const [, seed = ''] = /"TEST_SEED=(.*?)"/.exec(workflow) ?? assert.fail()
  const script = `RANDOM=1; for _ in {1..1000}; do echo "${seed}"; done`
  const output = execFileSync('bash', ['--norc', '-c', script], { encoding: 'utf8' })
  const highest = Math.max(...output.split('\n').map(Number))
  assert.match(String(1_000 * highest), /^\d{4,9}$/)
})
