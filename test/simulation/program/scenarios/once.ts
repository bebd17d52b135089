/** On a route with `repeat: once`, a token is spent exactly as long as its write may reach the API. */
import assert from 'node:assert/strict'
import type { Deployment } from '../deployment.ts'
import type { Scenarios } from './scenario.ts'

const setup = {
  isShared: true,
  routes: [{ path: '/jobs/{job:int}/result', scope: '/jobs/{job}', repeat: 'once' }],
}

const RESULT = { line: 'PUT /jobs/1/result' }

/** The first attempt spends its token, and waits for an older write. Its client gives up after one second. */
async function beginFirstAttempt(it: Deployment) {
  const older = it.write((await it.own()).token, { afterMs: 5_000 }, {}, it.leader)
  await it.machine.sleep(100)
  const { token } = await it.own()
  void it.write(token, {}, { ...RESULT, patienceMs: 1_000 })
  const retryAt = async (slot = it.carrier) => (await it.write(token, {}, RESULT, slot)).result
  return { older, retryAt }
}

/** A write spends its token, but too many writes wait. The store needs `returnMs` to give it back. */
async function refuseAsBusy(it: Deployment, returnMs: number) {
  void it.write((await it.own()).token, { afterMs: 3_000 }, {}, it.leader)
  await it.machine.sleep(100)
  const { token } = await it.own()
  void it.write(token)
  await it.machine.sleep(500)
  it.slowCommits('returns', returnMs)
  assert.equal((await it.write(token, {}, RESULT)).result, 'busy')
  return token
}

export const ONCE: Scenarios = {
  'a write that finds too many waiting can be retried at once at another replica': {
    setup: { ...setup, maxWaiting: 1 },
    async play(it) {
      const token = await refuseAsBusy(it, 300)
      assert.equal((await it.write(token, {}, RESULT, it.survivor)).result, 'accepted')
      assert.equal((await it.write(token, {}, RESULT)).result, 'repeated')
    },
  },

  'a write that finds too many waiting is refused even if the store hangs': {
    setup: { ...setup, maxWaiting: 1, takeoverTimeout: 5, sessionTtl: 60 },
    async play(it) {
      const began = it.machine.now
      await refuseAsBusy(it, 100_000)
      assert.ok(it.machine.now - began < 10_000)
    },
  },

  'a token that was given back passes at another replica, which had seen it spent': {
    setup,
    async play(it) {
      const { older, retryAt } = await beginFirstAttempt(it)
      await it.machine.sleep(500)
      assert.equal(await retryAt(it.survivor), 'repeated')
      await older
      assert.equal(await retryAt(it.survivor), 'accepted')
    },
  },

  'an attempt that is given up during the commit of its retry does not free the token for a third':
    {
      setup,
      async play(it) {
        const { retryAt } = await beginFirstAttempt(it)
        await it.machine.sleep(850)
        it.slowCommits('raises', 300)
        assert.equal(await retryAt(it.carrier), 'accepted')
        assert.equal(await retryAt(it.survivor), 'repeated')
      },
    },
}
