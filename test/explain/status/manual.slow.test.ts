/** What the manual says about the first line of `status`, and about the kinds of findings. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KINDS } from '../../../src/explain/findings/kinds.ts'
import { shows } from '../../support/docs/excerpt.ts'
import { captures, section, tableEntries } from '../../support/docs/pages.ts'
import { stage, type Stage } from '../../support/explain/stage.ts'

/** Compares `status` with the first line and the exit code in the row that begins with `start`. */
async function assertShown(it: Stage, start: string): Promise<void> {
  const rows = section('docs/operate/diagnosis.md', 'Begin with `status`').split('\n')
  const row = rows.find((line) => line.startsWith(`| ${start}`)) ?? assert.fail(`no row ${start}`)
  const [firstCell = '', exitCode] = row.split(' | ')
  const [shown = assert.fail(`no output in ${row}`)] = captures(firstCell, /`([^`]+)`/g)
  const { code, text } = await it.run('status')
  const [headline = ''] = text.split('\n\n')
  assert.ok(shows(headline, [shown]), text)
  assert.equal(code, Number(exitCode))
}

test('a healthy proxy', async (t) => {
  const it = await stage(t)
  await it.repeat(40, 'PUT /jobs/17/state', 42)
  await it.repeat(2, 'PUT /jobs/17/state', 41, '10.0.0.2')
  await assertShown(it, '`All is well')
})

test('refusals beside writes that work', async (t) => {
  const it = await stage(t)
  await it.repeat(12, 'PUT /jobs/17/state', undefined, '10.0.0.3')
  await it.repeat(40, 'PUT /jobs/17/state', 42)
  await assertShown(it, '`Writes pass, but')
})

test('a failure at the API after which no write has worked', async (t) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/state', 42)
  await it.send('PUT /jobs/17/status500', 42)
  await assertShown(it, '`At least one write')
})

test('a finding that needs action', async (t) => {
  const it = await stage(t)
  await it.repeat(40, 'PUT /jobs/17/state', 42)
  await it.repeat(12, 'PUT /jobs/17/state')
  await assertShown(it, 'A finding that needs action')
})

test('a warning', async (t) => {
  const it = await stage(t)
  await it.repeat(40, 'PUT /jobs/17/state', 42)
  await it.repeat(8, 'PUT /jobs/17/status404', 42)
  await assertShown(it, 'A warning')
})

test('the manual lists every kind of finding', () => {
  const listed = tableEntries(section('docs/operate/diagnosis.md', 'Findings')).map(
    ([kind]) => kind,
  )
  assert.deepEqual(listed.toSorted(), Object.keys(KINDS).toSorted())
})
