/** A paused replica returns to a store that has evicted it. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { describe, test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { CLI } from '../../support/built.ts'
import { until, write } from '../../support/harness.ts'
import { pause } from '../../support/pause.ts'
import { SHORT_WAITS, type Started } from '../../support/program.ts'
import { lackingHistory, releasedCli } from '../../support/releases.ts'
import { overEach, startFleet, stop, verdict } from './fleet.ts'
import { LOSING_SERVERS, type LosingServer } from './losing.ts'

const BUILDS = [
  { build: 'this build', skip: false, cli: () => Promise.resolve(CLI) },
  { build: 'the last release', skip: lackingHistory(), cli: releasedCli },
]

/** Leaves a paused replica that has forwarded 42, and a store whose mark is 41. */
async function rollBack(t: TestContext, { store, backUp, restore }: LosingServer) {
  const fleet = await startFleet(t, { store: () => store }, SHORT_WAITS)
  const [paused, stopped] = await Promise.all([fleet.join(), fleet.join()])
  await stop(stopped)
  assert.equal(await verdict(paused, '41'), 200)
  await backUp()
  assert.equal(await verdict(paused, '42'), 200)
  await pause(paused.child)
  await restore()
  const resume = (cli: string) => {
    const args = [cli, 'store', 'resume', '--generation', '1', '--config', stopped.file]
    return promisify(execFile)(process.execPath, args)
  }
  return { fleet, paused, resume }
}

function untilEvicts(replica: Started): Promise<void> {
  return until(() => replica.events('replica_buried').length > 0, 'it evicts the other', 20_000)
}

async function expectToRejoin(paused: Started, token: string): Promise<void> {
  paused.child.kill('SIGCONT')
  await until(() => paused.events('session_renewed').length > 0, 'it rejoins', 20_000)
  assert.equal(await verdict(paused, token), 200)
  assert.equal(await verdict(paused, '41'), 409)
  assert.deepEqual(paused.events('marks_lost'), [])
}

for (const { name, skip, start } of LOSING_SERVERS) {
  describe(`after ${name} went back to a snapshot`, { skip }, () => {
    test('the paused replica halts the store, although a new replica has evicted it', async (t) => {
      const { fleet, paused, resume } = await rollBack(t, await start(t))
      const newcomer = await fleet.join()
      await untilEvicts(newcomer)
      paused.child.kill('SIGCONT')
      for (const replica of [paused, newcomer]) {
        await until(() => replica.events('marks_lost').length > 0, 'it reports the loss', 20_000)
        assert.equal((await write(replica.port, 41)).status, 503)
      }
      await resume(CLI)
      assert.equal(await verdict(paused, '41'), 409)
    })

    for (const { build, skip, cli } of BUILDS) {
      test(`the paused replica rejoins after a resume by ${build}`, { skip }, async (t) => {
        const { paused, resume } = await rollBack(t, await start(t))
        await resume(await cli())
        await expectToRejoin(paused, '1.1')
      })
    }
  })
}

overEach(2, (server) => {
  for (const [i, { build, cli }] of BUILDS.entries()) {
    const title = `without a loss, a replica of ${build} rejoins after the other build has evicted it`
    test(title, { skip: lackingHistory() }, async (t) => {
      const fleet = await startFleet(t, server(), SHORT_WAITS)
      const paused = await fleet.join({}, await cli())
      const other = await fleet.join({}, await BUILDS[1 - i]?.cli())
      assert.equal(await verdict(paused, '42'), 200)
      await pause(paused.child)
      await untilEvicts(other)
      await expectToRejoin(paused, '43')
    })
  }
})
