import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import {
  chmod,
  chown,
  cp,
  readdir,
  readFile,
  rm,
  stat,
  truncate,
  writeFile,
} from 'node:fs/promises'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { temporaryFolder } from '../support/folder.ts'

/** Prints the name of the script that the program compiles, and whether V8 has taken a cache for it. */
const PROBE = `import vm from 'node:vm'
vm.Script = class extends vm.Script {
  constructor(source, options) {
    super(source, options)
    console.error(JSON.stringify({ name: options.filename, isCached: this.cachedDataRejected === false }))
  }
}`

/** A copy of the program in another folder, as in a package. */
async function install(t: TestContext) {
  const root = await temporaryFolder(t)
  const filter = (file: string) => !file.endsWith('.map')
  for (const name of ['dist', 'package.json'])
    await cp(name, path.join(root, name), { recursive: true, filter })
  const names = await readdir(path.join(root, 'dist/bundles'))
  const [name = ''] = names.filter((file) => /^client-.*\.js$/.test(file))
  const bundle = path.join(root, 'dist/bundles', name)

  async function help(command: string, ...nodeOptions: string[]) {
    const probe = `--import=data:text/javascript,${encodeURIComponent(PROBE)}`
    const args = [...nodeOptions, probe, path.join(root, 'dist/cli.js'), command, '--help']
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { env: {} })
    assert.match(stdout, new RegExp(`^Usage: fencing-proxy ${command}`))
    return { ...(JSON.parse(stderr) as { name: string; isCached: boolean }), stdout }
  }
  return { bundle, cache: `${bundle}.cache`, help }
}

test('each command runs from a code cache, and those that only ask a proxy from the smaller bundle', async (t) => {
  const { help } = await install(t)
  const bundles = { serve: 'program', check: 'program', run: 'client', status: 'client' }
  for (const [command, bundle] of Object.entries(bundles)) {
    const { name, isCached } = await help(command)
    assert.match(name, new RegExp(`^dist/bundles/${bundle}-`))
    assert.equal(isCached, true, command)
  }
})

test("the code cache fits the image's options", { skip: process.version < 'v24' }, async (t) => {
  const { help } = await install(t)
  const entryPoint = /^ENTRYPOINT (.*)/m.exec(await readFile('Dockerfile', 'utf8'))?.[1] ?? ''
  const options = (JSON.parse(entryPoint) as string[]).filter((word) => word.startsWith('--'))
  assert.equal((await help('serve', ...options)).isCached, true)
})

const UNUSABLE: Record<string, (cache: string) => Promise<void>> = {
  'is missing': (cache) => rm(cache),
  'is empty': (cache) => truncate(cache),
  'is cut off': (cache) => truncate(cache, 100_000),
  'is damaged in the middle': async (cache) =>
    writeFile(cache, (await readFile(cache)).fill(0xff, 100_000, 101_000)),
  'its group can write': (cache) => chmod(cache, 0o664),
  'anybody can write': (cache) => chmod(cache, 0o646),
  ...(process.getuid?.() === 0 && {
    // A copy by root keeps the owner, who may be anybody.
    'another user owns': async (cache) => chown(cache, (await stat(cache)).uid + 1, 0),
  }),
}

for (const [fault, spoil] of Object.entries(UNUSABLE)) {
  test(`a code cache that ${fault} is not used, and the command works`, async (t) => {
    const { cache, help } = await install(t)
    await spoil(cache)
    assert.equal((await help('status')).isCached, false)
  })
}

test('a code cache for other options of V8 is not used, and the command works', async (t) => {
  const { help } = await install(t)
  assert.equal((await help('status', '--no-opt')).isCached, false)
})

for (const [name, value] of Object.entries({ version: 'v20.19.99', arch: 'other' })) {
  test(`a code cache for a Node of another ${name} is not used, even if V8 would take it`, async (t) => {
    const { help } = await install(t)
    const pretend = `Object.defineProperty(process, '${name}', { value: '${value}' })`
    assert.equal((await help('status', `--import=data:text/javascript,${pretend}`)).isCached, false)
  })
}

test('an edit of a bundle takes effect, even if it keeps the length', async (t) => {
  const { bundle, help } = await install(t)
  await writeFile(
    bundle,
    (await readFile(bundle, 'utf8')).replace('Exit codes: 0 if no', 'EXIT CODES: 0 if no'),
  )
  const { isCached, stdout } = await help('status')
  assert.equal(isCached, false)
  assert.match(stdout, /EXIT CODES/)
})
