/** The image and the Debian package contain the Node.js that builds them. */
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'

const CHECK = 'deploy/release/check-node.js'
const REFUSAL = /can abort a process that uses SQLite .* Build with 24\.22 or later/

/** Runs Node so that it, and each Node that it starts, reports this version. */
function runAs(version: string, ...args: string[]) {
  const code = `Object.defineProperty(process.versions, 'node', { value: '${version}' })`
  const NODE_OPTIONS = `--import=data:text/javascript,${encodeURIComponent(code)}`
  return spawnSync(process.execPath, args, { env: { NODE_OPTIONS }, encoding: 'utf8' })
}

test('24.19 to 24.21 are refused, and their neighbours are not', () => {
  for (const version of ['24.19.0', '24.20.1', '24.21.0'])
    assert.match(runAs(version, CHECK).stderr, REFUSAL)
  for (const version of ['22.20.0', '24.18.1', '24.22.0'])
    assert.equal(runAs(version, CHECK).status, 0, version)
})

test('the image checks the Node.js that it contains, and pins one that passes', () => {
  const dockerfile = readFileSync('Dockerfile', 'utf8')
  const [, stage = ''] = / AS build\n([^]*?)^FROM /m.exec(dockerfile) ?? []
  assert.ok(stage.includes(`\nRUN node ${CHECK}\n`))
  assert.match(dockerfile, /^COPY --from=build \/usr\/local\/bin\/node /m)
  assert.ok(readFileSync('.dockerignore', 'utf8').includes(`!${CHECK}\n`))
  const [, pinned = '24.19.0'] = /^ARG NODE_VERSION=(\S+)/m.exec(dockerfile) ?? []
  assert.equal(runAs(pinned, CHECK).status, 0)
})

test('NODE_VERSION is the version that Dependabot has set', () => {
  const dockerfile = readFileSync('Dockerfile', 'utf8')
  const [, updated] = /^FROM node:([\d.]+)-\w+ AS dependabot$/m.exec(dockerfile) ?? assert.fail()
  assert.equal(/^ARG NODE_VERSION=(\S+)/m.exec(dockerfile)?.[1], updated)
})

test('a refused version rules out the Debian package', () => {
  const ask = `import('./build/deploy/release/packages.js').then((it) => console.log(it.whyNoDebianPackage()))`
  assert.match(runAs('24.21.0', '--eval', ask).stdout, REFUSAL)
})
