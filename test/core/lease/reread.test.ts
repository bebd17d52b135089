import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { REREAD_MS } from '../../../src/core/lease/leases.ts'
import { StoreError } from '../../../src/core/store/store.ts'
import { embeddedMemory, withCalls } from '../../support/store.ts'
import { calm, Service } from './service.ts'

async function failToRead(t: TestContext) {
  const leases = t.mock.fn((): Promise<never[]> => Promise.reject(new StoreError('down')))
  const service = new Service(withCalls(embeddedMemory(), { leases }))
  await assert.rejects(service.start(), StoreError)
  const readsAfterDelay = async () => {
    service.clock.advance(REREAD_MS)
    await calm()
    return leases.mock.callCount()
  }
  return { service, leases, readsAfterDelay }
}

test('a failed read of the leases is repeated without a request, until it succeeds', async (t) => {
  const { service, leases, readsAfterDelay } = await failToRead(t)
  assert.equal(await readsAfterDelay(), 2)
  leases.mock.mockImplementation(() => Promise.resolve([]))
  assert.deepEqual([await readsAfterDelay(), await readsAfterDelay()], [3, 3])
  service.leases.assertDecides()
})

for (const end of ['resign', 'stop'] as const) {
  test(`a failed read of the leases is not repeated after ${end}()`, async (t) => {
    const { service, readsAfterDelay } = await failToRead(t)
    service.leases[end]()
    assert.equal(await readsAfterDelay(), 1)
  })
}
