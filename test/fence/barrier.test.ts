import assert from 'node:assert/strict'
import { test } from 'node:test'
import { monotonicClock } from '../../src/base/clock.ts'
import { Barrier } from '../../src/fence/barrier.ts'
import { joinToken } from '../../src/base/token.ts'
import { Write } from '../../src/fence/write.ts'

test('a scope is forgotten when a newer owner overtakes writes that waited for other replicas alone', async () => {
  const settings = { takeoverTimeoutMs: 60_000, maxWaiting: 10 }
  const barrier = new Barrier(() => settings, monotonicClock)
  const write = new Write('/jobs/17', joinToken(0n, 41n), 'jobs', false)
  assert.ok(barrier.enter(write, true))
  const turn = barrier.turn(write)
  assert.equal(barrier.idle, false)
  barrier.overtake('/jobs/17', joinToken(0n, 42n))
  assert.equal(await turn, 'stale')
  assert.equal(barrier.idle, true)
})
