import assert from 'node:assert/strict'
import { execFile, execFileSync } from 'node:child_process'
import { readFileSync, readdirSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { redirectRules } from '../../../src/tools/kubernetes/inject/redirect.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { freePort } from '../../support/free-port.ts'
import { until } from '../../support/poll.ts'
import { request, write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'

/** Runs the image that `test.sh` has built, in containers with a read-only root file system and no capabilities. */

const IMAGE = 'localhost/fencing-proxy:test'
const DATA = '/var/lib/fencing-proxy'

const run = promisify(execFile)

/** Runs podman, and resolves with what it prints. Rejects with its error message if it fails. */
async function podman(...args: string[]): Promise<string> {
  const { stdout } = await run('podman', args)
  return stdout.trim()
}

const CONFINED = [
  '--read-only',
  '--read-only-tmpfs=false',
  '--cap-drop=all',
  '--security-opt=no-new-privileges',
]

/** Runs a confined container without a network, and removes it when it ends. */
function runOnce(...args: string[]): Promise<string> {
  return podman('run', '--rm', '--network=none', ...CONFINED, ...args)
}

/** Creates a volume for the marks. It gets the rights of the folder in the image. */
async function createVolume(t: TestContext): Promise<string> {
  const volume = await podman('volume', 'create')
  // This removes its containers, too.
  t.after(() => podman('volume', 'rm', '--force', '--time=0', volume))
  return volume
}

/** The arguments of the command that the Dockerfile advises. */
const [, INIT = ''] = / IMAGE (store init .*)/.exec(readFileSync('Dockerfile', 'utf8')) ?? []

/** Creates a volume with a new store. */
async function createStore(t: TestContext, ...options: string[]): Promise<string> {
  const volume = await createVolume(t)
  await runOnce(`--volume=${volume}:${DATA}`, ...options, IMAGE, ...INIT.split(' '))
  return volume
}

interface Container {
  readonly name: string
  readonly port: number
  readonly adminPort: number
  /** Runs a command in it, as operators do. */
  exec(...command: string[]): Promise<string>
  /** Resolves with the exit code. */
  stop(): Promise<number>
}

/** Runs a confined container, and resolves with its name when the proxy has started. */
async function serve(volume: string, ...args: string[]): Promise<string> {
  const name = await podman('run', '--detach', `--volume=${volume}:${DATA}`, ...CONFINED, ...args)
  const hasStarted = async () => {
    const { stdout, stderr } = await run('podman', ['logs', name])
    assert.equal(await podman('inspect', '--format={{.State.Running}}', name), 'true', stderr)
    return stdout.includes('"event":"started"')
  }
  await until(hasStarted, 'the proxy starts', 60_000)
  return name
}

/** Starts the proxy in a container, with its marks in `volume`, and waits until it is ready. */
async function start(url: string, volume: string, ...options: string[]): Promise<Container> {
  const [port, adminPort] = [await freePort(), await freePort()]
  const environment = {
    FENCING_PROXY_UPSTREAM_URL: url,
    FENCING_PROXY_SCOPE: '/jobs/{job}/**',
    FENCING_PROXY_LISTEN: `127.0.0.1:${port}`,
    FENCING_PROXY_ADMIN: `127.0.0.1:${adminPort}`,
  }
  const variables = Object.entries(environment).map(([name, value]) => `--env=${name}=${value}`)
  const name = await serve(volume, '--network=host', ...variables, ...options, IMAGE)
  return {
    name,
    port,
    adminPort,
    exec: (...command) => podman('exec', name, ...command),
    async stop() {
      await podman('stop', '--time=40', name)
      return Number(await podman('inspect', '--format={{.State.ExitCode}}', name))
    },
  }
}

test('the image is small: it holds only what runs', async (t) => {
  const root = await podman('image', 'mount', IMAGE)
  t.after(() => podman('image', 'unmount', IMAGE))
  const megabytes = (folder: string) =>
    Number.parseInt(execFileSync('du', ['-sb', path.join(root, folder)]).toString()) / 1e6
  const [all, node, own] = [megabytes('/'), megabytes('usr/local/bin/node'), megabytes('app')]
  t.diagnostic(
    `unpacked: ${all.toFixed(1)} MB, of which Node.js ${node.toFixed(1)}, the program ${own.toFixed(1)}`,
  )
  assert.ok(all < 200 && own < 25)
  const packages = readdirSync(path.join(root, 'app/node_modules')).sort()
  assert.deepEqual(packages, ['better-sqlite3', 'bindings', 'file-uri-to-path'])
  assert.deepEqual(readdirSync(path.join(root, 'usr/local/bin')).sort(), ['fencing-proxy', 'node'])
})

test('the image contains the licences of Node.js and of the bundled packages', async (t) => {
  const root = await podman('image', 'mount', IMAGE)
  t.after(() => podman('image', 'unmount', IMAGE))
  const read = (file: string) => readFileSync(path.join(root, file), 'utf8')
  assert.match(read('usr/local/share/doc/node/LICENSE'), /^Node\.js is licensed/)
  assert.equal(read('app/dist/licenses.txt'), readFileSync('dist/licenses.txt', 'utf8'))
})

test('it fences writes, stops cleanly, and knows its marks in the next container', async (t) => {
  const upstream = await startUpstream(t)
  const volume = await createStore(t)
  const first = await start(upstream.url, volume)
  assert.equal((await write(first.port, 42)).headers['fencing-result'], 'accepted')
  assert.equal((await write(first.port, 41)).status, 409)
  await podman('healthcheck', 'run', first.name)
  assert.match(await first.exec('fencing-proxy', 'show', '--json', '/jobs/17'), /"mark":"42"/)
  assert.equal((await request(first.adminPort, { path: '/' })).status, 200)
  assert.equal(await first.stop(), 0)

  const second = await start(upstream.url, volume)
  assert.equal((await write(second.port, 41)).status, 409)
  assert.equal((await write(second.port, 43)).headers['fencing-result'], 'accepted')
  assert.doesNotMatch(await podman('logs', second.name), /unclean_start/)
  assert.equal(await second.stop(), 0)
})

test('on an empty volume, it is healthy, and refuses writes until store init', async (t) => {
  const upstream = await startUpstream(t)
  const shortWait = '--env=FENCING_PROXY_UPSTREAM_RESPONSE_TIMEOUT=5s'
  const proxy = await start(upstream.url, await createVolume(t), shortWait)
  assert.equal((await write(proxy.port, 42)).status, 503)
  await podman('healthcheck', 'run', proxy.name)
  await assert.rejects(proxy.exec('fencing-proxy', 'status'), { stdout: new RegExp(INIT) })

  // The response names the command without --data.
  await proxy.exec('fencing-proxy', 'store', 'init')
  await until(async () => (await write(proxy.port, 42)).status === 200, 'a write passes', 60_000)
  assert.equal((await write(proxy.port, 41)).status, 409)
})

/** Starts the proxy with a configuration file, and without a network. Resolves with the container's name. */
async function serveFile(t: TestContext, settings: object, ...options: string[]): Promise<string> {
  const file = path.join(await temporaryFolder(t), 'config.yaml')
  writeFileSync(
    file,
    JSON.stringify({ upstream: 'http://127.0.0.1:9000', routes: ['/a'], ...settings }),
  )
  const command = [IMAGE, 'serve', '--config', '/config.yaml']
  return serve(
    await createVolume(t),
    '--network=none',
    `--volume=${file}:/config.yaml:ro`,
    ...options,
    ...command,
  )
}

test('the health check finds the proxy, whatever admin and data the file sets', async (t) => {
  for (const data of [undefined, DATA, '/other data']) {
    const name = await serveFile(
      t,
      { admin: '127.0.0.1:9902', data },
      '--tmpfs=/other data:mode=1777',
    )
    await podman('healthcheck', 'run', name)
  }
})

test('the health check uses the admin port if the proxy has no admin socket', async (t) => {
  const settings = { data: '/read-only', store: { path: `${DATA}/fence.db` } }
  const name = await serveFile(t, settings, '--env=FENCING_PROXY_ADMIN=9902')
  assert.match(await podman('logs', name), /admin_socket_missing/)
  await podman('healthcheck', 'run', name)
})

test('the health check fails if the proxy is frozen, or does not run', async (t) => {
  const name = await serveFile(t, {})
  await podman('kill', '--signal=STOP', name)
  await assert.rejects(podman('healthcheck', 'run', name), { stderr: /exceeded timeout/ })
  await assert.rejects(runOnce('--entrypoint=node', IMAGE, '/app/healthcheck.js'), {
    code: 1,
    stderr: /ECONNREFUSED/,
  })
})

test('the start says that no published port reaches a data port on loopback', async (t) => {
  const name = await serveFile(t, { listen: '127.0.0.1:8080' })
  await until(async () => (await podman('logs', name)).includes('unreachable'), 'the proxy warns')
})

test('it runs as any user of the group 0, as on OpenShift', async (t) => {
  const upstream = await startUpstream(t)
  const user = '--user=1000680000:0'
  const proxy = await start(upstream.url, await createStore(t, user), user)
  assert.equal((await write(proxy.port, 42)).headers['fencing-result'], 'accepted')
  await proxy.exec('fencing-proxy', 'raise', '/jobs/17', '50')
  assert.equal((await write(proxy.port, 42)).status, 409)
})

test('it says so if it cannot write its store', async () => {
  const refused = runOnce(`--tmpfs=${DATA}:ro`, IMAGE, ...INIT.split(' '))
  await assert.rejects(refused, { code: 1, stderr: /\/var\/lib\/fencing-proxy/ })
})

test('it redirects a port, and injects itself into a Pod', async () => {
  const rules = redirectRules(8080, 15080, 65532)
  await runOnce('--cap-add=net_admin', '--user=0:0', '--entrypoint=nft', IMAGE, rules)
  const manifest = path.resolve('deploy/kubernetes/annotated-deployment.yaml')
  const volume = `--volume=${manifest}:/manifest.yaml:ro`
  const patched = await runOnce(volume, IMAGE, 'inject', '-f', '/manifest.yaml')
  assert.match(patched, /name: fencing-proxy\n/)
})
