/** Leases during a reload, an outage or a stop. */
import assert from 'node:assert/strict'
import type { Connection } from '../client.ts'
import { json } from '../ownership.ts'
import type { Scenarios } from './scenario.ts'

const TASKS = { path: '/tasks/{job:int}' }
const TASKS_IN_JOBS = { ...TASKS, scope: '/jobs/{job}' }

const ACQUIRE = json('POST /_fencing/leases', { scope: '/jobs/1' })

export const LEASES: Scenarios = {
  'a lease request that waits through a lapse of the leader finds its scope still held': {
    setup: { isShared: true, hasLeases: true, ttl: 60, routes: [TASKS] },
    async play(it) {
      for (const slot of [it.carrier, it.survivor]) await it.cluster.stop(slot)
      const { token } = await it.own(it.leader)
      it.leader.outageEndsAt = it.machine.now + 8_000
      // The request waits until the new names are stored. The leader has not read its leases again by then.
      await it.reload({ routes: [TASKS_IN_JOBS] })
      const rival = await it.send({ ...ACQUIRE, patienceMs: 20_000 }, it.leader)
      const holder = await it.write(token, {}, {}, it.leader)
      assert.deepEqual([rival.status, holder.result], [409, 'accepted'])
    },
  },

  'a new route that only the leader has does not block the leases of an unchanged route': {
    setup: { isShared: true, hasLeases: true },
    async play(it) {
      await it.reload({ routes: [TASKS_IN_JOBS] }, [it.leader])
      assert.equal((await it.send(ACQUIRE)).status, 201)
    },
  },

  'a queued lease request waits for the writes of a scope that a reload merges into its own': {
    setup: { hasLeases: true, settle: 10, routes: [TASKS] },
    async play(it) {
      const ofTask = await it.own(it.leader, '/tasks/1')
      const queued = await it.write(ofTask.token, { status: 202 }, { line: 'PUT /tasks/1' })
      assert.equal(queued.status, 202)
      const { lease } = await it.own()
      const next = it.own()
      await it.machine.sleep(100)
      await it.reload({ routes: [TASKS_IN_JOBS] })
      await it.send({ line: `DELETE /_fencing/leases/${lease}` })
      await next
      it.assertSettled()
    },
  },

  'the only proxy renews leases while its stop waits for a slow upload': {
    setup: { hasLeases: true },
    async play(it) {
      const { lease } = await it.own(it.leader, '/jobs/2')
      const script = async (connection: Connection) => {
        connection.send('1\r\na\r\n')
        await it.machine.sleep(5_000)
        connection.send('0\r\n\r\n')
      }
      const headers = { 'Transfer-Encoding': 'chunked' }
      const upload = it.write((await it.own()).token, {}, { headers, script })
      await it.machine.sleep(100)
      const isClean = it.cluster.stop(it.leader)
      await it.machine.sleep(4_000)
      assert.equal((await it.send({ line: `POST /_fencing/leases/${lease}/renew` })).status, 200)
      assert.deepEqual([(await upload).status, await isClean], [200, true])
    },
  },
}
