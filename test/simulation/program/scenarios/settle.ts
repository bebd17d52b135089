/** A new owner waits for as long as the API may apply an older write. `takeOver` rejects otherwise. */
import assert from 'node:assert/strict'
import type { Connection } from '../client.ts'
import type { Behaviour } from '../deployment.ts'
import type { Scenario, Scenarios } from './scenario.ts'

const MESSAGE = '\x81\x81\0\0\0\0m'
const CLOSE = '\x88\x80\0\0\0\0'

/** A reload lowers `settle` after a write has begun, and then its replica is killed. */
const crashAfterReload = (behaviour: Behaviour): Scenario => ({
  setup: { isShared: true, settle: 30 },
  async play(it) {
    void it.write((await it.own()).token, behaviour)
    await it.machine.sleep(100)
    await it.reload({ settle: 1 })
    await it.machine.sleep(3_000)
    it.cluster.kill(it.carrier)
    await it.takeOver()
  },
})

export const SETTLE: Scenarios = {
  'a WebSocket message settles after an orderly close': {
    setup: { settle: 5 },
    async play(it) {
      const script = async (connection: Connection) => {
        for (const frame of [MESSAGE, CLOSE]) {
          await it.machine.sleep(100)
          connection.send(frame)
        }
      }
      const headers = { Connection: 'Upgrade', Upgrade: 'websocket' }
      const socket = { line: 'GET /jobs/1/live', headers, script, patienceMs: 1_000 }
      const { status, gaveUp } = await it.write((await it.own()).token, {}, socket)
      assert.deepEqual([status, gaveUp], [101, false])
      await it.takeOver()
    },
  },

  'a write in flight keeps its settle time when a reload lowers it': {
    setup: { settle: 30 },
    async play(it) {
      const older = it.write((await it.own()).token, { status: 202, afterMs: 1_000 })
      await it.machine.sleep(100)
      await it.reload({ settle: 1 })
      assert.equal((await older).status, 202)
      await it.takeOver()
    },
  },

  'after a reload has lowered settle, the others wait the old time for a dead replica’s write in flight':
    crashAfterReload({ does: 'hang' }),

  'after a reload has lowered settle, the others wait the old time for a dead replica’s 202':
    crashAfterReload({ status: 202 }),
}
