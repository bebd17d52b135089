/** What a try leaves behind, and what it reports. `simulation/program/scenarios/tries.ts` checks the times. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import type { Overview } from '../../../src/explain/views.ts'
import { getJson } from '../../support/admin/ask.ts'
import { blockScope, startFailingUpstream } from '../../support/lease/blocked.ts'
import { acquire, isProblem, lookUp } from '../../support/lease/asks.ts'
import { until } from '../../support/poll.ts'
import { startProxy, type TestProxy } from '../../support/proxy.ts'
import { replicasOf } from '../../support/replicas.ts'
import { write } from '../../support/request.ts'

const scope = '/jobs/17'

const TRY = { headers: { 'Content-Type': 'application/json', Prefer: 'wait=0' } }

async function start(t: TestContext) {
  const proxy = await startProxy(t, await startFailingUpstream(t), { leases: {} })
  return { proxy, port: proxy.port, former: await blockScope(proxy.port, scope) }
}

async function assertCalm(proxy: TestProxy, refusals: number): Promise<void> {
  await until(() => proxy.events('lease_refused').length === refusals)
  assert.equal((await getJson<Overview>(proxy, '/overview')).refused.leases, 0)
  assert.equal(await proxy.metric('fencing_lease_timeouts_total'), 0)
}

test('a try says when the block ends, and only the first raises the mark', async (t) => {
  const { proxy, port, former } = await start(t)
  for (let tries = 0; tries < 3; tries++) {
    const response = await acquire(port, { scope }, TRY)
    assert.match(String(isProblem(response, 503, 'lease-busy')['detail']), /responded 503/)
    assert.ok(Number(response.headers['retry-after']) > 30)
    assert.equal((await write(port, former.token)).status, 409)
  }
  assert.equal(await proxy.metric('fencing_leases_active'), 0)
  await assertCalm(proxy, 3)
  proxy.clock.skip(61_000)
  assert.match((await acquire(port, { scope }, TRY)).body, /"number":"3"/)
})

test('a lookup names a block before anybody has asked, and promises no grant', async (t) => {
  const { port } = await start(t)
  const blocked = await lookUp(port, scope)
  assert.match(String(isProblem(blocked, 404, 'lease-none')['detail']), /responded 503/)
  assert.ok(Number(blocked.headers['retry-after']) > 30)
  const other = await lookUp(port, '/jobs/18')
  assert.match(String(isProblem(other, 404, 'lease-none')['detail']), /may still have to wait/)
  assert.equal(other.headers['retry-after'], undefined)
})

test('a try behind a grant that waits for older writes learns when that block ends', async (t) => {
  const { proxy, port, former } = await start(t)
  const waiting = acquire(port, { scope })
  await until(async () => (await write(port, former.token)).status === 409)
  const response = await acquire(port, { scope }, TRY)
  isProblem(response, 409, 'lease-held')
  assert.ok(Number(response.headers['retry-after']) > 30)
  proxy.clock.skip(61_000)
  assert.equal((await waiting).status, 201)
})

test('a relayed try counts as a refusal at no replica', async (t) => {
  const { join } = replicasOf(t, await startFailingUpstream(t), { leases: {} })
  const leader = await join()
  await until(() => leader.events('leads').length === 1)
  const follower = await join()
  await blockScope(leader.port, scope)
  const response = await acquire(follower.port, { scope }, TRY)
  isProblem(response, 503, 'lease-busy')
  assert.ok(Number(response.headers['retry-after']) > 30)
  for (const replica of [leader, follower]) await assertCalm(replica, 1)
})
