/** With SQLite and leases, work that begins during a stop costs no lease, and is not cut off. */
import assert from 'node:assert/strict'
import type { Deployment } from '../deployment.ts'
import { json } from '../ownership.ts'
import type { Scenario, Scenarios } from './scenario.ts'

/** One write keeps the stop waiting for nearly all of its time. Others begin throughout, and take 60 % of it. */
function writesDuringStop(shutdownTimeout: number): Scenario {
  const ms = 1_000 * shutdownTimeout
  return {
    setup: { hasLeases: true, shutdownTimeout },
    async play(it) {
      const { token } = await it.own()
      const { lease } = await it.own(it.leader, '/jobs/2')
      const writes = [it.write(token, { afterMs: 0.95 * ms })]
      // An idle connection makes the stop use all of its grace period.
      void it.send({ line: 'PUT /jobs/1', headers: { Connection: 'keep-alive' } })
      await it.machine.sleep(ms / 100)
      const stopped = it.cluster.stop(it.leader)
      for (let step = 0; step < 17; step++) {
        writes.push(it.write(token, { afterMs: 0.6 * ms }))
        await Promise.all([assertRenews(it, lease), it.machine.sleep(ms / 20)])
      }
      const statuses = (await Promise.all(writes)).map(({ status }) => status)
      assert.match(statuses.join(' '), /^(200 )+(503 )*503$/)
      assert.equal(await stopped, true)
    },
  }
}

async function assertRenews(it: Deployment, lease: string): Promise<void> {
  const { status } = await it.send(json(`POST /_fencing/leases/${lease}/renew`, {}))
  assert.equal(status, 200)
}

export const STOP: Scenarios = {
  'a stop renews leases, and refuses the writes that it would cut off': writesDuringStop(30),
  'a stop with a short timeout admits writes for a shorter time': writesDuringStop(1),
}
