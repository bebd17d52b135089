/** A proxy without its SQLite store, and `store init`. */
import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { assertCommand, stop } from '../support/cli/operator.ts'
import { temporaryFolder } from '../support/folder.ts'
import { until } from '../support/poll.ts'
import { problem, request, write, type HttpResponse } from '../support/request.ts'
import { startUpstream } from '../support/upstream.ts'
import { acquire } from '../support/lease/asks.ts'
import { createMissingStore } from '../support/new-store.ts'
import { SHORT_WAIT_MS, SHORT_WAITS, startProgram, type Settings } from '../support/program.ts'

async function site(t: TestContext) {
  const [api, folder] = [await startUpstream(t), await temporaryFolder(t)]
  const store = path.join(folder, 'fence.db')
  return {
    api,
    folder,
    store,
    start: (settings: Settings = {}) =>
      startProgram(t, api.url, { folder, settings, withoutStore: true }),
    async loseStore() {
      for (const name of await readdir(folder))
        if (name.startsWith('fence.db')) await rm(path.join(folder, name))
    },
  }
}

function assertNamesBothChoices(response: HttpResponse): void {
  assert.equal(response.status, 503)
  assert.match(String(problem(response)['detail']), /first start.*store init.*lost.*store resume/)
}

const inHours = (hours: number) => new Date(Date.now() + hours * 3_600_000).toISOString()

describe('a proxy without a store', { concurrency: 2 }, () => {
  test('refuses a stale token after a loss, with default settings, and creates nothing', async (t) => {
    const { api, store, start, loseStore } = await site(t)
    createMissingStore({ path: store })
    const first = await start()
    assert.equal((await write(first.port, 42)).status, 200)
    await stop(first)
    await loseStore()

    const proxy = await start()
    assertNamesBothChoices(await write(proxy.port, 41))
    const headers = { 'Fencing-Token-Scope': '/jobs/17' }
    assertNamesBothChoices(await request(proxy.port, { path: '/jobs/17', token: 41, headers }))
    assert.equal(api.seen.length, 1)
    assert.equal((await request(proxy.adminPort, { path: '/readyz' })).status, 200)
    await assertCommand(proxy, 'status', 1, /has no store.*store init .*store resume /s)
    await stop(proxy)
    assert.match(
      String(proxy.events('store_missing')[0]?.['msg']),
      /store init .*--data .*store resume .*--data /,
    )
    assert.equal(existsSync(store), false)
  })

  test('grants no lease, and passes observed writes and what needs no token', async (t) => {
    const { store, start } = await site(t)
    const routes: Settings['routes'] = [
      { path: '/jobs/{job}/**' },
      { path: '/tasks/{task}', mode: 'observe' },
      { path: '/notes/{note}', missingToken: 'pass' },
      { path: '/log', mode: 'pass' },
    ]
    const { port } = await start({ routes, leases: {} })
    assertNamesBothChoices(await acquire(port, { scope: '/jobs/17' }))
    assertNamesBothChoices(await write(port, '1~AAAAAAAAAAAAAAAAAAAAAA', { path: '/notes/1' }))
    const passing = [
      write(port, 1, { path: '/tasks/1' }),
      ...['/tasks/1', '/notes/1', '/log'].map((path) => request(port, { method: 'PUT', path })),
      request(port, { path: '/jobs/17' }),
    ]
    for (const response of passing) assert.equal((await response).status, 200)
    assert.equal(existsSync(store), false)
  })

  test('finds the store that store init creates, and first waits as after a crash', async (t) => {
    const { start } = await site(t)
    const proxy = await start(SHORT_WAITS)
    await assertCommand(proxy, 'store init', 0, /created the store .*fence\.db/)
    await until(async () => (await write(proxy.port, 42)).status === 200)
    assert.ok(performance.now() - proxy.spawnedAt >= SHORT_WAIT_MS)
    assert.equal((await write(proxy.port, 41)).status, 409)
    await until(() => proxy.events('store_found').length === 1)
  })

  test('creates one only in the 24 hours before store.createUntil', async (t) => {
    const { store, start } = await site(t)
    const until = (hours: number) => start({ store: { path: store, createUntil: inHours(hours) } })
    for (const hours of [-1, 25]) {
      const proxy = await until(hours)
      assertNamesBothChoices(await write(proxy.port, 42))
      const said =
        hours > 0 ? /store\.createUntil is/ : /store\.createUntil\s+\(.*\)\s+has\s+passed/
      await assertCommand(proxy, 'status', 1, said)
      assert.equal(JSON.stringify(proxy.events('store_missing')).includes('has passed'), hours < 0)
      await stop(proxy)
    }
    const proxy = await until(1)
    assert.equal((await write(proxy.port, 42)).status, 200)
    await stop(proxy)
    assert.equal(proxy.events('store_created').length, 1)
  })

  test('creates one with store.create: always, and status says so in later runs too', async (t) => {
    const { store, start } = await site(t)
    const settings = { store: { path: store, create: 'always' } } as const
    await stop(await start(settings))
    const proxy = await start(settings)
    assert.equal((await write(proxy.port, 42)).status, 200)
    await assertCommand(proxy, 'status', 0, /store\.create is always/)
  })
})

describe('store init', { concurrency: 2 }, () => {
  test('fails if there is a store, or a part of one, and changes nothing', async (t) => {
    const { folder, store, start, loseStore } = await site(t)
    const proxy = await start()
    await stop(proxy)
    await assertCommand(proxy, 'store init', 0, /created/)
    const created = await readFile(store)
    await assertCommand(proxy, 'store init', 1, /there is already a store/)
    assert.deepEqual(await readFile(store), created)

    await loseStore()
    await mkdir(path.join(folder, 'data'))
    for (const part of ['fence.db-wal', 'data/fence.db']) {
      await writeFile(path.join(folder, part), 'marks')
      await assertCommand(proxy, 'store init', 1, new RegExp(`already a store .*${part}`))
      await rm(path.join(folder, part))
    }
    assert.equal(existsSync(store), false)
  })

  test('fails beside a proxy whose store was deleted', async (t) => {
    const { store, start, loseStore } = await site(t)
    createMissingStore({ path: store })
    const proxy = await start()
    await loseStore()
    await assertCommand(proxy, 'store init', 1, /a proxy is running in .*, and has a store/)
    assert.equal(existsSync(store), false)
  })
})
