import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { restored } from '../../../src/core/lease/lease.ts'
import type { LeaseStatus } from '../../../src/core/lease/schemas.ts'
import { FIRST_ISSUED } from '../../../src/model/token.ts'
import { told } from '../../support/admin/ask.ts'
import { temporaryFolder } from '../../support/folder.ts'
import {
  acquire,
  finish,
  isProblem,
  leased,
  lookUp,
  release,
  renew,
} from '../../support/lease/asks.ts'
import { startProxy } from '../../support/proxy.ts'
import { startUpstream } from '../../support/upstream.ts'

const scope = '/jobs/17'

async function start(t: TestContext, folder?: string) {
  return startProxy(t, (await startUpstream(t)).url, { leases: {} }, {}, folder)
}

test('a done record keeps others out, survives a restart, and ends with a release', async (t) => {
  const folder = await temporaryFolder(t)
  const first = await start(t, folder)
  const { lease } = await leased(first.port, { scope, holder: 'a' })
  await finish(first.port, lease, '1h')
  await first.close()
  const { port } = await start(t, folder)
  const { holder, done } = told(await lookUp(port, scope)) as LeaseStatus
  assert.deepEqual([holder, done], ['a', true])
  assert.equal(isProblem(await acquire(port, { scope }), 409, 'lease-held')['done'], true)
  assert.equal((await release(port, lease)).status, 204)
  await leased(port, { scope })
  assert.equal((told(await lookUp(port, scope)) as LeaseStatus).done, undefined)
})

test('neither a late renewal nor a repeated one extends a done record', async (t) => {
  const proxy = await start(t)
  const { lease } = await leased(proxy.port, { scope })
  await finish(proxy.port, lease, '1h')
  proxy.clock.skip(1_800_000)
  isProblem(await renew(proxy.port, lease), 410, 'lease-over')
  await finish(proxy.port, lease, '1h')
  proxy.clock.skip(1_800_000)
  await leased(proxy.port, { scope })
})

test('a done record may be shorter than minTtl, is no active lease, and is not logged as expired', async (t) => {
  const proxy = await start(t)
  await finish(proxy.port, (await leased(proxy.port, { scope })).lease, '1h')
  await finish(proxy.port, (await leased(proxy.port, { scope: '/jobs/18' })).lease, '1ms')
  assert.equal(await proxy.metric('fencing_leases_active'), 0)
  assert.equal(await proxy.metric('fencing_lease_age_seconds'), 0)
  proxy.clock.skip(3_600_000)
  await leased(proxy.port, { scope })
  assert.deepEqual([proxy.events('lease_released').length, proxy.events('lease_expired')], [2, []])
})

test('a restart gives a done record no extra time', () => {
  const row = { scope, id: 'x.done', token: FIRST_ISSUED, holder: 'a', grantedAt: 0, renewedAt: 1 }
  const leftMs = (ttlMs: number, afterMs: number) => {
    const { holding } = restored({ ...row, ttlMs }, 0, row.renewedAt + afterMs)
    return holding.is === 'held' && holding.lease.until
  }
  assert.deepEqual(
    [leftMs(50_000, 40_000), leftMs(50_000, 90_000), leftMs(90_000, 85_000)],
    [10_000, 0, 5_000],
  )
})
