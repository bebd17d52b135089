import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { Conditions } from '../../src/model/conditions.ts'
import { createLog } from '../../src/base/log.ts'
import type { Config } from '../../src/config/config.ts'
import { hashKey, type ClientKeys } from '../../src/http/permissions.ts'
import {
  keyFileWarnings,
  MAX_KEY_LENGTH,
  readClientKeys,
  watchClientKeys,
} from '../../src/server/client-keys.ts'
import { replaceSleep } from './sleep.ts'

/** The first client has a certificate, and the others have these files. */
async function clientsWith(t: TestContext, ...contents: string[]) {
  const folder = await mkdtemp(path.join(tmpdir(), 'fencing-proxy-test-'))
  t.after(() => rm(folder, { recursive: true, force: true }))
  const files = contents.map((_, i) => path.join(folder, `key-${i}`))
  for (const [i, file] of files.entries()) await writeFile(file, contents[i] ?? '')
  const credentials = [{ certificate: 'spiffe://test/a' }, ...files.map((keyFile) => ({ keyFile }))]
  const clients = credentials.map((credential) => ({ name: 'a', scopes: ['/'], ...credential }))
  const config: Partial<Config> = { clients }
  return { files, config: config as Config }
}

const digestsOf = (...files: string[][]) => files.map((keys) => keys.map((key) => hashKey(key)))

describe('a key file', () => {
  test('has one key a line, with comments and any line ending, or none', async (t) => {
    const longest = 'k'.repeat(MAX_KEY_LENGTH)
    const { config } = await clientsWith(t, `# a comment\r\n a# \r\n\nb\r${longest}`, '')
    const keys = await readClientKeys(config)
    assert.deepEqual([...keys.values()], digestsOf(['a#', 'b', longest], []))
    assert.match((await keyFileWarnings(config)).join('\n'), /^clients\[2\].* has no key, .*$/)
  })

  test('fails a start if a line is not a key, and no message quotes that line', async (t) => {
    for (const line of ['secret word', 'äsecret', 'secretä', 'secret'.repeat(MAX_KEY_LENGTH)]) {
      const { config } = await clientsWith(t, `good\r\n${line}`)
      const message = /^clients\[1\]\.keyFile: \S+ has no valid key in line 2(?!.*secret)/
      await assert.rejects(readClientKeys(config), { message })
      assert.match((await keyFileWarnings(config)).join(), message)
    }
  })

  test('fails a start if it is missing', async (t) => {
    const { config, files } = await clientsWith(t, 'key')
    await rm(files[0] ?? '')
    await assert.rejects(readClientKeys(config), /does not exist/)
  })
})

/** `poll` lets the watch read each file once. */
async function startWatch(t: TestContext, ...contents: string[]) {
  const { config, files } = await clientsWith(t, ...contents)
  const timer = new EventEmitter()
  replaceSleep(t, async () => {
    timer.emit('set')
    await once(timer, 'due')
  })
  const log: string[] = []
  const conditions = new Conditions(createLog('info', { write: (line) => void log.push(line) }))
  const changes: ClientKeys[] = []
  const keys = await readClientKeys(config)
  const stop = watchClientKeys(keys, conditions, (changed) => changes.push(changed))
  t.after(stop)
  async function poll(times: number): Promise<void> {
    for (let i = 0; i < times; i++) {
      assert.ok(timer.emit('due'), 'nothing is watched')
      await once(timer, 'set')
    }
  }
  const problems = () => conditions.list().map(({ severity, cause }) => `${severity}: ${cause}`)
  const changed = () => changes.map((each) => [...each.values()])
  const [file = '', other = ''] = files
  return { file, other, keys, conditions, log, stop, poll, problems, changed }
}

describe('the watch of key files', () => {
  test('reports a change once, when two reads agree, and keeps the keys of other files', async (t) => {
    const { file, other, log, poll, changed, problems } = await startWatch(t, 'a', 'b')
    await poll(2)
    await writeFile(file, '')
    await poll(1)
    await writeFile(file, 'c')
    await poll(1)
    assert.deepEqual(changed(), [])
    await poll(3)
    await writeFile(other, 'd')
    await poll(2)
    assert.deepEqual(changed(), [digestsOf(['c'], ['b']), digestsOf(['c'], ['d'])])
    assert.deepEqual(problems(), [])
    assert.match(log.join(''), /^(.*"event":"keys_read".*"count":1.*\n){2}$/)
  })

  const REVOKED = [digestsOf([])]
  const CHANGES: Record<string, [(file: string) => Promise<unknown>, unknown[], RegExp]> = {
    'revokes the keys of an emptied file': [
      (file) => writeFile(file, ''),
      REVOKED,
      /^note: .* has no key; its client or operator is refused$/,
    ],
    'revokes the keys of a deleted file': [
      (file) => rm(file),
      REVOKED,
      /^action: .* does not exist; its client or operator is refused$/,
    ],
    'keeps the keys of an invalid file': [
      (file) => writeFile(file, 'not a key'),
      [],
      /^action: .* line 1.*; its previous keys stay valid$/,
    ],
    'keeps the keys of an unreadable file': [
      (file) => rm(file).then(() => mkdir(file)),
      [],
      /^action: .* cannot be read.*; its previous keys stay valid$/,
    ],
  }
  for (const [name, [change, changes, problem]] of Object.entries(CHANGES)) {
    test(`${name}, and says so until it is repaired`, async (t) => {
      const { file, log, poll, changed, problems } = await startWatch(t, 'a')
      await change(file)
      await poll(3)
      assert.deepEqual(changed(), changes)
      assert.match(problems().join('\n'), problem)
      assert.match(log[0] ?? '', /"event":"keys_unusable"/)
      await rm(file, { recursive: true, force: true })
      await writeFile(file, 'a')
      await poll(2)
      assert.deepEqual([changed().at(-1), problems()], [digestsOf(['a']), []])
    })
  }

  test('reports each file that is empty from the start, until the watch stops', async (t) => {
    const { stop, problems } = await startWatch(t, '', '', 'a')
    assert.equal(problems().length, 2)
    stop()
    assert.deepEqual(problems(), [])
  })

  test('reports nothing after its stop, not even a change that it has begun to read', async (t) => {
    const { file, keys, conditions, stop, poll, changed } = await startWatch(t, 'a')
    await writeFile(file, 'b')
    await poll(1)
    stop()
    // This watch keeps the polls going.
    t.after(watchClientKeys(keys, conditions, () => undefined))
    await poll(3)
    assert.deepEqual(changed(), [])
  })
})
