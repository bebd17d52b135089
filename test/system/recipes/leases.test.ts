import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { describe, test, type TestContext } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { FencingClient } from '../../../src/client/client.ts'
import { freePort } from '../../support/free-port.ts'
import {
  gate,
  request,
  startUpstream,
  startProxy,
  temporaryFolder,
  until,
} from '../../support/harness.ts'
import { numberOf } from '../../lease/asks.ts'
import { pause } from '../../support/pause.ts'
import { layOutClient } from '../../../deploy/release/packages.ts'
import { PATH, isInstalled, readRecipe } from './recipe.ts'

/** The programs on the pages about leases, each as it stands there but for port and TTL. */

interface Language {
  /** As in `recipe=NAME`. */
  readonly recipe: string
  readonly commands: readonly string[]
  /** The Debian packages with the commands. */
  readonly packages: string
  /** How the program spells a TTL of 15 s, and one of 3 s. */
  readonly ttl: readonly [string, string]
  /** How it spells its wait for the lease, and a short one. Only if it reports failures in words. */
  readonly wait?: readonly [string, string]
  readonly run: (program: string, file: string) => readonly string[]
}

const LANGUAGES: readonly Language[] = [
  {
    recipe: 'lease-js',
    commands: ['node'],
    packages: 'nodejs',
    ttl: ["'15s'", "'3s'"],
    wait: ["'1m'", "'50ms'"],
    run: (program) => ['node', '--input-type=module', '--eval', program],
  },
  {
    recipe: 'lease-curl',
    commands: ['curl', 'jq'],
    packages: 'curl jq',
    ttl: ['ttl=15', 'ttl=3'],
    run: (program) => ['bash', '-c', program],
  },
  {
    recipe: 'lease-python',
    commands: ['python3'],
    packages: 'python3',
    ttl: ['", 15', '", 3'],
    wait: ['"60s"', '"50ms"'],
    run: (program) => ['python3', '-c', program],
  },
  {
    recipe: 'lease-go',
    commands: ['go'],
    packages: 'golang-go',
    ttl: ['15 * time.Second', '3 * time.Second'],
    run: (_, file) => ['go', 'run', file],
  },
  {
    recipe: 'lease-java',
    commands: ['java'],
    packages: 'default-jdk-headless',
    ttl: ['15_000', '3_000'],
    run: (_, file) => ['java', file],
  },
]
const TTL_MS = 3_000

/** Runs a program of that page against the sidecar on `port`. */
async function start(
  t: TestContext,
  { recipe, ttl, run }: Language,
  port: number,
  wait: readonly [string, string] = ['', ''],
) {
  const text = readRecipe(recipe)
  const changes = [['127.0.0.1:8080', `127.0.0.1:${port}`], ttl, wait] as const
  for (const [placeholder] of changes) assert.ok(text.includes(placeholder), placeholder)
  const program = changes.reduce((changed, [from, to]) => changed.replace(from, to), text)
  const folder = await temporaryFolder(t)
  const file = path.join(folder, recipe === 'lease-go' ? 'worker.go' : 'Worker.java')
  writeFileSync(file, program)
  layOutClient(path.join(folder, 'node_modules/fencing-proxy-client'))
  const [command = '', ...args] = run(program, file)
  const child = spawn(command, args, {
    cwd: folder,
    // Without a shared cache, Go compiles its standard library for every test.
    env: { PATH, HOME: folder, GOCACHE: path.resolve('build/go-cache') },
    stdio: ['ignore', 'pipe', 'pipe'],
    // Its own process group, so that the whole worker can be paused.
    detached: true,
  })
  const signal = (name: NodeJS.Signals) => {
    const isGone = child.exitCode !== null || child.signalCode !== null
    if (child.pid !== undefined && !isGone) process.kill(-child.pid, name)
  }
  const worker = {
    said: '',
    pause: () => pause(child, 'group'),
    resume: () => signal('SIGCONT'),
    ended: once(child, 'close') as Promise<[number | null]>,
  }
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk: Buffer) => (worker.said += chunk.toString()))
  }
  t.after(async () => {
    signal('SIGKILL')
    await worker.ended
  })
  return worker
}

async function holderToken(port: number): Promise<string | undefined> {
  const { body } = await request(port, { path: '/_fencing/leases?scope=/jobs/17' })
  return (JSON.parse(body) as { token?: string }).token
}

