/** How long a lease request waits, with `Prefer: wait` and during holds. */
import assert from 'node:assert/strict'
import type { Slot } from '../cluster.ts'
import type { Deployment } from '../deployment.ts'
import { json } from '../ownership.ts'
import type { Scenarios } from './scenario.ts'

const SINGLE = { hasLeases: true }
const SHARED = { hasLeases: true, isShared: true }

const TASKS = { path: '/tasks/{job:int}' }
const TASKS_IN_JOBS = { ...TASKS, scope: '/jobs/{job}' }

/** Resolves to the name of the refusal, or `granted`, and the seconds that the request took. */
async function ask(it: Deployment, prefer: string | undefined, body = {}, slot = it.survivor) {
  const began = it.machine.now
  const request = json('POST /_fencing/leases', { scope: '/jobs/1', ...body }, { Prefer: prefer })
  const response = await it.send(request, slot)
  const { type = 'granted' } = JSON.parse(response.body) as { type?: string }
  return `${type.split(':').at(-1)} after ${Math.round((it.machine.now - began) / 1000)} s`
}

/** The API responds 503 to a write at `slot`, whose owner then releases its lease. */
async function block(it: Deployment, slot: Slot, scope = '/jobs/1'): Promise<void> {
  const { token, lease } = await it.own(slot, scope)
  await it.write(token, { status: 503 }, { line: `PUT ${scope}` }, slot)
  await it.send({ line: `DELETE /_fencing/leases/${lease}` }, slot)
}

export const TRIES: Scenarios = {
  'Prefer: wait limits the wait for older writes, and a longer wait wins': {
    setup: SINGLE,
    async play(it) {
      await block(it, it.leader)
      assert.equal(await ask(it, 'wait=0'), 'lease-busy after 0 s')
      assert.equal(await ask(it, 'respond-async, WAIT = "2"'), 'lease-busy after 2 s')
      assert.equal(await ask(it, 'wait=2', { wait: '5s' }), 'lease-busy after 5 s')
      assert.equal(await ask(it, 'wait=5', { wait: '2s' }), 'lease-busy after 5 s')
      assert.equal(await ask(it, 'wait=soon'), 'granted after 48 s')
      it.assertSettled()
    },
  },

  'Prefer: wait does not lengthen takeoverTimeout': {
    setup: { ...SINGLE, takeoverTimeout: 10 },
    async play(it) {
      await block(it, it.leader)
      assert.equal(await ask(it, `wait=${'9'.repeat(400)}`), 'lease-busy after 10 s')
    },
  },

  'a try waits for a slow commit': {
    setup: SINGLE,
    async play(it) {
      it.slowCommits('raises', 2_000)
      assert.equal(await ask(it, 'wait=0'), 'granted after 2 s')
    },
  },

  'a relayed try gets a scope in which other replicas have no older write': {
    setup: SHARED,
    async play(it) {
      // After a lost notification, a replica can need all of its second to confirm.
      it.cluster.lostNoticeShare = 0
      for (const slot of it.cluster.slots) {
        const { token, lease } = await it.own(slot, `/jobs/${slot.index}`)
        await it.write(token, {}, { line: `PUT /jobs/${slot.index}` }, slot)
        await it.send({ line: `DELETE /_fencing/leases/${lease}` }, slot)
        assert.equal(await ask(it, 'wait=0', { scope: `/jobs/${slot.index}` }), 'granted after 0 s')
      }
    },
  },

  'a relayed try gives other replicas one second, and the leader none': {
    setup: SHARED,
    async play(it) {
      await block(it, it.carrier)
      await block(it, it.leader, '/jobs/2')
      assert.equal(await ask(it, 'wait=0'), 'lease-busy after 1 s')
      assert.equal(await ask(it, 'wait=0', { scope: '/jobs/2' }), 'lease-busy after 0 s')
      while (!(await ask(it, 'wait=0')).startsWith('granted')) await it.machine.sleep(100)
      it.assertSettled()
    },
  },

  'a relayed request keeps its deadline when the leader changes': {
    setup: SHARED,
    async play(it) {
      await block(it, it.carrier)
      const asking = ask(it, 'wait=20')
      await it.machine.sleep(10_000)
      await it.cluster.stop(it.leader)
      assert.match(await asking, /^lease-busy after 2[01] s$/)
    },
  },

  'a relayed request keeps its deadline when the leader dies, and its secret ends what is left': {
    setup: SHARED,
    async play(it) {
      await block(it, it.carrier)
      const retrySecret = 'a'.repeat(22)
      const asking = ask(it, 'wait=20', { retrySecret })
      await it.machine.sleep(5_000)
      it.cluster.kill(it.leader)
      assert.match(await asking, /^lease-busy after 2[01] s$/)
      await it.send({ line: `DELETE /_fencing/leases/${retrySecret}?scope=/jobs/1` })
      assert.equal((await it.send({ line: 'GET /_fencing/leases?scope=/jobs/1' })).status, 404)
    },
  },

  'a drain ends a try at once, and a request with a longer wait than takeoverTimeout outlasts it': {
    setup: { ...SINGLE, takeoverTimeout: 10, routes: [TASKS] },
    async play(it) {
      await block(it, it.leader, '/tasks/1')
      await it.reload({ routes: [TASKS_IN_JOBS] })
      assert.equal(await ask(it, 'wait=0'), 'lease-busy after 0 s')
      assert.equal(await ask(it, undefined), 'lease-busy after 10 s')
      assert.equal(await ask(it, undefined, { wait: '2m' }), 'granted after 50 s')
      it.assertSettled()
    },
  },

  'a request waits during a dispute for as long as it has asked to': {
    setup: { ...SHARED, routes: [TASKS] },
    async play(it) {
      await it.reload({ routes: [TASKS_IN_JOBS] }, [it.leader])
      assert.equal(await ask(it, undefined), 'lease-busy after 0 s')
      assert.equal(await ask(it, undefined, { wait: '3s' }), 'lease-busy after 3 s')
      const lookUp = await it.send({ line: 'GET /_fencing/leases?scope=/jobs/1' })
      assert.match(lookUp.body, /lease-none.*other scope names/)
      const asking = ask(it, undefined, { wait: '1m' })
      await it.machine.sleep(10_000)
      await it.reload({}, [it.carrier, it.survivor])
      assert.match(await asking, /^granted after 1\d s$/)
    },
  },

  'a request that waits during a dispute goes to the next leader, and delays no stop': {
    setup: { ...SHARED, routes: [TASKS] },
    async play(it) {
      await it.reload({ routes: [TASKS_IN_JOBS] }, [it.leader])
      const asking = ask(it, undefined, { wait: '1m' })
      await it.machine.sleep(2_000)
      assert.equal(await it.cluster.stop(it.leader), true)
      assert.match(await asking, /^granted after \d s$/)
    },
  },
}
