/** Node 24 prints a warning on standard error if a timer has a negative delay. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { monotonicClock, resultWithin } from '../../src/base/clock.ts'
import { background, pause } from '../../src/client/timers.ts'
import { Deadlines } from '../../src/core/proxy/upstream/deadlines.ts'

for (const [name, start] of Object.entries({
  'the clock': () => monotonicClock.after(-50, () => undefined),
  "an upstream's deadline": () => new Deadlines().checkBy(performance.now() - 50),
  "the client's timer": () => background(-50, () => undefined),
  "the client's pause": () => pause(-50, undefined),
})) {
  test(`${name} sets no negative delay for a time that has passed`, (t) => {
    const { mock } = t.mock.method(globalThis, 'setTimeout')
    void start()
    assert.deepEqual(
      mock.calls.map(({ arguments: [, ms] }) => ms),
      [0],
    )
  })
}

test('work that fails leaves no timer to keep the process alive', async () => {
  const timers = () => process.getActiveResourcesInfo().filter((name) => name === 'Timeout').length
  const before = timers()
  await assert.rejects(resultWithin(monotonicClock, 5_000, Promise.reject(new Error('no')), 0))
  assert.equal(timers(), before)
})
