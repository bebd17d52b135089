import assert from 'node:assert/strict'
import { after, test, type TestContext } from 'node:test'
import { FLOOR_TAG } from '../../../../src/core/store/metadata.ts'
import { concurrencyContract, type Subject } from '../../../stores/concurrency.ts'
import { overlapInEtcd } from '../../../stores/etcd/overlap.ts'
import { NO_ETCD, startEtcd } from '../../../support/stores/etcd/server.ts'
import { join } from '../../../support/stores/maintenance.ts'
import { QUIET, raise, Replica, resumeNow, terms, token } from '../../../support/stores/session.ts'
import { openEtcd } from '../../../support/stores/open.ts'

if (NO_ETCD === false) {
  const etcd = await startEtcd({ after })
  const { endpoints } = etcd
  let stores = 0
  const open = (t: TestContext): Subject & { readonly prefix: string } => {
    const settings = { endpoints, prefix: `/fences/${stores++}/` }
    const connect = () => {
      const store = openEtcd(settings, QUIET)
      t.after(() => store.close())
      return store
    }
    return { ...settings, connect, overlap: overlapInEtcd }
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

  /** It names a scope twice, so etcd gets it in two parts. */
  const TWO_PARTS = { returns: [{ scope: '/a', by: 'x' }], raises: [raise('/a', token('5'))] }

  test('a commit that is refused after its first part rejects, because it is partly applied', async (t) => {
    const store = open(t).connect()
    const replica = await join(store)
    const calls = [() => replica.ask(TWO_PARTS), () => store.halt('for a test')]
    await assert.rejects(overlapInEtcd(calls), /a part of the commit was refused: halted/)
  })

  test('a commit is not acknowledged if etcd loses its first part', async (t) => {
    const subject = open(t)
    const replica = await join(subject.connect())
    const key = `${subject.prefix}sessions/${replica.session}`
    const before = (await etcd.ctl('get', '--print-value-only', key)).trim()
    const calls = [() => replica.ask(TWO_PARTS), () => etcd.ctl('put', key, before)]
    await assert.rejects(overlapInEtcd(calls), /a part of the commit was refused: lost/)
  })

  test('a scope whose lease is replaced during the listing is listed', async (t) => {
    const store = open(t).connect()
    const leader = await join(store)
    await leader.raise('/a', terms('one'))
    const ids = async () => (await store.leases(undefined, 9)).map(({ id }) => id)
    const [listed] = await overlapInEtcd([ids, () => leader.raise('/a', terms('two'))])
    assert.deepEqual(listed, ['one'])
  })

  test('a running replica notices that the state was lost, and the generation of a resume with it', async (t) => {
    const subject = open(t)
    const store = subject.connect()
    await resumeNow(store, 2n)
    const replica = await join(store)
    await etcd.ctl('del', `${subject.prefix}state`)
    assert.deepEqual(await replica.ask({}), { refused: 'lost' })
  })

  test("a session's first commit that arrives again does not reset its number", async (t) => {
    const replica = new Replica(open(t).connect())
    const first = replica.draft({ opens: '' })
    await replica.store.commit(first)
    await replica.commit()
    await assert.rejects(replica.store.commit(first), /open already/)
  })
} else {
  test('overlapping calls to etcd', { skip: NO_ETCD })
}
