import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { test, type TestContext } from 'node:test'
import { captures, read } from '../docs/pages.ts'
import { freePort } from '../support/free-port.ts'
import { portOf, temporaryFolder, until } from '../support/harness.ts'

/** Runs the commands with which a new user starts. */

const shellBlocks = (page: string) => captures(read(page), /^```sh\n(.*?)\n```$/gms)

const [START = '', , WRITES = ''] = shellBlocks('README.md')
const [RUN = ''] = captures(read('README.md'), /^```sh sample=run\n(.*?)\n```$/gms)
const [LEASE = ''] = shellBlocks('docs/workers/leases.md')

/** The API for those who have none at hand. */
const API = /`(node -e '[^`]*')`/.exec(read('README.md'))?.[1] ?? ''

/** Starts the README's API, and the proxy in front of it by a command of the README. Returns its data port and directory. */
async function start(t: TestContext, command: string): Promise<{ port: number; folder: string }> {
  const apiPort = String(await freePort())
  const api = spawn('bash', ['-c', `exec ${API.replace('9000', apiPort)}`], { stdio: 'inherit' })
  t.after(() => api.kill())
  const responses = () =>
    fetch(`http://127.0.0.1:${apiPort}`).then(
      ({ ok }) => ok,
      () => false,
    )
  await until(responses, 'the API responds')
  const folder = await temporaryFolder(t)
  const child = spawn('bash', ['-c', `exec ${command.replace('9000', apiPort)}`], {
    env: {
      ...process.env,
      FENCING_PROXY_LISTEN: '127.0.0.1:0',
      FENCING_PROXY_ADMIN: '127.0.0.1:0',
      FENCING_PROXY_STORE_PATH: `${folder}/fence.db`,
    },
    stdio: ['ignore', 'pipe', 'inherit'],
    detached: true,
  })
  const gone = new Promise((resolve) => child.once('exit', resolve))
  let output = ''
  t.after(async () => {
    child.kill('SIGTERM')
    try {
      await until(() => output.includes('"stopped"'), 'npm start stops by the signal that it gets')
    } catch (error) {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGKILL')
      throw error
    }
    await gone
  })
  child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
  await until(() => output.includes('"started"'), 'started', 60_000)
  const line = output.split('\n').find((text) => text.includes('"started"')) ?? ''
  return { port: portOf((JSON.parse(line) as { data: string }).data), folder }
}

/** Runs a command of the README against the proxy on `port`. Returns the whole response, with its head. */
async function ask(command: string, port: number): Promise<string> {
  const [curl = ''] = command.replace('8080', String(port)).split('#')
  const child = spawn('bash', ['-c', `${curl.trim()} -s -i`])
  let response = ''
  child.stdout.on('data', (chunk: Buffer) => (response += chunk.toString()))
  await new Promise((resolve) => child.once('close', resolve))
  return response
}

test('the first commands work: npm start in front of an API, and the two writes', async (t) => {
  assert.match(START, /^npm start -- --upstream http:\/\/127\.0\.0\.1:9000 /)
  const { port } = await start(t, START)
  const [accepted = '', late = ''] = WRITES.split('\n')
  assert.match(await ask(accepted, port), /^HTTP\/1\.1 200 [^]*Fencing-Result: accepted/)
  assert.match(await ask(late, port), /^HTTP\/1\.1 409 [^]*Fencing-Result: stale[^]*a newer owner/i)
})

test('reload says that a proxy without a file has nothing to read', async (t) => {
  const { folder } = await start(t, START)
  const { stdout } = spawnSync('dist/cli.js', ['reload', '--data', folder], { encoding: 'utf8' })
  assert.match(
    stdout,
    /started without a configuration file, so no route or other setting has changed/,
  )
})

test('with --leases, run fences an unchanged program', async (t) => {
  const { port } = await start(t, `${START} --leases`)
  const command = `${RUN.replace('8080', String(port))} -s -i`
  const { stdout, status } = spawnSync('bash', ['-c', command], { encoding: 'utf8' })
  assert.match(stdout, /^HTTP\/1\.1 200 [^]*Fencing-Result: accepted/m)
  assert.equal(status, 0)
})

test('with --leases the proxy grants the lease that the manual asks for', async (t) => {
  const byPath = START.replace(/--declare \S+/, "--scope '/jobs/{job:int}/**'")
  const { port } = await start(t, `${byPath} --leases`)
  const response = await ask(LEASE, port)
  assert.match(
    response,
    /^HTTP\/1\.1 201 [^]*"scope":"\/jobs\/17","token":"1~[\w-]{22}","number":"1","ttl":"15s"}/,
  )
})

test('npm start without arguments says in words what it needs', async () => {
  const child = spawn('npm', ['start'], { stdio: ['ignore', 'pipe', 'pipe'] })
  let stderr = ''
  child.stderr.on('data', (chunk: Buffer) => (stderr += chunk.toString()))
  await new Promise((resolve) => child.once('close', resolve))
  assert.match(stderr, /npm start -- --upstream/)
  assert.doesNotMatch(stderr, /\n\s+at /)
})
