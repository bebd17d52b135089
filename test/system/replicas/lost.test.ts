import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { temporaryFolder, until, write } from '../../support/harness.ts'
import { expectConditions } from '../../admin/status/conditions.ts'
import { NO_ETCD, startEtcd } from '../../store/etcd/server.ts'
import { startPostgres, WITHOUT_POSTGRES } from '../../store/postgres/server.ts'
import { startFleet, type SharedStore } from './fleet.ts'
import { CLI } from '../../support/built.ts'

/** The store goes back to an earlier state: it was restored, or an asynchronous standby took over. */

async function resume(t: TestContext, store: SharedStore, generation: number): Promise<string> {
  const file = path.join(await temporaryFolder(t), 'config.json')
  const settings = {
    upstream: { url: 'http://127.0.0.1:1' },
    store,
    routes: [{ path: '/**' }],
    fence: { settle: '1s' },
  }
  await writeFile(file, JSON.stringify(settings))
  const args = [CLI, 'store', 'resume', '--generation', String(generation), '--config', file]
  return (await promisify(execFile)(process.execPath, args)).stderr
}

/** `fall` puts the store back to what it was when `remember` was called. */
async function loseMarks(
  t: TestContext,
  store: SharedStore,
  remember: () => Promise<unknown>,
  fall: () => Promise<unknown>,
): Promise<void> {
  const fleet = await startFleet(t, { store: () => store })
  const a = await fleet.join()
  const b = await fleet.join()
  assert.equal((await write(a.port, 41)).status, 200)
  await remember()
  assert.equal((await write(b.port, 45)).status, 200)
  await fall()

  for (const replica of [a, b]) {
    await until(() => replica.events('marks_lost').length > 0, 'it notices', 30_000)
    assert.match(String(replica.events('marks_lost')[0]?.['msg']), /fencing-proxy store resume/)
    // Whoever remembers the mark may say that it is stale.
    assert.notEqual((await write(replica.port, 42)).status, 200)
    assert.equal((await write(replica.port, 46)).status, 503)
  }
  assert.match(await resume(t, store, 1), /replicas resume/)
  for (const { port } of [a, b]) {
    const goesOn = async () => (await write(port, '1.1')).status === 200
    await until(goesOn, 'it goes on', 20_000)
    assert.equal((await write(port, 42)).status, 409)
    assert.equal((await write(port, 46, { path: '/jobs/18/state' })).status, 409)
  }
}

test(
  'after a failover to a standby that lags, all replicas refuse writes until an operator resumes',
  { skip: WITHOUT_POSTGRES },
  async (t) => {
    const primary = await startPostgres(t)
    const standby = await primary.addStandby(false)
    const url = `postgres://postgres@127.0.0.1:${primary.port},127.0.0.1:${standby.port}/postgres`
    const hasMark = async () => {
      const rows = await standby.sql('SELECT 1 FROM fencing.marks').catch(() => [])
      return rows.length > 0
    }
    const remember = async () => {
      await until(hasMark, 'the standby follows')
      await standby.kill()
    }
    const fall = async () => {
      await primary.kill()
      await standby.start()
      await standby.promote()
    }
    await loseMarks(t, { type: 'postgres', url, schema: 'fencing' }, remember, fall)
  },
)

test(
  'after etcd was restored from a snapshot, all replicas refuse writes until an operator resumes',
  { skip: NO_ETCD },
  async (t) => {
    const etcd = await startEtcd(t)
    const [member] = etcd.members
    assert.ok(member !== undefined)
    const snapshot = path.join(await temporaryFolder(t), 'snapshot')
    const fall = async () => {
      await member.stop()
      await etcd.restore(member, snapshot)
      member.start()
      await etcd.ready()
    }
    const remember = () => etcd.ctl('snapshot', 'save', snapshot)
    const store: SharedStore = { type: 'etcd', endpoints: etcd.endpoints, prefix: '/fence/' }
    await loseMarks(t, store, remember, fall)
  },
)

test('status notices marks that were deleted by hand', { skip: WITHOUT_POSTGRES }, async (t) => {
  const server = await startPostgres(t)
  const url = `postgres://postgres@127.0.0.1:${server.port}/postgres`
  const fleet = await startFleet(t, { store: () => ({ type: 'postgres', url, schema: 'fencing' }) })
  const replica = await fleet.join()
  assert.equal((await write(replica.port, 42)).status, 200)
  await expectConditions(replica)
  await server.sql('TRUNCATE fencing.marks CASCADE')
  await expectConditions(replica, 'action marks_lost')
  const raise = [CLI, 'raise', '/jobs/17', '42', '--config', replica.file]
  await promisify(execFile)(process.execPath, raise)
  await expectConditions(replica)
})
