/** No finding needs action while the proxy works as configured. */
import assert from 'node:assert/strict'
import type { Deployment } from '../deployment.ts'
import type { Scenarios } from './scenario.ts'

async function severitiesOf(it: Deployment, kind: string): Promise<string[]> {
  return (await it.findings()).filter((one) => one.kind === kind).map((one) => one.severity)
}

export const FINDINGS: Scenarios = {
  'ten 503s during an ordinary wait do not count against the route': {
    setup: { settle: 30, takeoverTimeout: 1 },
    async play(it) {
      await it.write((await it.own()).token, { status: 202 })
      const { token } = await it.own()
      for (let i = 0; i < 10; i++) assert.equal((await it.write(token)).result, 'busy')
      assert.deepEqual(await severitiesOf(it, 'writes_refused'), [])
    },
  },
}
