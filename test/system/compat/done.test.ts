import assert from 'node:assert/strict'
import { describe, test, type TestContext } from 'node:test'
import { CLI } from '../../support/built.ts'
import { command, stop } from '../../support/cli/operator.ts'
import { until } from '../../support/poll.ts'
import { startProgram, type Started } from '../../support/program.ts'
import { folderOfRelease, lackingHistory, releasedCli } from '../../support/releases.ts'
import { startUpstream } from '../../support/upstream.ts'
import { startRun } from '../../tools/run/wrapper.ts'
import { overEach, startFleet } from '../replicas/fleet.ts'

/** Resolves to the output of a run whose job prints "ran". */
async function runAt(t: TestContext, { port }: Started, scope: string, code = 0) {
  const flags = ['--once-within', '1h', '--wait', '0s', '--holder', 'web1']
  const run = startRun(t, `http://127.0.0.1:${port}`, flags, 'echo ran', {}, [], scope)
  await run.exits(code)
  return run.stdout + run.stderr
}

const leads = (replica: Started) => until(() => replica.events('leads').length > 0)

describe('a done record, and the last release', { skip: lackingHistory() }, async () => {
  const released = await releasedCli()

  overEach(1, (server) => {
    test('it is seen through an old replica, is a lease to an old leader, and is done again after that', async (t) => {
      const fleet = await startFleet(t, server())
      const settings = { leases: {}, store: server().store('done') }
      const first = await fleet.join(settings)
      await leads(first)
      const old = await fleet.join(settings, released)
      assert.doesNotMatch(await runAt(t, first, '/jobs/1'), /the job is done, but/)
      // An old replica drops `done` from the renewal that it relays.
      assert.match(await runAt(t, old, '/jobs/3'), /^ran\n.*needs version 3\.0\.0/s)
      assert.equal(await runAt(t, old, '/jobs/1'), '')
      assert.equal((await command(old, 'show /jobs/1', released)).code, 0)

      await stop(first)
      await leads(old)
      const last = await fleet.join(settings)
      assert.match(await runAt(t, last, '/jobs/1', 75), /Held by web1 for/)
      assert.match(await runAt(t, last, '/jobs/2'), /^ran\n.*needs version 3\.0\.0/s)

      await stop(old)
      await leads(last)
      assert.equal(await runAt(t, last, '/jobs/1'), '')
    })
  })

  test('it survives a kill and a rollback on SQLite, and release ends it', async (t) => {
    const [folder, { url }] = [await folderOfRelease(t), await startUpstream(t)]
    const start = (cli: string) => startProgram(t, url, { settings: { leases: {} }, folder, cli })
    const first = await start(CLI)
    await runAt(t, first, '/jobs/1')
    await first.kill()
    const old = await start(released)
    assert.match(await runAt(t, old, '/jobs/1', 75), /Held by web1 for/)
    await stop(old)

    const last = await start(CLI)
    assert.equal(await runAt(t, last, '/jobs/1'), '')
    assert.match((await command(last, 'scopes')).output, /done by web1/)
    const { output } = await command(last, 'show /jobs/1')
    assert.match(output, /web1 has done its work\..*release.* \/jobs\/1 1/s)
    assert.equal((await command(last, 'release /jobs/1 1')).code, 0)
    assert.doesNotMatch((await command(last, 'scopes')).output, /done by/)
  })
})
