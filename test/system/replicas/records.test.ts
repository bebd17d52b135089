/** The records of 0.3.0 have no names and no `User-Agent`. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Overview } from '../../../src/admin/views.ts'
import { getJson } from '../../admin/ask.ts'
import { assertCommand, command, stop } from '../../cli/operator.ts'
import { request, startUpstream, temporaryFolder, until, write } from '../../support/harness.ts'
import { startProgram, type Started } from '../../support/program.ts'
import { releasedCli } from '../../support/releases.ts'
import { overEach, startFleet } from './fleet.ts'

const cli = await releasedCli('85e58d5')
const settings = { routes: [{ path: '/**', declare: ['a', 'b'] }] }

/** Two names change one path, and two programs send no token. */
async function sendWrites({ port }: Started): Promise<void> {
  for (const name of ['a', 'b']) {
    await write(port, 1, { headers: { 'Fencing-Token-Scope': name } })
    const headers = { 'User-Agent': name, 'X-Forwarded-For': '192.0.2.1' }
    await request(port, { method: 'PUT', path: '/x', headers })
  }
}

async function countWrites(proxy: Started) {
  const [route] = (await getJson<Overview>(proxy, '/overview')).routes
  return { writes: route?.writes, rows: route?.refusals.map(({ count }) => count).sort() }
}

test('0.3.0 and this build open each other’s records whole', async (t) => {
  const [{ url }, folder] = [await startUpstream(t), await temporaryFolder(t)]
  const expected = [
    { build: { cli }, writes: 4, rows: [2] },
    { build: {}, writes: 8, rows: [1, 1, 2] },
    { build: { cli }, writes: 12, rows: [6] },
  ]
  for (const { build, ...counts } of expected) {
    const proxy = await startProgram(t, url, { folder, settings, ...build })
    await sendWrites(proxy)
    assert.deepEqual(await countWrites(proxy), counts)
    for (const line of ['status', 'show a']) {
      await assertCommand(proxy, line, 0, /./)
      assert.equal((await command(proxy, line, cli)).code, 0)
    }
    await stop(proxy)
    assert.deepEqual(proxy.events('history_warning'), [])
  }
})

overEach(1, (server) => {
  test('replicas of 0.3.0 and this build read each other’s records', async (t) => {
    const fleet = await startFleet(t, server())
    const both = [await fleet.join(settings, cli), await fleet.join(settings)] as const
    for (const replica of both) await sendWrites(replica)
    for (const replica of both) await until(async () => (await countWrites(replica)).writes === 8)
    await assertCommand(both[1], 'status', 0, /under two names/)
  })
})
