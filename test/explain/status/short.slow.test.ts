/** By default, `status` tells each finding once, with the next step, and fits a terminal. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { command } from '../../support/cli/console.ts'
import { HOUR, stage, type Stage } from '../../support/explain/stage.ts'

/** As a terminal of 80 columns shows it. Commands are not wrapped, but take as many lines. */
async function inTerminal(it: Stage): Promise<string> {
  const { output } = await command(['status', '--data', it.data], { columns: 80 })
  const text = output.replaceAll(` --data ${it.data}`, '')
  const lines = text.trimEnd().split('\n')
  const height = lines.reduce((sum, line) => sum + Math.max(1, Math.ceil(line.length / 80)), 0)
  assert.ok(height <= 24, text)
  return text.replace(/\s+/g, ' ')
}

test('a mistyped URL is told once, beside its row in the table', async (t) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/state', 42)
  await it.send('PUT /jobs/17/state', 41)
  await it.send('PUT /jobs/17/state')
  await it.send('PUT /job/17/state', 42)
  const text = await inTerminal(it)
  assert.match(
    text,
    /^Writes are refused\. 1 write with a token matched no route, .* 2 writes were refused, not counting stale/,
  )
  assert.ok(text.split(' ').length < 165, text)
  assert.match(
    text,
    /What to do - If the writes of 10\.0\.0\.1 are yours, correct their URL, .* must share a scope, .* More: fencing-proxy status --verbose $/,
  )
  await it.run('status')
  await it.run('status --verbose')
  it.assertOutput('mistyped')
})

test('a scan leaves the verdict short, and gets no route', async (t) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/state', 42)
  for (let i = 0; i < 60; i++) await it.send(`POST /scan/x${i}.php`, undefined, `192.0.2.${i % 9}`)
  const text = await inTerminal(it)
  assert.match(
    text,
    /^Writes pass, but 60 were refused, .* last 26 hours, not counting stale writes/,
  )
  assert.doesNotMatch(text, /path:|my-lock/)
  assert.ok(text.split(' ').length < 190, text)
  assert.match((await it.run('status --verbose')).text, /If they are yours/)
})

test('while observing, the short form has the complete next commands', async (t) => {
  const it = await stage(t, { routes: undefined }, { observe: true })
  for (const line of ['PUT /jobs/17/state', 'POST /jobs', 'DELETE /jobs/17']) await it.send(line)
  const text = await inTerminal(it)
  assert.match(
    text,
    /fencing-proxy serve .* --leases --declare my-lock --observe .* fencing-proxy run /,
  )
})

test('if the API rejects every observed write, status gives the status and names upstream.host', async (t) => {
  const it = await stage(t, { routes: undefined }, { observe: true })
  for (let i = 0; i < 3; i++) await it.send('POST /load/status403')
  await it.restart()
  await it.expect('warning writes_failing', 'warning not_enforcing', 'action no_route')
  const { text } = await it.run('status')
  assert.match(text, /None of the last 3 writes .* the last got 403 from the API/)
  assert.ok(
    text.includes(
      `upstream.host to the address that it expects, such as ${new URL(it.api.url).host}.`,
    ),
  )
  it.pass(26 * HOUR)
  await it.expect('warning not_enforcing')
})

test('what the API rejects beside a success is no finding while observing', async (t) => {
  const it = await stage(t, {}, { observe: true })
  await it.send('PUT /jobs/17/state', 42)
  for (let i = 0; i < 12; i++) await it.send('POST /scan/status403')
  await it.expect('warning not_enforcing', 'action no_route')
})

test('one name that the API rejects is not blamed on the Host header', async (t) => {
  const it = await stage(t, { routes: undefined }, { declare: ['backup', 'report'] })
  const send = (line: string, name: string) =>
    it.send(line, 1, '10.0.0.1', { headers: { 'Fencing-Token-Scope': name } })
  for (let i = 0; i < 8; i++) await send('PUT /a/status403', 'backup')
  for (let i = 0; i < 5; i++) await send('PUT /b', 'report')
  const text = await inTerminal(it)
  assert.match(
    text,
    /^The writes of backup fail at the API\..* - Check the log of the API\. - Look at backup\./,
  )
})

test('show does not say that there is nothing to do, beside a finding about the route', async (t) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/state', 42)
  await it.repeat(12, 'PUT /jobs/18/state', undefined, '10.0.0.2')
  const { text } = await it.run('show /jobs/17')
  assert.match(text, /Writes are refused[^]*What to do\n {2}- If 10\.0\.0\.2 still sends no token/)
  assert.doesNotMatch(text, /Nothing/)
})
