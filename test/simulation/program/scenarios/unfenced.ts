/** Requests that are not fenced do not delay fenced writes. */
import assert from 'node:assert/strict'
import type { Deployment } from '../deployment.ts'
import type { Scenarios } from './scenario.ts'

async function assertOwnerWritesWithin(it: Deployment, patienceMs: number): Promise<void> {
  const { status, gaveUp } = await it.write((await it.own()).token, {}, { patienceMs })
  assert.ok(!gaveUp, `the owner had no response within ${patienceMs} ms`)
  assert.equal(status, 200)
}

export const UNFENCED: Scenarios = {
  'subscribers without a token leave the connections of fenced writes free': {
    setup: {
      maxConnections: 1,
      routes: [
        { path: '/graphql', scope: '/jobs/1', methods: ['GET', 'POST'], missingToken: 'pass' },
      ],
    },
    async play(it) {
      for (const line of ['GET /graphql', 'POST /graphql'])
        void it.write(undefined, { does: 'hang' }, { line })
      await it.machine.sleep(100)
      await assertOwnerWritesWithin(it, 1_000)
    },
  },

  'a takeover does not wait for the commits of a flood of observed writes': {
    setup: { routes: [{ path: '/watched', declare: ['/items/{item}'], mode: 'observe' }] },
    async play(it) {
      // Each of these writes fills one commit.
      it.slowCommits('raises', 500)
      for (let write = 0; write < 12; write++) {
        const scopes = Array.from(
          { length: it.cluster.store.maxChanges },
          (_, i) => `/items/${write}-${i}`,
        )
        const request = { line: 'POST /watched', headers: { 'Fencing-Token-Scope': scopes.join() } }
        assert.equal((await it.write(scopes.map(() => 1).join(), {}, request)).status, 200)
      }
      await assertOwnerWritesWithin(it, 3_000)
    },
  },
}
