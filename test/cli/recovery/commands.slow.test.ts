/** Follows the results and the refusals of the commands on an SQLite store, and the remedy for lost marks. */
import assert from 'node:assert/strict'
import { cpSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { createMissingStore } from '../../support/new-store.ts'
import { until } from '../../support/poll.ts'
import { command } from '../../support/cli/console.ts'
import { copyStore, fileOf, staged } from './stores.ts'

const OTHERWISE = /^Otherwise$/
const RESUME = 'store resume --generation 1'

test('the steps of backup lock old owners out, so that a token from after the backup stays stale', async (t) => {
  const it = await staged(t)
  await it.start()
  const advice = it.shows('backup', await it.run(`backup ${it.folder}/new.db`))
  assert.equal(await it.send('44'), 200)
  rmSync(it.store)
  rmSync(`${it.store}-wal`)
  await it.follow(advice, { cases: [/^If you need to restore it$/, OTHERWISE] })
  await it.assertFences('43', '1.45')
})

test("backup's restore command works as printed, whatever characters the file's name has", async (t) => {
  const it = await staged(t)
  await it.start()
  const advice = await it.run(`backup ${it.folder}/"it's \u05d0"`)
  await it.follow(advice, { cases: [/restore it$/, OTHERWISE] })
  await it.assertFences('42', '1.43')
})

test('a restore over a damaged store locks old owners out', async (t) => {
  const it = await staged(t)
  writeFileSync(it.store, 'damaged')
  const output = it.shows('restore-lost', await it.run(`restore ${it.backup} --generation 1`))
  await it.follow(output, { cases: [OTHERWISE] })
  await it.assertFences('42', '1.43')
})

test('a restore with --current keeps the higher marks of the store, and sets no generation', async (t) => {
  const it = await staged(t)
  await it.follow(it.shows('restore-kept', await it.run(`restore ${it.backup} --current`)))
  await it.assertFences('41', '42')
})

test('restore refuses a plain copy of a store in use, and says what to use instead', async (t) => {
  const it = await staged(t)
  cpSync(fileOf('killed', 'fence.db'), it.backup)
  it.shows('restore-plain-copy', await it.run(`restore ${it.backup} --current`, 1))
})

test('the steps of a restore that finds a running proxy keep it stopped until the repetition', async (t) => {
  const it = await staged(t)
  await it.start()
  const refusal = await it.run(`restore ${it.backup} --generation 1`, 1)
  await it.follow(refusal, { cases: [OTHERWISE], file: join(it.folder, 'rescued.db') })
  await it.assertFences('42', '1.43')
})

test('a resume that has raised the generation advises a start', async (t) => {
  const it = await staged(t, { settings: { token: { max: 1000 } } })
  copyStore(it, 'killed')
  const output = it.shows('resume', await it.run(RESUME))
  it.settings.token = { max: '1.1000000000' }
  await it.follow(output, { cases: [OTHERWISE] })
  await it.assertFences('42', '1.43')
})

test('the steps of a resume lock out the owners of a generation that the lost store knew', async (t) => {
  const it = await staged(t)
  rmSync(it.store)
  const output = it.shows('resume-new-store', await it.run(RESUME))
  await it.follow(output, { cases: [/^If any such old token/, OTHERWISE], generation: '2' })
  await it.assertFences('1.7', '2.8')
})

test('the steps after NOT LOCKED OUT lock out the stored generation', async (t) => {
  const it = await staged(t)
  await it.start()
  assert.equal(await it.send('7031.1'), 200)
  await it.stop()
  const output = it.shows('resume-not-locked-out', await it.run(RESUME, 1))
  await it.follow(output, { cases: [OTHERWISE], generation: '7032' })
  await it.assertFences('7031.1', '7032.1')
})

test('a resume to a generation that the store already had advises a higher one', async (t) => {
  const it = await staged(t)
  await it.run('store resume --generation 2')
  const output = it.shows('resume-already-had', await it.run(RESUME, 1))
  await it.follow(output, { cases: [OTHERWISE, OTHERWISE], generation: '3' })
  await it.assertFences('2.7', '3.8')
})

test('a repeated resume succeeds if the first was interrupted', async (t) => {
  const it = await staged(t)
  // The first resume is killed when it has announced its wait.
  const config = `--config ${it.folder}/config.json`
  await it.type(
    `exec 3< <(FENCING_PROXY_UPSTREAM_RESPONSE_TIMEOUT=5s exec fencing-proxy ${RESUME} ${config} 2>&1)
    grep -q waits <&3; kill -KILL $!; wait $!; true`,
  )
  const repeated = await it.run(RESUME)
  assert.match(repeated, /waits 5s/, 'the first resume was not interrupted')
  await it.follow(repeated, { cases: [OTHERWISE] })
  await it.assertFences('42', '1.43')
})

test('the steps of a resume that finds a proxy on a deleted store save its marks before the stop', async (t) => {
  const it = await staged(t)
  await it.start()
  rmSync(it.store)
  rmSync(`${it.store}-wal`)
  const refusal = it.shows('resume-running', await it.run(RESUME, 1))
  const file = join(it.folder, 'rescued.db')
  await it.follow(refusal, { cases: [OTHERWISE], file })
  assert.ok(existsSync(file))
  await it.assertFences('42', '1.43')
})

test('the steps of a resume without a data directory create it', async (t) => {
  const it = await staged(t)
  rmSync(it.data, { recursive: true })
  const refusal = it.shows('resume-no-folder', await it.run(RESUME, 1))
  await it.follow(refusal, { cases: [/^If the folder is lost$/, OTHERWISE] })
  await it.assertFences('42', '1.43')
})

test('a resume without a data directory gives no new generation to a store that was only not mounted', async (t) => {
  const it = await staged(t)
  rmSync(it.data, { recursive: true })
  await it.follow(await it.run(RESUME, 1), { cases: [OTHERWISE] })
  copyStore(it, 'stopped')
  await it.start()
  await it.assertFences('41', '42')
})

test('a resume that cannot open the store says to repeat it once the files are back', async (t) => {
  const it = await staged(t)
  copyStore(it, 'killed')
  rmSync(`${it.store}-wal`)
  const refusal = it.shows('resume-lost-wal', await it.run(RESUME, 1))
  const putBack = () => copyStore(it, 'killed')
  await it.follow(refusal, { cases: [/^If the store is back/, OTHERWISE], putBack })
  await it.assertFences('42', '1.43')
})

test('a resume in the wrong directory advises a start only for the store that it has opened', async (t) => {
  const it = await staged(t, { settings: { store: { path: 'marks.db' } } })
  const output = await it.type(`cd ${it.folder} && fencing-proxy ${RESUME} --config config.json`)
  assert.ok(
    output.includes(`1. If ${it.folder}/marks.db is the proxy's store, start the proxy,`),
    output,
  )
})

test('a resume says how to create a lost store that only a variable specifies', async (t) => {
  const env = { FENCING_PROXY_UPSTREAM_RESPONSE_TIMEOUT: '2s', FENCING_PROXY_FENCE_SETTLE: '0s' }
  const it = await staged(t, { env })
  const store = join(it.data, 'marks.db')
  it.env['FENCING_PROXY_STORE_PATH'] = store
  it.shows('resume-no-store', await it.type(`fencing-proxy ${RESUME}`, 1))
  await it.type(`touch empty.yaml && fencing-proxy ${RESUME} --config empty.yaml`)
  await it.start()
  await it.assertFences('42', '1.43')
})

test('each command that opens a damaged store prints the steps that serve prints', async (t) => {
  const it = await staged(t, { settings: { leases: {} } })
  writeFileSync(it.store, 'damaged')
  const error = (await it.failToStart()).replaceAll(` --data ${it.data}`, '')
  for (const line of [RESUME, 'reset /jobs/17 1 --yes', 'prune / --unused-for 1h'])
    assert.ok((await it.run(line, 1)).endsWith(error), line)
})

test('the steps of an unconfirmed reset lower a mark that the lock service never issued', async (t) => {
  const it = await staged(t)
  await it.start()
  assert.equal(await it.send('1767225600'), 200)
  const refusal = it.shows('reset-unconfirmed', await it.run('reset /jobs/17 43', 2))
  await it.follow(refusal, { cases: [/^Only if the lock service never issued/] })
  await it.assertFences('42', '43')
})

test('an unconfirmed reset advises a new generation if the lock service has begun to count again', async (t) => {
  const it = await staged(t)
  await it.start()
  await it.follow(await it.run('reset /jobs/17 1', 2), { cases: [OTHERWISE] })
  assert.equal(await it.send('1.1'), 200)
  await it.assertFences('42', '1.2')
})

test('reset says why it refuses a scope or a token, and what follows its result', async (t) => {
  const it = await staged(t)
  copyStore(it, 'killed')
  it.shows('reset-no-mark', await it.run('reset /job/17 40 --yes', 1))
  it.shows('reset-higher', await it.run('reset /jobs/17 43 --yes', 1))
  await it.follow(it.shows('reset', await it.run('reset /jobs/17 40 --yes')))
  await it.assertFences('39', '40')
})

/** A proxy that runs on a new store, although its position file has the token 43. */
async function onWrongStore(t: TestContext) {
  const it = await staged(t)
  await it.start()
  assert.equal(await it.send('43'), 200)
  await it.stop()
  const right = join(it.folder, 'right.db')
  renameSync(it.store, right)
  createMissingStore({ path: it.store })
  const { file } = await it.start()
  let status = ''
  await until(async () => {
    status = (await command(['status', '--config', file])).output
    return status.startsWith('The store has lost marks')
  })
  const [, remedy = ''] = status.split(/^ {2}- /m)
  it.shows('status-lost-marks', `  - ${remedy.replace(/\nMore: .*\n/, '')}`)
  return { it, file, status, putBack: () => renameSync(right, it.store) }
}

test("status's steps for lost marks give no new generation to the right store if nobody has written, and only then does show deny an owner", async (t) => {
  const { it, file, status, putBack } = await onWrongStore(t)
  const show = async (scope: string) =>
    (await command(['show', scope, '--config', file])).failure?.message ?? ''
  assert.match(await show('/jobs/17'), /scope\. The store may have lost the mark\. /)

  await it.follow(status, {
    cases: [/^Or, only if this is the wrong store/],
    putBack,
  })
  await until(async () => (await show('/jobs/18')).includes('before its first owner'))
  await it.assertFences('42', '43')
})

test("status's steps for lost marks lock old owners out", async (t) => {
  const { it, status } = await onWrongStore(t)
  await it.follow(status, { cases: [/^To lock all old owners out/, OTHERWISE] })
  await it.assertFences('44', '1.51')
})
