/** When and how `npm start` and `npm test` install the dependencies. */
import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { temporaryFolder, until } from '../support/harness.ts'

const SQLITE = { 'node_modules/better-sqlite3': { version: '1.0.0', integrity: 'sha512-a' } }
const OTHER_SQLITE = { 'node_modules/better-sqlite3': { version: '1.0.1', integrity: 'sha512-b' } }
const TOOL = { 'node_modules/tool': { version: '1.0.0', dev: true } }

const NO_ADDON = 'throw new Error("NODE_MODULE_VERSION")'
const TOOLS = ['python3', 'make', 'cc', 'g++', 'c++']

interface Checkout {
  readonly locked?: object
  readonly installed?: object | null
  readonly addon?: string
  readonly dev?: boolean
  readonly hasPrebuilt?: boolean
  readonly tools?: readonly string[]
  /** What npm does after it has recorded its command. */
  readonly npm?: string
  readonly env?: NodeJS.ProcessEnv
  /** Code that runs before the installer. */
  readonly prelude?: string
}

/** Starts the installer with an npm, a download and tools that only pretend to work. */
async function startInstaller(t: TestContext, checkout: Checkout) {
  const { locked = SQLITE, installed = SQLITE, addon = '', dev = true } = checkout
  const { hasPrebuilt = false, tools = TOOLS, npm = '', env, prelude = '' } = checkout
  const folder = await temporaryFolder(t)
  const write = (name: string, text: string) => {
    mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
    writeFileSync(path.join(folder, name), text, { mode: 0o755 })
  }
  cpSync('.ci', path.join(folder, '.ci'), { recursive: true })
  write('package.json', '{ "type": "module" }')
  write(
    'main.js',
    `import { install } from './.ci/install.js'\n${prelude}\nawait install({ dev: ${dev} })`,
  )
  write('commands', '')
  write('bin/npm', `#!/bin/sh\necho "npm $2" >>'${folder}/commands'\n${npm}`)
  for (const tool of tools) write(`bin/${tool}`, '#!/bin/sh\n')
  write('node_modules/prebuild-install/bin.js', `process.exit(${hasPrebuilt ? 0 : 1})`)
  write('node_modules/better-sqlite3/index.js', `${addon}\nmodule.exports = class { close() {} }`)
  if (installed !== null)
    write('node_modules/.package-lock.json', JSON.stringify({ packages: installed }))
  write('package-lock.json', JSON.stringify({ packages: locked }))

  const child = spawn(process.execPath, ['main.js'], {
    cwd: folder,
    env: { PATH: path.join(folder, 'bin'), ...env },
  })
  const output = { stdout: '', stderr: '' }
  for (const name of ['stdout', 'stderr'] as const)
    child[name].on('data', (chunk: Buffer) => (output[name] += chunk.toString()))
  const ended = once(child, 'close').then(() => ({
    ...output,
    status: child.exitCode,
    commands: readFileSync(path.join(folder, 'commands'), 'utf8').trim(),
  }))
  return { write, output, ended }
}

const runInstaller = async (t: TestContext, checkout: Checkout) =>
  (await startInstaller(t, checkout)).ended

/** The command that npm has got in a successful installation, if there was one. */
async function npmCommand(t: TestContext, checkout: Checkout): Promise<string | undefined> {
  const { status, stderr, commands } = await runInstaller(t, checkout)
  assert.equal(status, 0, stderr)
  return commands === '' ? undefined : commands
}

test('an installation stays if it has the locked packages', async (t) => {
  const optional = { 'node_modules/for-windows': { version: '1.0.0', optional: true } }
  assert.equal(await npmCommand(t, {}), undefined)
  assert.equal(await npmCommand(t, { locked: { '': { version: '9.0.0' }, ...SQLITE } }), undefined)
  assert.equal(await npmCommand(t, { locked: { ...SQLITE, ...optional } }), undefined)
})

test('npm ci runs at first, and after a dependency was changed, added or removed', async (t) => {
  assert.equal(await npmCommand(t, { installed: null }), 'npm ci')
  assert.equal(await npmCommand(t, { locked: OTHER_SQLITE }), 'npm ci')
  assert.equal(await npmCommand(t, { locked: { ...SQLITE, ...TOOL } }), 'npm ci')
  assert.equal(await npmCommand(t, { installed: { ...SQLITE, ...TOOL } }), 'npm ci')
})

test('a program that is built already needs no development dependencies', async (t) => {
  assert.equal(await npmCommand(t, { locked: { ...SQLITE, ...TOOL }, dev: false }), undefined)
})