describe('recipes for leases', { concurrency: 2, timeout: 300_000 }, () => {
  for (const language of LANGUAGES) {
    const { recipe } = language

    test(`${recipe}: waits for its turn, renews while it works, and gives the lease back`, async (t) => {
      if (isMissing(t, language)) return
      const slow = gate()
      const upstream = await startUpstream(
        t,
        (seen) => void slow.promise.then(() => seen.res.end()),
      )
      const proxy = await startProxy(t, upstream.url, {
        leases: {},
        upstream: { responseTimeoutMs: 60_000 },
      })
      const other = new FencingClient(`http://127.0.0.1:${proxy.port}`)
      const first = await other.acquire({ scope: '/jobs/17', ttl: '10s' })
      const worker = await start(t, language, proxy.port)
      const waits = async () => (await proxy.metric('fencing_lease_renewals_total')) > 0
      await until(waits, 'a renewal of the first owner', 60_000)
      await first.release()
      await until(() => upstream.seen.length === 1, `${recipe} writes: ${worker.said}`, 60_000)
      const token = String(upstream.seen[0]?.headers['fencing-token'])
      assert.ok(BigInt(token) > BigInt(numberOf(first.token)))

      // Only renewals let the lease outlive its TTL.
      await delay(TTL_MS * 1.5)
      assert.equal(await holderToken(proxy.port), token, 'renewed')
      slow.open()
      assert.deepEqual(await worker.ended, [0, null], worker.said)
      assert.deepEqual(
        upstream.seen.map(({ url, body, headers }) => [url, body, headers['fencing-token']]),
        [1, 2, 3].map((step) => ['/jobs/17/state', `step ${step}`, token]),
      )
      assert.equal(await holderToken(proxy.port), undefined, 'given back')
    })

    test(`${recipe}: paused and overtaken, it stops, and nothing of it reaches the upstream`, async (t) => {
      if (isMissing(t, language)) return
      const slow = gate()
      const upstream = await startUpstream(
        t,
        (seen) => void slow.promise.then(() => seen.res.end()),
      )
      const proxy = await startProxy(t, upstream.url, { leases: {} })
      const worker = await start(t, language, proxy.port)
      await until(() => upstream.seen.length === 1, 'its first write', 60_000)
      await worker.pause()
      slow.open()
      const other = new FencingClient(`http://127.0.0.1:${proxy.port}`)
      const next = await other.acquire({ scope: '/jobs/17', ttl: '30s', wait: '20s' })
      await next.fetch('/jobs/17/state', { method: 'PUT', body: 'next' })
      worker.resume()
      const [code] = await worker.ended
      assert.notEqual(code, 0, worker.said)
      assert.deepEqual(
        upstream.seen.map(({ body }) => body),
        ['step 1', 'next'],
      )
      assert.equal(
        await holderToken(proxy.port),
        numberOf(next.token),
        'the new lease is untouched',
      )
      await next.release()
    })

    test(`${recipe}: a 409 of the API's own is no lost lease`, async (t) => {
      if (isMissing(t, language)) return
      const upstream = await startUpstream(t, ({ res }) => void res.writeHead(409).end('exists'))
      const proxy = await startProxy(t, upstream.url, { leases: {} })
      const worker = await start(t, language, proxy.port)
      assert.deepEqual(await worker.ended, [0, null], worker.said)
      assert.deepEqual(
        upstream.seen.map(({ body }) => body),
        ['step 1', 'step 2', 'step 3'],
      )
      assert.equal(await holderToken(proxy.port), undefined, 'given back')
    })

    if (language.wait === undefined) continue
    test(`${recipe}: without a sidecar, or while another has the lease, it says so in a line and exits with 1`, async (t) => {
      if (isMissing(t, language)) return
      const nowhere = await start(t, language, await freePort(), language.wait)
      assert.deepEqual(await nowhere.ended, [1, null])
      assert.match(nowhere.said, /^[^\n]*(failed|respon)[^\n]*\n$/)

      const upstream = await startUpstream(t)
      const { port } = await startProxy(t, upstream.url, { leases: {} })
      const other = await new FencingClient(`http://127.0.0.1:${port}`).acquire({
        scope: '/jobs/17',
      })
      const late = await start(t, language, port, language.wait)
      assert.deepEqual(await late.ended, [1, null])
      assert.match(late.said, /^[^\n]*(taken|another worker)[^\n]*\n$/)
      assert.equal(upstream.seen.length, 0)
      await other.release()
    })
  }
})

/** Skips the test if the language is not on this machine. In CI, it fails. */
function isMissing(t: TestContext, { commands, packages }: Language): boolean {
  const missing = commands.filter((command) => !isInstalled(command))
  if (missing.length === 0) return false
  const why = `${missing.join(', ')} not found`
  if (process.env['CI'] === 'true') {
    assert.fail(`${why}: apt-get install ${packages}`)
  }
  t.skip(why)
  return true
}
