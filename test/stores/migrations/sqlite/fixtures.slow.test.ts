/** The data directories and backups of earlier builds. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { peekFormat } from '../../../../src/stores/sqlite/format.ts'
import { SqliteStore } from '../../../../src/stores/sqlite/sqlite.ts'
import { CLI } from '../../../support/built.ts'
import { temporaryFolder } from '../../../support/folder.ts'
import { write } from '../../../support/request.ts'
import { renew } from '../../../support/lease/asks.ts'
import { disguiseCopy } from '../../../support/stores/birth.ts'
import { expectedOf, fixturesOf, hasFile, unpack } from '../../../support/stores/fixtures.ts'
import { QUIET } from '../../../support/stores/session.ts'
import { siteOf } from '../../../support/stores/site.ts'
import { SHORTEST_WAIT_ENV } from '../../../support/program.ts'
import { assertHistoryOpensWhole, assertOpensWhole, assertRefusesStale } from '../whole.ts'

function restore(backup: string, folder: string): void {
  const env = {
    ...SHORTEST_WAIT_ENV,
    FENCING_PROXY_UPSTREAM_URL: 'http://127.0.0.1:9000',
    FENCING_PROXY_SCOPE: '/a',
  }
  execFileSync(process.execPath, [CLI, 'restore', backup, '--current', '--data', folder], {
    stdio: 'pipe',
    env,
  })
}

test('a restore over a merged store ends the lease whose key was imported', async (t) => {
  const fixture = 'sqlite/6-a0a0c0df-merged'
  const [site, from] = [await siteOf(t), await temporaryFolder(t)]
  for (const folder of [site.folder, from]) unpack(fixture, folder)
  restore(join(from, 'fence.db'), site.folder)
  const { lease, token } = expectedOf(fixture).held ?? assert.fail('the fixture has no lease')
  const { port } = await site.start(CLI, { leases: {} })
  assert.equal((await renew(port, lease)).status, 410)
  assert.equal((await write(port, token)).status, 403)
})

for (const fixture of fixturesOf('copies')) {
  test(`the copy ${fixture} is no store until it is restored, and then refuses its stale tokens`, async (t) => {
    const site = await siteOf(t)
    unpack(fixture, site.folder)
    const path = join(site.folder, 'fence.db')
    await assert.rejects(SqliteStore.open({ path, create: false }, QUIET), /is not used as a store/)
    restore(path, site.folder)
    const isPruned = expectedOf(fixture).pruned !== undefined
    assert.deepEqual(peekFormat(path), { isPruned, copy: undefined })
    await assertRefusesStale(site, fixture)
  })
}

for (const fixture of fixturesOf('sqlite')) {
  const expected = expectedOf(fixture)

  test(`the store ${fixture} opens whole, and refuses its stale tokens`, async (t) => {
    const site = await siteOf(t)
    unpack(fixture, site.folder)
    disguiseCopy(join(site.folder, 'fence.db'))
    await assertOpensWhole(site, fixture)
  })

  if (hasFile(fixture, 'backup.db')) {
    test(`the backup of ${fixture} is restored, and refuses its stale tokens`, async (t) => {
      const [site, from] = [await siteOf(t), await temporaryFolder(t)]
      unpack(fixture, from, 'backup.db')
      restore(join(from, 'backup.db'), site.folder)
      await assertRefusesStale(site, fixture)
    })
  }

  if (hasFile(fixture, 'fence.db-complete')) {
    test(`the store ${fixture} is refused without its fence.db-complete`, async (t) => {
      const folder = await temporaryFolder(t)
      unpack(fixture, folder)
      rmSync(join(folder, 'fence.db-complete'))
      const opening = SqliteStore.open({ path: join(folder, 'fence.db'), create: false }, QUIET)
      await assert.rejects(opening, /-wal/)
    })
  }

  if (expected.history !== undefined) {
    test(`the history of ${fixture} opens whole, and reveals a wrong mark`, async (t) => {
      const site = await siteOf(t)
      unpack(fixture, site.folder)
      disguiseCopy(join(site.folder, 'fence.db'))
      await assertHistoryOpensWhole(site, fixture)
    })
  }
}
