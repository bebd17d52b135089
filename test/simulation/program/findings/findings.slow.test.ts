/** Fixed seeds of `npm run simulate:findings`, and the part of a day's work that needs real files. */
import assert from 'node:assert/strict'
import path from 'node:path'
import { test } from 'node:test'
import { stage } from '../../../support/explain/stage.ts'
import { simulateFindings } from '../command.ts'

test('random sequences test every claim about the findings, and break none', async () => {
  const { code, output } = await simulateFindings()
  assert.equal(code, 0, output)
})

test("a former owner's retries on one route do not count against another route of its scope", async () => {
  const { code, output } = await simulateFindings('--seed', '9412176', '--steps', '0,1,3,4')
  assert.equal(code, 0, output)
})

test('a healthy proxy stays calm through a day of ordinary work', async () => {
  const { code, output } = await simulateFindings('--day')
  assert.equal(code, 0, output)
})

test('a healthy proxy stays calm during a backup, and after it', async (t) => {
  const it = await stage(t)
  let token = 0
  const work = async () => {
    assert.equal((await it.send('PUT /jobs/1', ++token)).status, 200)
    assert.match((await it.run('status')).text, /^All is well/)
  }
  let isOver = false
  const backup = it.run(`backup ${path.join(it.data, 'copy.db')}`).finally(() => (isOver = true))
  while (!(isOver as boolean)) await work()
  assert.equal((await backup).code, 0)
  await work()
  await it.restart()
  await work()
})
