import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test, type TestContext } from 'node:test'
import { cachedDataVersionTag } from 'node:v8'
import { CLI } from '../support/built.ts'
import { temporaryFolder } from '../support/folder.ts'
import { startProxy } from '../support/proxy.ts'
import { write } from '../support/request.ts'
import { startUpstream } from '../support/upstream.ts'
import { startProgram } from '../support/program.ts'

/** The tag changes with V8's flags. */
const REPORT = `
import { cachedDataVersionTag as tag } from 'node:v8'
import { isMainThread } from 'node:worker_threads'
const before = { tag: tag(), hasMaglev: %IsMaglevEnabled() }
const report = () => JSON.stringify({ before, after: { tag: tag(), hasMaglev: %IsMaglevEnabled() } })
if (isMainThread) process.on('exit', () => console.error(report()))`

interface Flags {
  readonly tag: number
  readonly hasMaglev: boolean
}

/** V8 complains on stderr of a flag that it does not know, so that would fail here. */
async function serveWith(t: TestContext, ...options: string[]) {
  const upstream = await startUpstream(t)
  const report = `--import=data:text/javascript,${encodeURIComponent(REPORT)}`
  const command = [process.execPath, '--allow-natives-syntax', report, ...options, CLI]
  // With a folder, this waits for the history, after which the flags are set.
  const program = await startProgram(t, upstream.url, { command, folder: await temporaryFolder(t) })
  assert.equal((await write(program.port, 1)).status, 200)
  program.child.kill('SIGTERM')
  await program.ended
  return JSON.parse(program.stderr) as Record<'before' | 'after', Flags>
}

function optionsIn(file: string, line: RegExp): string[] {
  const [options = ''] = line.exec(readFileSync(file, 'utf8')) ?? []
  return options.match(/--[\w=-]+/g) ?? assert.fail(`${file} has no options for Node`)
}

const IMAGE_OPTIONS = optionsIn('Dockerfile', /^ENTRYPOINT .*/m)

test("with the image's options, serve tunes V8 without a complaint", async (t) => {
  const { before, after } = await serveWith(t, ...IMAGE_OPTIONS)
  assert.notEqual(after.tag, before.tag)
  assert.equal(after.hasMaglev, false)
})

test('serve leaves Maglev on if Node was started with --maglev', async (t) => {
  const { before, after } = await serveWith(t, '--maglev')
  assert.equal(after.hasMaglev, before.hasMaglev)
})

test('a program that imports serve() keeps its flags', async (t) => {
  const before = cachedDataVersionTag()
  const proxy = await startProxy(t, (await startUpstream(t)).url)
  assert.equal((await write(proxy.port, 1)).status, 200)
  assert.equal(cachedDataVersionTag(), before)
})
