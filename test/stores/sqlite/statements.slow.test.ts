/** The settings and conditions of SQLite's statements that the contract of all stores cannot reach. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { test } from 'node:test'
import type { Commit } from '../../../src/core/store/store.ts'
import { openFile } from '../../../src/stores/sqlite/file.ts'
import { storesHere } from '../file.ts'
import { temporaryFolder } from '../folder.ts'
import { raise, token } from '../../support/stores/session.ts'

const folder = temporaryFolder()
const open = storesHere()
let files = 0
const newPath = () => join(folder, `${files++}.db`)

/** One run that makes these commits, and then ends as a crash would. */
async function crash(path: string, about: string, ...commits: Partial<Commit>[]): Promise<void> {
  const store = await open(path, { about })
  for (const changes of commits) await store.commit(changes)
  await store.close(false)
}

/** The scopes in which a write with this token waits for an earlier run. */
async function waitsIn(path: string, scopes: readonly string[], to: string): Promise<string[]> {
  const store = await open(path)
  const { raised } = await store.commit({ raises: scopes.map((scope) => raise(scope, token(to))) })
  return scopes.filter((_, i) => raised[i]?.older)
}

test('an SQLite store opens with an exclusive lock, full syncs and no automatic checkpoints', (t) => {
  const { db } = openFile(newPath(), true)
  t.after(() => db.close())
  const FULL = 2
  const expected = {
    locking_mode: 'exclusive',
    synchronous: FULL,
    fullfsync: 1,
    wal_autocheckpoint: 0,
  }
  for (const [name, value] of Object.entries(expected))
    assert.equal(db.pragma(name, { simple: true }), value, name)
})

test('after a crash, a raise to the mark waits only in scopes whose presence had an older token', async () => {
  const path = newPath()
  const scopes = ['left', 'same', 'older', 'joined with older']
  const withOlder = { oldest: token('1.4') }
  await crash(
    path,
    'crashed',
    {
      raises: scopes.map((scope) => raise(scope, token('1.5'), scope === 'older' ? withOlder : {})),
    },
    { presenceDeletes: ['left'], raises: [raise('joined with older', token('1.5'), withOlder)] },
  )
  assert.deepEqual(await waitsIn(path, scopes, '1.5'), ['older', 'joined with older'])
})

test('a second crash keeps the presences of the first, unless its own writes may be older', async () => {
  const path = newPath()
  const firsts = { generation: '1.0', number: '5', older: '5' }
  const raises = Object.entries(firsts).map(([scope, to]) => raise(scope, token(to)))
  await crash(path, 'first', { raises })
  await crash(path, 'second', {
    raises: raises.map((each) => (each.scope === 'older' ? { ...each, oldest: token('4') } : each)),
  })
  const store = await open(path)
  const { raised } = await store.commit({ raises })
  assert.deepEqual(
    raised.map(({ older }) => older),
    [false, false, true],
  )
})

test('an SQLite store replaces the metadata of one earlier run without changing that of another', async () => {
  const path = newPath()
  for (const about of ['1', '2']) await crash(path, about, { raises: [raise('a', token('1'))] })
  const store = await open(path)
  const [first] = (await store.commit()).sessions
  assert.ok(first !== undefined)
  await store.commit({ peerMetadata: [{ session: first.session, about: 'replaced' }] })
  await store.close(true)
  assert.deepEqual((await open(path)).earlier, ['replaced', '2'])
})

test('no mark is lowered while an earlier run may have writes in flight', async () => {
  const path = newPath()
  await crash(path, 'crashed', { raises: [raise('a', token('9'))] })
  const { store, session } = await open(path)
  const lowering = { scope: 'a', mark: token('9'), to: token('1'), by: '{}', lastGrant: undefined }
  assert.equal(await store.maintenance.lower({ ...lowering, session }), false)
})

test('an SQLite store keeps its highest issue floor across a restart, in a format that older versions refuse', async () => {
  const path = newPath()
  const first = await open(path)
  for (const floor of ['5', '9', '7']) await first.store.maintenance.prune([], token(floor))
  await first.close(true)
  const second = await open(path)
  assert.equal((await second.raise('a', token('9'))).mark, token('10'))
  await second.close(true)
  const { db } = openFile(path, false)
  const version = db.pragma('user_version', { simple: true })
  db.close()
  assert.equal(version, 7)
})
