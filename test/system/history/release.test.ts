import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { HistoryEntry } from '../../../src/telemetry/history/history.ts'
import { getJson } from '../../admin/ask.ts'
import { assertCommand, stop } from '../../cli/operator.ts'
import { startUpstream, temporaryFolder, write } from '../../support/harness.ts'
import { startProgram } from '../../support/program.ts'
import { releasedCli } from '../../support/releases.ts'

test('the history of 70fe8ff opens whole, and reveals a wrong mark', async (t) => {
  const [{ url }, folder] = [await startUpstream(t), await temporaryFolder(t)]
  const released = await startProgram(t, url, { folder, cli: await releasedCli('70fe8ff') })
  for (const token of [41, 1_700_000_000, 42, 42, 43]) await write(released.port, token)
  const entries = await getJson<HistoryEntry[]>(released, '/history?scope=/jobs/17')
  await stop(released)
  const proxy = await startProgram(t, url, { folder })
  assert.deepEqual(await getJson(proxy, '/history?scope=/jobs/17'), entries)
  await assertCommand(proxy, 'show /jobs/17', 0, /two rising tokens, from 42 to 43/)
})
