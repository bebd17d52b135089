/** A copy in the store's place admits nothing, and the commands make it a store beside a waiting proxy. */
import assert from 'node:assert/strict'
import {
  chmodSync,
  cpSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { SqliteStore } from '../../../src/stores/sqlite/sqlite.ts'
import { CLI } from '../../support/built.ts'
import { command } from '../../support/cli/console.ts'
import { stepsFor } from '../../support/cli/printed-steps.ts'
import type { Operator } from '../../support/cli/recovering.ts'
import { until } from '../../support/poll.ts'
import { write } from '../../support/request.ts'
import type { Started } from '../../support/program.ts'
import { QUIET } from '../../support/stores/session.ts'
import { staged } from './stores.ts'

type Staged = Operator & { readonly backup: string }

const OTHERWISE = /^Otherwise/
const RESUME = 'store resume --generation 1'

const LOSSES = {
  missing: ({ store }: Staged) => rmSync(store),
  backup: ({ store, backup }: Staged) => cpSync(backup, store),
  async migrated({ store }: Staged) {
    const source = await SqliteStore.open({ path: store, create: false }, QUIET)
    await source.markAsMigrated().finally(() => source.close())
  },
}

async function waiting(t: TestContext, loss: keyof typeof LOSSES) {
  const it = await staged(t)
  await LOSSES[loss](it)
  return { it, proxy: await it.start(CLI, true) }
}

/** Sends the token 41 every 25 ms, during `recover` and until it is stale. Returns the statuses. */
async function staleWritesDuring({ port }: Started, recover: () => Promise<unknown>) {
  const statuses = new Set([(await write(port, 41)).status])
  let isRecovering = true
  const trying = async () => {
    while (isRecovering) {
      statuses.add((await write(port, 41)).status)
      await sleep(25)
    }
  }
  await Promise.all([trying(), recover().finally(() => (isRecovering = false))])
  await until(async () => statuses.add((await write(port, 41)).status).size > 1)
  return [...statuses]
}

async function statusOf({ file }: Started): Promise<string> {
  return (await command(['status', '--config', file], { columns: 1_000 })).output
}

for (const loss of ['missing', 'backup', 'migrated'] as const) {
  for (const name of ['restore', 'store resume']) {
    test(`no stale write lands while ${name} runs beside a proxy whose store is ${loss}`, async (t) => {
      const { it, proxy } = await waiting(t, loss)
      const line = name === 'restore' ? `restore ${it.backup} --generation 1` : RESUME
      assert.deepEqual(await staleWritesDuring(proxy, () => it.run(line)), [503, 409])
      await it.assertFences('42', '1.43')
    })
  }
}

for (const loss of ['backup', 'migrated'] as const) {
  test(`the steps of status for a file that is ${loss} lock old owners out`, async (t) => {
    const { it, proxy } = await waiting(t, loss)
    const before = readFileSync(it.store)
    const status = await statusOf(proxy)
    assert.doesNotMatch(status, /store init/)
    it.shows(`init-${loss}`, await it.run('store init', 1))
    assert.ok(readFileSync(it.store).equals(before))
    assert.deepEqual(
      readdirSync(it.data).filter((name) => name.startsWith('fence.db')),
      ['fence.db'],
    )
    await it.type(stepsFor(status, OTHERWISE).at(-1)?.command?.replace(/N$/, '1') ?? 'false')
    await it.assertFences('42', '1.43')
  })
}

test('a migrated file that still has every mark becomes the store again, without a new generation', async (t) => {
  const { it } = await waiting(t, 'migrated')
  const steps = stepsFor(await it.run('store init', 1), /only if no mark has risen/)
  await it.type(steps.at(-1)?.command ?? 'false')
  await it.assertFences('41', '42')
})

test('restore changes nothing without --generation or --current, or with both', async (t) => {
  const it = await staged(t)
  rmSync(it.store)
  it.shows('restore-needs-flag', await it.run(`restore ${it.backup}`, 2))
  await it.run(`restore ${it.backup} --current --generation 1`, 2)
  assert.ok(!readdirSync(it.data).includes('fence.db'))
})

test('backup makes the file behind its standard output private', async (t) => {
  const it = await staged(t)
  await it.run(RESUME)
  await it.start()
  const file = join(it.folder, 'redirected.db')
  writeFileSync(file, '')
  chmodSync(file, 0o644)
  assert.doesNotMatch(await it.run(`backup - > ${file}`), /chmod/)
  assert.equal(statSync(file).mode & 0o777, 0o600)
  assert.ok(statSync(file).size > 0)
})

test('a generation that a copy has already had makes no store of it', async (t) => {
  const it = await staged(t)
  await it.run(RESUME)
  const backup = join(it.folder, 'resumed.db')
  await it.start()
  await it.run(`backup - > ${backup}`)
  await it.stop()
  cpSync(backup, it.store)
  const proxy = await it.start()
  it.shows('resume-used-generation', await it.run(RESUME, 1))
  for (const file of [backup, it.backup])
    assert.match(await it.run(`restore ${file} --generation 1`, 1), /NOT LOCKED OUT/)
  assert.match(await statusOf(proxy), /is a backup/)
  await it.run('store resume --generation 2')
  await it.assertFences('1.7', '2.1')
})
