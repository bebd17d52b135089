/** How much work replicas give their store. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Token } from '../../../../src/model/token.ts'
import { Fence, type FenceSettings } from '../../../../src/core/fence/fence.ts'
import { Changes } from '../../../../src/core/fence/replica/batch.ts'
import type { Commit, Store } from '../../../../src/core/store/store.ts'
import { World } from '../../../support/simulation/world.ts'
import { raise, token } from '../../../support/stores/session.ts'
import { withCalls } from '../../../support/store.ts'

/** Three replicas, whose sessions last 100 ms. `commits` has a list for each. */
async function start(settings: Partial<FenceSettings> = {}, calls: Partial<Store> = {}) {
  const commits: Commit[][] = []
  const world: World = new World({
    replicas: 3,
    leases: settings.leases ?? false,
    fence: (replica, barrier, usual, ...rest) =>
      new Fence(
        replica,
        barrier,
        () => ({ ...usual(), cachedMarks: 10_000, ...settings }),
        ...rest,
      ),
    store(link) {
      const own: Commit[] = []
      commits.push(own)
      return withCalls(link, {
        ...calls,
        leased: (scopes) => world.store.leased(scopes),
        commit(commit) {
          own.push(commit)
          return link.commit(commit)
        },
      })
    },
  })
  await world.pass(25)
  async function write(scope: string, number: number, at: number) {
    const sent = world.arrive(scope, BigInt(number) as Token, false, at)
    await world.pass(0)
    assert.deepEqual(world.node(at).sending, [sent])
    world.end(0, 'known', at)
  }
  return {
    world,
    commits,
    write,
    reset: () => commits.forEach((own) => own.splice(0)),
    raises: (scope: string) =>
      commits
        .flat()
        .flatMap(({ raises }) => raises)
        .filter((each) => each.scope === scope).length,
    left: () => commits.flat().flatMap(({ presenceDeletes }) => presenceDeletes),
  }
}

test('a busy replica releases a wanted scope in its next commit', async () => {
  const { world, commits, write, reset } = await start()
  await write('/wanted', 1, 0)
  reset()
  for (let i = 0; i < 400; i++) world.arrive(`/new/${i}`, token('1'), false, 0)
  world.arrive('/wanted', token('2'), false, 1)
  await world.calm()
  await world.node(1).link.decide('acknowledged')
  await world.pass(0)
  assert.deepEqual(commits[0]?.[1]?.presenceDeletes, ['/wanted'])
})

test('raises and presence deletes share a full batch, and wanted deletes go first', () => {
  const changes = new Changes(4)
  for (const scope of 'abcdef') {
    changes.add({
      kind: 'raise',
      raise: raise(scope, token('1')),
      resolve: () => undefined,
      reject: () => undefined,
    })
    changes.deletePresence(scope.toUpperCase(), scope === 'f')
  }
  const batch = changes.take()
  assert.deepEqual([batch.changes.length, batch.presenceDeletes], [2, ['F', 'A']])
})

test('a takeover from an idle replica takes three commits, and none of a third replica', async () => {
  const { commits, write, reset } = await start()
  await write('/a', 1, 0)
  reset()
  await write('/a', 2, 1)
  assert.deepEqual(
    commits.map(({ length }) => length),
    [1, 2, 0],
  )
})

test('a write that waits for a dead replica asks again only after the eviction', async () => {
  const { world, write, reset, raises } = await start()
  await write('/dead', 1, 2)
  world.pause(2)
  await world.pass(25)
  reset()
  const waiting = world.arrive('/dead', token('2'), false, 0)
  for (let i = 1; i <= 20; i++) {
    await write('/other', i, i % 2)
    await world.pass(4)
  }
  assert.equal(raises('/dead'), 1)
  await world.pass(100)
  assert.deepEqual([raises('/dead'), world.node(0).sending], [2, [waiting]])
})

test('other takeovers do not make a write ask again that waits for a slow one', async () => {
  const { world, write, reset, raises } = await start()
  world.arrive('/slow', token('1'), false, 2)
  await world.pass(0)
  reset()
  world.arrive('/slow', token('2'), false, 0)
  for (let i = 1; i <= 20; i++) await write('/other', i, i % 2)
  assert.equal(raises('/slow'), 1)
})

test('without notifications, a replica that is too busy for renewals still asks again', async () => {
  const { world, write } = await start({}, { listen: () => undefined })
  await write('/a', 1, 1)
  const waiting = world.arrive('/a', token('2'), false, 0)
  for (let i = 0; i < 12; i++) {
    world.arrive(`/new/${i}`, token('1'), false, 0)
    await world.pass(5)
  }
  assert.ok(waiting !== undefined && world.node(0).sending.includes(waiting))
})

const WARM = { idleMs: 100, warm: { ms: 3_000, scopes: 2 } }

test('an owner that seldom writes to each replica needs one raise at each', async () => {
  const { world, write, raises, left } = await start(WARM)
  for (let i = 0; i < 12; i++) {
    await write('/a', 1, i)
    await world.pass(75)
  }
  assert.deepEqual([raises('/a'), left()], [3, []])
  await world.pass(3_300)
  assert.deepEqual(left(), ['/a', '/a', '/a'])
})

test('above the limit, the scopes that have been idle longest are left', async () => {
  const { world, write, left } = await start(WARM)
  for (const scope of 'abcde') await write(scope, 1, 0)
  await world.pass(500)
  assert.deepEqual(left(), ['a', 'b', 'c'])
})

test('a scope stays warm only while it has a lease', async () => {
  const { world, write, left } = await start({ ...WARM, leases: true })
  for (const scope of ['/held', '/released']) {
    world.grant(scope, 0)
    await world.pass(0)
    await write(scope, 1, 1)
  }
  void world.node(0).replica.deleteLease('/released', token('1'))
  await world.pass(1_100)
  assert.deepEqual(left(), ['/released', '/released'])
})

test('the presence deletes of a failed commit are sent once more, except where a raise has followed', () => {
  const changes = new Changes(10)
  const ignore = () => undefined
  const add = (scope: string) =>
    changes.add({ kind: 'raise', raise: raise(scope, token('1')), resolve: ignore, reject: ignore })
  for (const scope of ['/idle', '/raised', '/raised-later']) changes.deletePresence(scope, false)
  const failed = changes.take()
  add('/raised')
  changes.requeuePresenceDeletes(failed)
  add('/raised-later')
  const again = changes.take()
  assert.deepEqual(again.presenceDeletes, ['/idle'])
  changes.requeuePresenceDeletes(again)
  assert.deepEqual(changes.take().presenceDeletes, [])
})
