/** A leader whose reads fail while its commits work. */
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { GIVE_WAY_MS } from '../../../../src/core/fence/replica/lease-reader.ts'
import { ignoreStoreError, StoreError } from '../../../../src/core/store/store.ts'
import { SILENT } from '../../../support/simulation/world.ts'
import { APPLY, FAIL, RENEWAL_MS, startReplica, TTL_MS, turn } from './shared.ts'

const BID = { leads: { over: undefined } }
const ABSTAINS_MS = 2 * RENEWAL_MS

async function startUnableToRead(t: TestContext, sessionTtlMs = TTL_MS) {
  const started = await startReplica({ leads: true, sessionTtlMs })
  const { replica, store, pass } = started
  const leases = t.mock.method(store, 'leases', () => Promise.reject(new StoreError('no slot')))
  const read = () => replica.leases(undefined, 9).catch(ignoreStoreError)
  /** Reads once in each renewal interval while it leads. Returns for how long it has led. */
  async function keepReading(ms: number, beside?: { commit(): Promise<unknown> }) {
    let ledMs = 0
    for (await read(); ledMs < ms && replica.isLeading; await read()) {
      await beside?.commit()
      await pass(RENEWAL_MS)
      ledMs += RENEWAL_MS
    }
    await turn()
    return ledMs
  }
  return { ...started, leases, read, keepReading }
}

test('a leader that cannot read frees the leadership for another replica, and keeps its session', async (t) => {
  const { replica, join, keepReading, pass, seen } = await startUnableToRead(t)
  const other = await join('other')
  assert.equal(await keepReading(Infinity, other), GIVE_WAY_MS)
  await pass(ABSTAINS_MS - 1)
  assert.equal((await other.commit(BID)).leader, 'other')
  await pass(ABSTAINS_MS)
  assert.deepEqual([replica.isValid, seen], [true, ['lead', 'resign']])
})

test('a leader that can read the leases, but not the sealing key, gives way too', async (t) => {
  const { replica, join, leases, keepReading } = await startUnableToRead(t)
  leases.mock.restore()
  replica.leaseReader.loadKey = () => Promise.reject(new StoreError('no slot'))
  assert.equal(await keepReading(2 * GIVE_WAY_MS, await join('other')), GIVE_WAY_MS)
})

test('a leader that cannot read keeps leading if no other replica is alive', async (t) => {
  const { replica, join, keepReading } = await startUnableToRead(t)
  await join('dead', { silenceMs: 100 * TTL_MS })
  await keepReading(2 * GIVE_WAY_MS)
  assert.ok(replica.isLeading)
  assert.equal(replica.leaseReader.failure, 'the leader cannot read the leases: no slot')
})

test('a replica that gave way leads again if no other does, and then waits twice as long', async (t) => {
  const { replica, join, keepReading, pass } = await startUnableToRead(t)
  const other = await join('other')
  for (const factor of [1, 2, 4]) {
    assert.equal(await keepReading(Infinity, other), factor * GIVE_WAY_MS)
    await pass(ABSTAINS_MS + 50)
    assert.ok(replica.isLeading)
  }
})

test('a long session TTL does not prolong the time without a leader', async (t) => {
  const { replica, store, join, keepReading, pass } = await startUnableToRead(t, 60 * TTL_MS)
  const other = await join('other', { silenceMs: 60 * TTL_MS })
  store.connected()
  assert.equal(await keepReading(Infinity, other), GIVE_WAY_MS)
  await pass(2_100)
  assert.ok(replica.isLeading)
})

test('a read that keeps failing is reported once', async (t) => {
  const failed = t.mock.method(SILENT, 'failed')
  await (await startUnableToRead(t)).keepReading(GIVE_WAY_MS)
  assert.equal(failed.mock.callCount(), 1)
})

test('a replica that gave way does not lead while the handover fails, and repeats it', async (t) => {
  const { replica, store, join, keepReading, pass } = await startUnableToRead(t)
  const other = await join('other')
  store.usually = (apply, commit) => (commit.opens === undefined ? apply() : FAIL(apply, commit))
  await keepReading(Infinity, other)
  store.usually = APPLY
  await pass(RENEWAL_MS)
  assert.ok(!replica.isLeading)
  assert.equal((await other.commit(BID)).leader, 'other')
})

test('a replica that abstains does not know when an unseen leader last renewed', async (t) => {
  const { replica, store, join, keepReading, pass } = await startUnableToRead(t)
  const other = await join('other')
  await keepReading(Infinity, other)
  await other.commit(BID)
  store.connected()
  await turn()
  await other.end()
  await pass(ABSTAINS_MS + RENEWAL_MS)
  assert.deepEqual([replica.isLeading, replica.renewalsEndedAt], [true, Infinity])
})

test('a failure ends with the last page of a read', async (t) => {
  const { replica, leases, read } = await startUnableToRead(t)
  await read()
  leases.mock.restore()
  await replica.leases(undefined, 0)
  assert.notEqual(replica.leaseReader.failure, undefined)
  await read()
  assert.equal(replica.leaseReader.failure, undefined)
})

test('a read that fails after a later one has succeeded is no failure', async (t) => {
  const { replica, leases, read } = await startUnableToRead(t)
  let fail = (): void => undefined
  leases.mock.mockImplementation(
    () => new Promise<never>((_, reject) => (fail = () => reject(new StoreError('late')))),
  )
  const late = read()
  leases.mock.restore()
  await read()
  fail()
  await late
  assert.equal(replica.leaseReader.failure, undefined)
})

test('a follower learns that it can read again', async (t) => {
  const { replica, join, keepReading, leases, pass } = await startUnableToRead(t)
  const other = await join('other')
  await keepReading(Infinity, other)
  await other.commit(BID)
  await pass(RENEWAL_MS)
  assert.deepEqual(
    [replica.leaseReader.failure, await replica.leaseReader.works()],
    [undefined, false],
  )
  leases.mock.restore()
  assert.ok(await replica.leaseReader.works())
})
