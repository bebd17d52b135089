import assert from 'node:assert/strict'
import { after, test, type TestContext } from 'node:test'
import { openEtcd } from '../../../../src/store/etcd/etcd.ts'
import { FLOOR_TAG } from '../../../../src/store/metadata.ts'
import { concurrencyContract, type Subject } from '../../../store/concurrency.ts'
import { overlapInEtcd } from '../../../store/etcd/overlap.ts'
import { NO_ETCD, startEtcd } from '../../../store/etcd/server.ts'
import { QUIET, Replica, token } from '../../../store/session.ts'

if (NO_ETCD === false) {
  const { endpoints } = await startEtcd({ after })
  let stores = 0
  const open = (t: TestContext): Subject => {
    const settings = { endpoints, prefix: `/fences/${stores++}/` }
    const connect = () => {
      const store = openEtcd(settings, QUIET)
      t.after(() => store.close())
      return store
    }
    return { connect, overlap: overlapInEtcd }
  }

  concurrencyContract(open)

  test('a prune is refused if an older version opens a session after its check', async (t) => {
    const store = open(t).connect()
    await new Replica(store).commit({ opens: FLOOR_TAG })
    const calls = [
      () => store.maintenance.prune([], token('5')),
      () => new Replica(store).commit({ opens: '{}' }),
    ]
    await assert.rejects(overlapInEtcd(calls), /older version/)
  })

  test("a session's first commit that arrives again does not reset its number", async (t) => {
    const replica = new Replica(open(t).connect())
    const first = replica.draft({ opens: '' })
    await replica.store.commit(first)
    await replica.commit()
    await assert.rejects(replica.store.commit(first), /open already/)
  })
}
