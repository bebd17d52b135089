/** When `npm start` and `npm test` install the dependencies. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { temporaryFolder } from '../support/harness.ts'

const SQLITE = { 'node_modules/better-sqlite3': { version: '1.0.0', integrity: 'sha512-a' } }
const OTHER_SQLITE = { 'node_modules/better-sqlite3': { version: '1.0.1', integrity: 'sha512-b' } }
const TOOL = { 'node_modules/tool': { version: '1.0.0', dev: true } }

interface Checkout {
  readonly locked?: object
  readonly installed?: object | null
  readonly addon?: string
  readonly dev?: boolean
}

/** Runs the installer with an npm that only prints its command. Returns that command, if there was one. */
async function npmCommand(t: TestContext, checkout: Checkout): Promise<string | undefined> {
  const { locked = SQLITE, installed = SQLITE, addon = '', dev = true } = checkout
  const folder = await temporaryFolder(t)
  const write = (name: string, text: string) => {
    mkdirSync(path.dirname(path.join(folder, name)), { recursive: true })
    writeFileSync(path.join(folder, name), text, { mode: 0o755 })
  }
  write('bin/npm', '#!/bin/sh\necho "npm $1"\n')
  write('install.mjs', `${readFileSync('.ci/install.js', 'utf8')}\ninstall({ dev: ${dev} })`)
  write('node_modules/better-sqlite3/index.js', `${addon}\nmodule.exports = class { close() {} }`)
  if (installed !== null)
    write('node_modules/.package-lock.json', JSON.stringify({ packages: installed }))
  write('package-lock.json', JSON.stringify({ packages: locked }))
  const { status, stderr } = spawnSync(process.execPath, ['install.mjs'], {
    cwd: folder,
    env: { PATH: path.join(folder, 'bin') },
    encoding: 'utf8',
  })
  assert.equal(status, 0, stderr)
  return /^npm \w+$/m.exec(stderr)?.[0]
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
  assert.equal(
    await npmCommand(t, { addon: 'throw new Error("NODE_MODULE_VERSION")' }),
    'npm rebuild',
  )
})
