/**
 * Writes the code cache of each bundle, for the Node that runs this. V8 compiles a function at its first call, so this
 * runs the common commands once, on loopback and in a temporary folder. Each adds what it has compiled to the cache.
 *
 *   node warm-up.js ROOT   ROOT is the folder that contains `dist`
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { createInterface } from 'node:readline'

const RECORDER = path.join(import.meta.dirname, 'recorder.cjs')

/** A command that hangs must not hang the build. */
const TIMEOUT_MS = 60_000

const CONFIG = ['--config', 'config.yaml']

const PUT = `fetch(process.argv[1], { method: 'PUT', body: 'done' })`

const root = path.resolve(process.argv[2])
const files = await readdir(path.join(root, 'dist/bundles'))
const folder = await mkdtemp(path.join(tmpdir(), 'fencing-proxy-'))
const upstream = createServer((request, response) => request.pipe(response))
try {
  await once(upstream.listen(0, '127.0.0.1'), 'listening')
  await writeFile(path.join(folder, 'config.yaml'), configuration(upstream.address().port))
  const codes = await runCommands()
  // That is no error, because an install from git builds the program before it compiles SQLite.
  if (codes.some((code) => code !== 0))
    console.error(`The code cache is incomplete. Its commands exited with ${codes.join(', ')}.`)
} finally {
  upstream.close()
  await rm(folder, { recursive: true })
}

/** `data` is not the default, for which the commands would turn to a service on this machine. */
function configuration(upstreamPort) {
  return `
listen: 127.0.0.1:0
admin: 127.0.0.1:0
data: state
upstream:
  url: http://127.0.0.1:${upstreamPort}
leases: {}
routes:
  - path: /jobs/{job:int}/**
`
}

/** Returns their exit codes. A command that fails has still loaded its code. */
async function runCommands() {
  const init = await exitOf(start('program', 'store', 'init', ...CONFIG))
  const proxy = start('program', 'serve', ...CONFIG)
  const options = ['--url', await urlOf(proxy), '--scope', '/jobs/1']
  const job = [process.execPath, '--eval', PUT, '{url}/jobs/1']
  const run = await exitOf(start('client', 'run', ...options, '--', ...job))
  const status = await exitOf(start('client', 'status', ...CONFIG))
  proxy.kill()
  return [init, await exitOf(proxy), run, status]
}

function start(bundle, ...args) {
  const file = files.find((name) => name.startsWith(`${bundle}-`) && name.endsWith('.js'))
  return spawn(process.execPath, [RECORDER, root, `dist/bundles/${file}`, ...args], {
    cwd: folder,
    // The builder's own settings of a proxy, or of Node, must not apply.
    env: { PATH: process.env.PATH, LD_LIBRARY_PATH: process.env.LD_LIBRARY_PATH },
    stdio: ['ignore', 'pipe', 'ignore'],
    timeout: TIMEOUT_MS,
    killSignal: 'SIGKILL',
  })
}

/** Empty if the proxy has not started, which `run` refuses. */
async function urlOf(proxy) {
  for await (const line of createInterface(proxy.stdout)) {
    const { event, data } = JSON.parse(line)
    if (event === 'started') return `http://${data}`
  }
  return ''
}

async function exitOf(child) {
  child.stdout.resume()
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit')
  return child.exitCode ?? child.signalCode
}
