import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HistoryEntry } from '../../../src/diagnostics/history/history.ts'
import { getJson } from '../../support/admin/ask.ts'
import { assertCommand, command, historyWritten, stop } from '../../support/cli/operator.ts'
import { request, startUpstream, temporaryFolder, write } from '../../support/harness.ts'
import { startProgram } from '../../support/program.ts'
import { lackingHistory, releasedCli, RELEASES, REPLICA_RELEASES } from '../../support/releases.ts'
import { lackingRelease, releasesToTest } from '../../support/full-run.ts'

const NO_HISTORY = lackingHistory()

for (const release of releasesToTest(REPLICA_RELEASES)) {
  test(
    `the history of ${release} opens whole, and reveals a wrong mark`,
    { skip: NO_HISTORY },
    async (t) => {
      const [{ url }, folder] = [await startUpstream(t), await temporaryFolder(t)]
      const released = await startProgram(t, url, { folder, cli: await releasedCli(release) })
      for (const token of [41, 1_700_000_000, 42, 42, 43]) await write(released.port, token)
      await historyWritten(released)
      const entries = await getJson<HistoryEntry[]>(released, '/history?scope=/jobs/17')
      const keepsRecords = RELEASES.indexOf(release) >= RELEASES.indexOf('85e58d5')
      await assertCommand(released, 'status', 1, keepsRecords ? /seems too high/ : /older release/)
      await stop(released)
      const proxy = await startProgram(t, url, { folder })
      assert.deepEqual(await getJson(proxy, '/history?scope=/jobs/17'), entries)
      await assertCommand(proxy, 'show /jobs/17', 0, /two rising tokens, from 42 to 43/)
    },
  )
}

test(
  '0.2.0 opens a history with records, explains its entries, and leaves the records alone',
  { skip: lackingRelease('c92f462') },
  async (t) => {
    const [{ url }, folder] = [await startUpstream(t), await temporaryFolder(t)]
    const cli = await releasedCli('c92f462')
    const settings = { routes: [{ path: '/jobs/{job}/**', mode: 'observe' as const }] }
    const first = await startProgram(t, url, { folder, settings })
    await write(first.port, 42)
    await request(first.port, { method: 'PATCH', path: '/jobs/17/legacy' })
    await historyWritten(first)
    await stop(first)

    const released = await startProgram(t, url, { folder, settings, cli })
    const entries = await getJson<HistoryEntry[]>(released, '/history?event=write_passed')
    assert.equal(entries[0]?.result, 'missing')
    assert.equal((await command(released, 'show /jobs/17', cli)).code, 0)
    await stop(released)
    assert.deepEqual(released.events('history_warning'), [])

    const again = await startProgram(t, url, { folder, settings })
    await assertCommand(again, 'status', 1, /no token +PATCH \/jobs\/\{n\}\/legacy/)
  },
)