test('an addon for another version of Node is compiled again, and nothing else', async (t) => {
  assert.equal(await npmCommand(t, { addon: NO_ADDON }), 'npm run')
})

test('SQLite is compiled with -O1, unless the user has set flags', async (t) => {
  const npm = 'echo "$CFLAGS|$CXXFLAGS" >../../commands'
  const flagsWith = (env: NodeJS.ProcessEnv) => npmCommand(t, { addon: NO_ADDON, npm, env })
  assert.equal(await flagsWith({}), '-O1|-O1')
  assert.equal(await flagsWith({ CFLAGS: '-O2' }), '-O2|')
  assert.equal(await flagsWith({ CXXFLAGS: '-g' }), '|-g')
  assert.equal(await flagsWith({ CPPFLAGS: '-O2' }), '|')
})

test('a prebuilt SQLite needs no tools', async (t) => {
  assert.equal(await npmCommand(t, { addon: NO_ADDON, hasPrebuilt: true, tools: [] }), undefined)
})

test('missing tools are named, and nothing is compiled', async (t) => {
  for (const [tools, missing] of [
    [['make', 'cc', 'g++', 'c++'], 'Python 3'],
    [['python', 'cc'], 'make and a C++ compiler'],
  ] as const) {
    const { status, stderr, commands } = await runInstaller(t, { addon: NO_ADDON, tools })
    assert.deepEqual([status, commands], [1, ''])
    assert.ok(stderr.includes(`That needs ${missing}.`), stderr)
    assert.match(stderr, /apt-get install python3 make g\+\+/)
  }
})

test('tools that the environment names count', async (t) => {
  const env = { PYTHON: 'python3.12', MAKE: 'gmake', CC: 'ccache clang', CXX: 'ccache clang++' }
  const tools = ['python3.12', 'gmake', 'ccache']
  assert.equal(await npmCommand(t, { addon: NO_ADDON, tools, env }), 'npm run')
})

for (const [where, isTTY, reports] of [
  ['a pipe', false, /^(Compiling SQLite[^\r\n]* \d+ s\n){3}/m],
  ['a terminal', true, /(\rCompiling SQLite[^\r\n]* \d+ s){3}/],
] as const) {
  test(`a compilation shows progress in ${where}, and only on standard error`, async (t) => {
    const { write, output, ended } = await startInstaller(t, {
      addon: NO_ADDON,
      npm: 'echo noise; until [ -f ../../done ] || [ ! -d ../../bin ]; do /bin/sleep 0.02; done',
      prelude: `
        process.stderr.isTTY = ${isTTY}
        const { setInterval } = globalThis
        globalThis.setInterval = (report) => setInterval(report, 10)`,
    })
    await until(() => reports.test(output.stderr))
    write('done', '')
    const { status, stdout, stderr } = await ended
    assert.deepEqual([status, stdout], [0, ''])
    assert.match(stderr, / s\n$/)
    assert.doesNotMatch(stderr, /noise/)
  })
}

test('a step that fails shows its output', async (t) => {
  const npm = 'echo "no space left"; exit 1'
  const { status, stdout, stderr } = await runInstaller(t, { installed: null, npm })
  assert.deepEqual([status, stdout], [1, ''])
  assert.match(stderr, /^no space left\nnpm ci .* has failed/m)
})

test('the first commands refuse an old Node before it parses their scripts', async (t) => {
  const folder = await temporaryFolder(t)
  cpSync('.ci', path.join(folder, '.ci'), { recursive: true })
  for (const name of ['build.js', 'test.js'])
    writeFileSync(path.join(folder, '.ci', name), 'syntax that it does not know')
  const pretend = "Object.defineProperty(process.versions, 'node', { value: '20.18.3' })"
  writeFileSync(path.join(folder, 'old.cjs'), pretend)
  const { scripts } = JSON.parse(readFileSync('package.json', 'utf8')) as {
    scripts: Record<'start' | 'test' | 'demo', string>
  }
  for (const script of [scripts.start, scripts.test, scripts.demo]) {
    const { status, stderr } = spawnSync('/bin/sh', ['-c', script], {
      cwd: folder,
      env: { PATH: path.dirname(process.execPath), NODE_OPTIONS: '--require ./old.cjs' },
      encoding: 'utf8',
    })
    assert.equal(status, 1)
    assert.match(stderr, /^This needs Node\.js 20\.19 or later, .* Install a newer version/)
  }
})
