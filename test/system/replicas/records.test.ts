/** The records and findings of 0.3.0 beside those of this build. Its records have no names and no `User-Agent`. */
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Overview } from '../../../src/diagnostics/views.ts'
import { getJson } from '../../support/admin/ask.ts'
import { assertCommand, command, stop } from '../../support/cli/operator.ts'
import { CLI } from '../../support/built.ts'
import {
  connect,
  request,
  startUpstream,
  temporaryFolder,
  until,
  write,
} from '../../support/harness.ts'
import { startProgram, type Started } from '../../support/program.ts'
import { lackingRelease } from '../../support/full-run.ts'
import { releasedCli } from '../../support/releases.ts'
import { overEach, startFleet } from './fleet.ts'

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

/** The kinds of the findings that are no notes, once the other replica has reported. */
async function kindsOf(proxy: Started): Promise<string> {
  const { findings, replicas } = await getJson<Overview>(proxy, '/overview')
  const problems = findings.filter(({ severity }) => severity !== 'note')
  return replicas.length === 1 ? problems.map(({ kind }) => kind).join() : 'alone'
}

describe('beside 0.3.0', { skip: lackingRelease('85e58d5') }, async () => {
  const cli = await releasedCli('85e58d5')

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

    test('replicas of 0.3.0 and this build differ only if their settings do', async (t) => {
      const fleet = await startFleet(t, server())
      const routes = [{ path: '/health', mode: 'pass' as const }, { path: '/jobs/{job}/**' }]
      const both = [await fleet.join({ routes }, cli), await fleet.join({ routes })] as const
      for (const { port } of both) await until(async () => (await write(port, 1)).status === 200)
      for (const replica of both) await until(async () => (await kindsOf(replica)) === '')
      await stop(both[1])
      const wider = await fleet.join({ routes: [...routes, { path: '/tasks/{task}' }] })
      await until(async () => (await kindsOf(wider)).includes('modes_differ'))
      assert.match((await command(wider, 'status', cli)).output, /The replicas differ/)
    })

    test('the commands of each build explain the findings of the other', async (t) => {
      const fleet = await startFleet(t, server())
      const fence = { settle: '5m', takeoverTimeout: '100ms' }
      const both = [await fleet.join({ fence }, cli), await fleet.join({ fence })] as const
      const [old, current] = both
      // An unknown outcome at one replica, a long wait at the other, and each kind of refusal at both.
      const aborted = write(current.port, 1, { path: '/jobs/17/held' })
      await until(() => fleet.held.length === 1)
      fleet.held[0]?.destroy()
      await aborted
      await write(old.port, 2)
      for (const { port } of both) {
        await write(port, 2, { path: '/jobs/18/x' })
        for (const path of ['/jobs/18/x', '/v2/jobs/18', '/jobs/18/a;b']) {
          for (let i = 0; i < 4; i++) await write(port, 1, { path })
          for (let i = 0; i < 4; i++) await request(port, { method: 'POST', path })
        }
        const invalid = await connect(t, port)
        invalid.send('PUT /jobs/18/x?city=K\xf6ln x HTTP/1.1\r\n\r\n')
        await until(() => invalid.received !== '')
      }
      await until(async () => (await kindsOf(current)).includes('scopes_waiting'))
      assert.match((await command(current, 'status', cli)).output, /reports scopes_waiting/)
      for (const replica of both) {
        for (const program of [cli, CLI]) {
          for (const line of ['status', 'show /jobs/17', 'show /jobs/18', 'scopes --waiting']) {
            const { code, output } = await command(replica, line, program)
            assert.ok(code === 0 || (code === 1 && line === 'status'), output)
            assert.match(output, /\/jobs\/1[78]/)
            assert.doesNotMatch(output, /undefined|NaN|Error|All is well/)
          }
        }
      }
    })
  })
})
