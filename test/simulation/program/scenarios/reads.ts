/** Reads of the store fail or are outdated, while commits work. */
import assert from 'node:assert/strict'
import type { Slot } from '../cluster.ts'
import type { Deployment } from '../deployment.ts'
import { json } from '../ownership.ts'
import type { Scenario, Scenarios } from './scenario.ts'

const SETUP = { isShared: true, hasLeases: true, ttl: 60 }

/** The leader's patience of 2 s, a read that times out, and an election. */
const GIVES_WAY_WITHIN_MS = 8_000

/** A failed read is repeated, and a replica that has given way bids again. */
const LEADS_AGAIN_WITHIN_MS = 3_000

async function acquire(it: Deployment, slot: Slot, scope = '/jobs/1'): Promise<number> {
  return (await it.send(json('POST /_fencing/leases', { scope }), slot)).status
}

/** Asks until the response is not a 503. Returns its status. */
async function acquireWithin(it: Deployment, limitMs: number, slot: Slot, scope?: string) {
  const began = it.machine.now
  for (;;) {
    const status = await acquire(it, slot, scope)
    const tookMs = Math.round(it.machine.now - began)
    assert.ok(tookMs < limitMs, `an acquire got ${status} after ${tookMs} ms`)
    if (status !== 503) return status
    await it.machine.sleep(100)
  }
}

/** The first leader grants `/jobs/1`, and stops. The carrier is left alone, and so becomes the leader. */
async function leaveCarrierAlone(it: Deployment, spoilReads: () => void): Promise<void> {
  await it.cluster.stop(it.survivor)
  spoilReads()
  await it.own(it.leader)
  await it.cluster.stop(it.leader)
  await it.machine.sleep(1_500)
}

const TROUBLES = {
  fail: ({ carrier }: Deployment) => carrier.troubles.begin('failingReads', {}),
  'are outdated': ({ carrier, cluster }: Deployment) =>
    carrier.troubles.begin('outdatedReads', { server: cluster.store.copy() }),
}

function mend({ troubles }: Slot): void {
  troubles.end('failingReads')
  troubles.end('outdatedReads')
}

const givesWay = (spoil: (it: Deployment) => void): Scenario => ({
  setup: SETUP,
  async play(it) {
    await leaveCarrierAlone(it, () => spoil(it))
    await it.cluster.start(it.survivor)
    assert.equal(await acquireWithin(it, GIVES_WAY_WITHIN_MS, it.survivor), 409)
    // The replica that cannot read does not take the leadership back, and still relays.
    for (let job = 2; job < 20; job++) {
      for (const slot of [it.survivor, it.carrier])
        assert.equal(await acquire(it, slot, `/jobs/${100 * job + slot.index}`), 201)
      await it.machine.sleep(1_000)
    }
  },
})

const leadsAlone = (spoil: (it: Deployment) => void): Scenario => ({
  setup: SETUP,
  async play(it) {
    await leaveCarrierAlone(it, () => spoil(it))
    await it.machine.sleep(10_000)
    assert.equal(await acquire(it, it.carrier), 503)
    mend(it.carrier)
    assert.equal(await acquire(it, it.carrier), 409)
    assert.equal(await acquire(it, it.carrier, '/jobs/2'), 201)
  },
})

export const READS: Scenarios = {
  'a leader whose reads fail gives way to a healthy replica': givesWay(TROUBLES.fail),
  'a leader whose reads are outdated gives way to a healthy replica': givesWay(
    TROUBLES['are outdated'],
  ),
  'the only replica grants nothing while its reads fail, and leads afterwards': leadsAlone(
    TROUBLES.fail,
  ),
  'the only replica grants nothing while its reads are outdated, and leads afterwards': leadsAlone(
    TROUBLES['are outdated'],
  ),

  'a replica that has given way leads again if its successor stops, and its reads work': {
    setup: SETUP,
    async play(it) {
      await leaveCarrierAlone(it, () => TROUBLES.fail(it))
      await it.cluster.start(it.survivor)
      await acquireWithin(it, GIVES_WAY_WITHIN_MS, it.survivor)
      await it.cluster.stop(it.survivor)
      mend(it.carrier)
      assert.equal(await acquireWithin(it, LEADS_AGAIN_WITHIN_MS, it.carrier), 409)
    },
  },

  'if no replica can read for a while, one leads as soon as all can': {
    setup: SETUP,
    async play(it) {
      for (const { troubles } of it.cluster.slots) troubles.begin('failingReads', {})
      await it.cluster.stop(it.leader)
      await it.machine.sleep(100_000)
      for (const slot of it.cluster.slots) mend(slot)
      assert.equal(await acquireWithin(it, LEADS_AGAIN_WITHIN_MS, it.survivor), 201)
    },
  },
}
