import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { appendFile, mkdir, readFile, rename, symlink, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { expectConditions } from '../support/explain/conditions.ts'
import { CLI } from '../support/built.ts'
import { temporaryFolder } from '../support/folder.ts'
import { until } from '../support/poll.ts'
import { write } from '../support/request.ts'
import { startUpstream } from '../support/upstream.ts'
import { startProgram } from '../support/program.ts'

/** Long enough for the two reads after which a change counts. Nothing shows that a file was read and found equal. */
const TWO_READS_MS = 2_500

const KEY = { headers: { 'Fencing-Key': 'jobs' } }

/** A proxy whose file is replaced as the kubelet does it in a ConfigMap's volume. */
async function startInPod(t: TestContext) {
  const folder = await temporaryFolder(t)
  const clients = ['jobs', 'users'].map((name) => ({
    name,
    keyFile: path.join(folder, name),
    scopes: [`/${name}`],
  }))
  for (const { name, keyFile } of clients) await writeFile(keyFile, name)
  const program = await startProgram(t, (await startUpstream(t)).url, {
    folder,
    settings: { clients, cors: { origins: ['https://a.test'] } },
  })
  const settings = JSON.parse(await readFile(program.file, 'utf8')) as object
  const link = async (target: string, name: string) => {
    await symlink(target, path.join(folder, '..tmp'))
    await rename(path.join(folder, '..tmp'), path.join(folder, name))
  }
  let version = 0
  const update = async (changes: object, comment = '') => {
    const name = `..${++version}`
    await mkdir(path.join(folder, name))
    const text = JSON.stringify({ ...settings, ...changes }, null, version)
    await writeFile(path.join(folder, name, 'config.json'), `${text}\n${comment}`)
    await link(name, '..data')
  }
  await update({})
  await link('..data/config.json', 'config.json')
  return { program, clients, update, warnings: () => program.events('config_changed') }
}

describe('a changed configuration file', { concurrency: true }, () => {
  test('gives one warning, with a command that applies it', async (t) => {
    const { program, clients, update, warnings } = await startInPod(t)
    const removed = { clients: clients.slice(1) }
    await update(removed)
    await until(() => warnings().length > 0)
    assert.equal((await write(program.port, 1, KEY)).status, 200)
    await update(removed, '# Nothing new')
    await sleep(TWO_READS_MS)
    assert.equal(warnings().length, 1)

    const [, command = ''] = String(warnings()[0]?.['msg']).split('run: fencing-proxy ')
    await promisify(execFile)(process.execPath, [CLI, ...command.split(' ')])
    assert.equal((await write(program.port, 1, KEY)).status, 403)
    await update({})
    await until(() => warnings().length === 2, 'the first file differs now')
  })

  test('is a condition, as is a failed reload, until a good one or until it is undone', async (t) => {
    const { program, update } = await startInPod(t)
    for (const isUndone of [true, false]) {
      await update({ clientTimeout: 'soon' })
      await expectConditions(program, 'warning config_changed')
      program.child.kill('SIGHUP')
      await expectConditions(program, 'warning config_changed', 'action reload_failed')
      await update(isUndone ? {} : { clientTimeout: '7s' })
      if (!isUndone) program.child.kill('SIGHUP')
      await expectConditions(program)
    }
  })

  test('gives a warning with the cause if it was saved in another encoding', async (t) => {
    const { program, warnings } = await startInPod(t)
    await appendFile(program.file, '# für', 'latin1')
    await until(() => warnings().length > 0)
    assert.match(String(warnings()[0]?.['mistakes']), /save it as UTF-8/)
  })

  test('gives none for comments, or after a reload, but lists its errors', async (t) => {
    const { program, update, warnings } = await startInPod(t)
    await update({}, '# Nothing new')
    await sleep(TWO_READS_MS)
    assert.deepEqual(warnings(), [])

    await update({ admin: '127.0.0.1:1', clientTimeout: '7s' })
    program.child.kill('SIGHUP')
    await until(() => program.events('restart_needed').length === 1)
    // On a busy machine, the reload may come after a warning.
    const before = warnings().length
    await sleep(TWO_READS_MS)
    assert.equal(warnings().length, before)

    await update({ clientTimeout: 'soon' })
    await until(() => warnings().length > before)
    assert.match(String(warnings().at(-1)?.['mistakes']), /clientTimeout/)
  })
})
