import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { symlink } from 'node:fs/promises'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { captures, read } from '../../support/docs/pages.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { portOf } from '../../support/listen.ts'
import { until } from '../../support/poll.ts'
import { startUpstream } from '../../support/upstream.ts'

/** Runs the commands with which a new user starts. */

const shellBlocks = (page: string) => captures(read(page), /^```sh[^\n]*\n(.*?)\n```$/gms)

const COMMANDS = shellBlocks('README.md').flatMap((block) => block.split('\n'))
const [START = ''] = COMMANDS
const [LEASE = ''] = captures(read('docs/workers/leases.md'), /^```sh\n(.*?)\n```$/gms)

/** Starts the README's stand-in API on `port`. */
async function startApi(t: TestContext, command: string, port: number): Promise<void> {
  const foreground = command.replace('9000', String(port)).replace(/&$/, '')
  const api = spawn('bash', ['-c', `exec ${foreground}`], { stdio: 'inherit' })
  t.after(() => api.kill())
  const responds = () =>
    fetch(`http://127.0.0.1:${port}`).then(
      ({ ok }) => ok,
      () => false,
    )
  await until(responds, 'the API responds')
}

/** A clone in which `npm start` has never run. It shares this checkout's build. */
async function freshClone(t: TestContext): Promise<string> {
  const folder = await temporaryFolder(t)
  for (const name of ['package.json', '.ci', 'dist'])
    await symlink(path.resolve(name), path.join(folder, name))
  return folder
}

/** Starts the proxy by a command of the README, in the clone `folder`. */
async function startProxy(t: TestContext, command: string, apiPort: number, folder: string) {
  const child = spawn('bash', ['-c', `exec ${command.replace('9000', String(apiPort))}`], {
    cwd: folder,
    env: {
      ...process.env,
      FENCING_PROXY_LISTEN: '127.0.0.1:0',
      FENCING_PROXY_ADMIN: '127.0.0.1:0',
    },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  })
  const gone = new Promise((resolve) => child.once('exit', resolve))
  let output = ''
  const stop = async () => {
    child.kill('SIGTERM')
    try {
      await until(() => output.includes('"stopped"'), 'npm start stops by the signal that it gets')
    } catch (error) {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL')
      throw error
    }
    await gone
  }
  t.after(stop)
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  await until(() => output.includes('"started"'), 'started', 60_000)
  const line = output.split('\n').find((text) => text.includes('"started"')) ?? ''
  return { port: portOf((JSON.parse(line) as { data: string }).data), folder, stop }
}

/** Starts the proxy with an empty store, in front of an API. */
async function start(t: TestContext, command: string) {
  const api = await startUpstream(t)
  return startProxy(t, command, api.port, await freshClone(t))
}

/** Runs a command of the README against the proxy on `port`. Returns the whole response, with its head. */
async function ask(command: string, port: number): Promise<string> {
  const [curl = ''] = command.replace('8080', String(port)).split('#')
  const child = spawn('bash', ['-c', `${curl.trim()} -s -i`])
  let response = ''
  child.stdout.on('data', (chunk: Buffer) => (response += chunk.toString()))
  await new Promise((resolve) => child.once('close', resolve))
  assert.equal(child.exitCode, 0, command)
  return response
}

const ACCEPTED = /^HTTP\/1\.1 200 [^]*Fencing-Result: accepted/m
const STALE = /^HTTP\/1\.1 409 [^]*Fencing-Result: stale[^]*a newer owner/i

test("the README's commands work from top to bottom, on one store", async (t) => {
  assert.match(START, /^npm start -- --upstream http:\/\/127\.0\.0\.1:9000 /)
  assert.equal(COMMANDS[1], 'npm test')
  const [apiPort, folder] = [await freePort(), await freshClone(t)]
  let proxy = await startProxy(t, START, apiPort, folder)
  const expected = [ACCEPTED, STALE, ACCEPTED]
  for (const command of COMMANDS.slice(2)) {
    if (command.startsWith('npm start')) {
      await proxy.stop()
      proxy = await startProxy(t, command, apiPort, folder)
    } else if (command.startsWith('node -e')) {
      await startApi(t, command, apiPort)
    } else {
      assert.match(await ask(command, proxy.port), expected.shift() ?? assert.fail(command))
    }
  }
  assert.deepEqual(expected, [])
})

test('with a scope from the path, one header is enough', async (t) => {
  const [scope = ''] = captures(read('README.md'), /`(--scope .*?)`/g)
  const write = "curl -d done -H 'Fencing-Token: 42' http://127.0.0.1:8080/jobs/17"
  const { port } = await start(t, START.replace('--declare demo', scope))
  assert.match(await ask(write, port), ACCEPTED)
  assert.match(await ask(write.replace('42', '41'), port), STALE)
})

test('reload says that a proxy without a file has nothing to read', async (t) => {
  const { folder } = await start(t, START)
  const { stdout } = spawnSync('dist/cli.js', ['reload'], { cwd: folder, encoding: 'utf8' })
  assert.match(
    stdout,
    /started without a configuration file, so no route or other setting has changed/,
  )
})

test('with --leases the proxy grants the lease that the manual asks for', async (t) => {
  const byPath = START.replace(/--declare \S+/, "--scope '/jobs/{job:int}/**'")
  const { port } = await start(t, `${byPath} --leases`)
  const response = await ask(LEASE, port)
  assert.match(
    response,
    /^HTTP\/1\.1 201 [^]*"scope":"\/jobs\/17","token":"1~[\w-]{22}","number":"1","ttl":"15s","maxTtl":"24h"}/,
  )
})

test('npm start without arguments says in words what it needs', async (t) => {
  const child = spawn('npm', ['start'], {
    cwd: await freshClone(t),
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let stderr = ''
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()))
  await new Promise((resolve) => child.once('close', resolve))
  assert.match(stderr, /npm start -- --upstream/)
  assert.doesNotMatch(stderr, /\n\s+at /)
})
