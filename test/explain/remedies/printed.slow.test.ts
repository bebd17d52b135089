/**
 * Stages each cause whose remedy is a command, and types that command as it is printed, in another directory than the
 * proxy's. `status/follow.slow.test.ts` does so for the commands that add routes and begin to enforce.
 */
import assert from 'node:assert/strict'
import { mkdir, readFile, rm } from 'node:fs/promises'
import path from 'node:path'
import { test, type TestContext } from 'node:test'
import { commandLine } from '../../../src/base/command.ts'
import type { FileSettings } from '../../../src/config/config.ts'
import { CONDITIONS, remedyOf } from '../../../src/model/condition-kinds.ts'
import type { Advice } from '../../../src/explain/remedies/advice.ts'
import { REMEDIES, remedyFor } from '../../../src/explain/remedies/remedies.ts'
import type { Overview } from '../../../src/explain/views.ts'
import { quoted } from '../../../src/base/shell.ts'
import { openFile } from '../../../src/stores/sqlite/file.ts'
import { changeFormat } from '../../../src/stores/sqlite/format.ts'
import { closeStore } from '../../../src/stores/sqlite/offline.ts'
import { getJson } from '../../support/admin/ask.ts'
import { command } from '../../support/cli/console.ts'
import { stop } from '../../support/cli/operator.ts'
import { acquire, leased, release } from '../../support/lease/asks.ts'
import { filesIn } from '../../support/docs/pages.ts'
import { freePort } from '../../support/free-port.ts'
import { temporaryFolder } from '../../support/folder.ts'
import { until } from '../../support/poll.ts'
import { request, write } from '../../support/request.ts'
import { startUpstream } from '../../support/upstream.ts'
import { SHORT_WAITS, startProgram } from '../../support/program.ts'
import { PATIENT_CLOCK } from '../../support/threads.ts'
import { HOUR, MINUTE, stage, type Stage } from '../../support/explain/stage.ts'
import { openTerminal, printed, type Terminal } from './terminal.ts'

interface Staged {
  /** Keys of the table of remedies. */
  readonly causes?: readonly string[]
  /** The names of commands that are advised outside the table. */
  readonly others?: readonly string[]
}

const STAGED: Staged[] = []

/** The test fails unless `follow` types each command of its causes. */
function staging(
  name: string,
  staged: Staged,
  follow: (t: TestContext, terminal: Terminal) => Promise<void>,
): void {
  STAGED.push(staged)
  test(name, async (t) => {
    const terminal = await openTerminal(t)
    await follow(t, terminal)
    const { causes = [], others = [] } = staged
    const typed = terminal.typed.map(shapeOf)
    const missing = [...causes.flatMap(commandsOf), ...others].filter((one) => !typed.includes(one))
    assert.deepEqual(missing, [])
  })
}

/** The name and the flags of a command, but for those that say where the proxy is. */
function shapeOf(line: string): string {
  const words = /(?<=^fencing-proxy )(store )?\w+|(?<= )--(?!config|data|token)\w+/g
  return (line.match(words) ?? [line]).join(' ')
}

function commandsOf(cause: string): string[] {
  const launch = { run: ['fencing-proxy', 'run', '--url', 'URL'], tokenHeader: 'Fencing-Token' }
  const overview = { launch, routes: [{ route: '/**', declare: ['a'] }] } as unknown as Overview
  return ['', 'a']
    .flatMap(
      (scope): readonly Advice[] =>
        remedyOf(cause) ?? remedyFor(cause, { scope, route: '/**', overview }),
    )
    .flatMap(({ command, steps = [], cases = [] }) => [
      command,
      ...[...steps, ...cases.flatMap((each) => each.steps)].map((step) => step.command),
    ])
    .flatMap((line) => (line === undefined ? [] : shapeOf(commandLine(line))))
}

/** The built program. The paths of its file and its data have a space and a quote. */
async function deploy(t: TestContext, changes: Partial<FileSettings> = {}) {
  const api = await startUpstream(t)
  const folder = path.join(await temporaryFolder(t), "the proxy's files")
  await mkdir(folder)
  const settings = { ...SHORT_WAITS, ...changes }
  let running = await startProgram(t, api.url, { folder, settings })
  const problems = async () => {
    const { findings } = await getJson<Overview>(running, '/overview')
    return findings
      .filter(({ severity }) => severity !== 'note')
      .map((one) => (one.kind === 'condition' ? one.event : one.kind))
  }
  return {
    folder,
    get running() {
      return running
    },

    async send(token: string | number) {
      return (await write(running.port, token)).status
    },

    /** Waits for a finding or a condition, and returns what `status` prints. */
    async status(problem: string, ...flags: string[]) {
      await until(async () => (await problems()).includes(problem), problem)
      return (await command(['status', ...flags, '--config', running.file])).output
    },

    async restart(meanwhile?: () => unknown, withoutStore = false) {
      await stop(running)
      await meanwhile?.()
      running = await startProgram(t, api.url, { folder, settings, withoutStore })
    },

    async expectAllWell() {
      let found: string[] = []
      const hasEnded = async () => (found = await problems()).length === 0
      await until(hasEnded).catch(() => assert.deepEqual(found, []))
    },
  }
}

const RESUMED = { causes: ['marks_lost'] }

staging('lost marks: store resume', RESUMED, async (t, terminal) => {
  const proxy = await deploy(t)
  await proxy.send(42)
  await proxy.restart(() => rm(path.join(proxy.folder, 'fence.db')))
  const resume = printed(await proxy.status('marks_lost'), 'store resume')
  await proxy.restart(() => terminal.type(resume.replace(/N$/, '1')))
  assert.equal(await proxy.send(41), 409)
  assert.equal(await proxy.send('1.43'), 200)
  await proxy.expectAllWell()
})

type Deployed = Awaited<ReturnType<typeof deploy>>

/** The proxy that has waited for a store finds the new one by itself. */
async function assertFences(proxy: Deployed, stale: string, current: string): Promise<void> {
  await until(async () => (await proxy.send(current)) === 200)
  assert.equal(await proxy.send(stale), 409)
}

staging(
  'no store: store init, and later store resume',
  { causes: ['no_store'] },
  async (t, terminal) => {
    const proxy = await deploy(t)
    const loseStore = async () => {
      await proxy.restart(() => rm(path.join(proxy.folder, 'fence.db')), true)
      return proxy.status('store_failing')
    }
    await terminal.type(printed(await loseStore(), 'store init'))
    await assertFences(proxy, '41', '42')
    await terminal.type(printed(await loseStore(), 'store resume').replace(/N$/, '1'))
    await assertFences(proxy, '43', '1.1')
  },
)

for (const copy of ['backup', 'migrated'] as const) {
  staging(
    `a ${copy} file: restore, and later store resume`,
    { causes: [copy] },
    async (t, terminal) => {
      const proxy = await deploy(t)
      await proxy.send(42)
      const file = path.join(proxy.folder, 'fence.db')
      const markFile = async () => {
        await proxy.restart(() => {
          const { db } = openFile(file, false)
          changeFormat(db, { copy })
          closeStore(db)
        })
        return proxy.status('store_failing')
      }
      await terminal.type(printed(await markFile(), 'restore').replace('FILE', quoted(file)))
      await assertFences(proxy, '41', '43')
      await terminal.type(printed(await markFile(), 'store resume').replace(/N$/, '1'))
      await assertFences(proxy, '44', '1.1')
    },
  )
}

staging('a mark that is too high: reset', { causes: ['mark_too_high'] }, async (t, terminal) => {
  const proxy = await deploy(t)
  for (const token of [41, 1_798_400_000, 42, 43]) await proxy.send(token)
  const status = await proxy.status('mark_too_high', '--verbose')
  assert.match(await terminal.type(printed(status, 'show')), /1798400000/)
  await proxy.restart(() => terminal.type(printed(status, 'reset').replace('TOKEN', '44')))
  assert.equal(await proxy.send(43), 409)
  assert.equal(await proxy.send(44), 200)
  await proxy.expectAllWell()
})

const RESTORED = { causes: ['storeFileChanged'] }

staging('a deleted store file: backup and restore', RESTORED, async (t, terminal) => {
  const proxy = await deploy(t)
  await proxy.send(42)
  await rm(path.join(proxy.folder, 'fence.db'))
  const status = await proxy.status('store_warning')
  assert.match(
    status,
    /overwritten in place, .* --generation N in place of --current\..*\n.*has succeeded, stop/,
  )
  await terminal.type(printed(status, 'backup'))
  await proxy.restart(() => terminal.type(printed(status, 'restore')))
  assert.equal(await proxy.send(41), 409)
  assert.equal(await proxy.send(42), 200)
  await proxy.expectAllWell()
})

const RELOADED = { causes: ['configChanged', 'reloadFailed'] }

staging('a changed file, and a failed reload: reload', RELOADED, async (t, terminal) => {
  const proxy = await deploy(t)
  await proxy.send(42)
  await proxy.running.configure({ token: { max: '100' } })
  await terminal.type(printed(await proxy.status('config_changed'), 'reload'))
  assert.equal(await proxy.send(43), 200)
  assert.equal(await proxy.send(101), 400)
  await proxy.expectAllWell()

  await proxy.running.configure({ token: { max: 'many' } })
  await until(async () => (await proxy.status('config_changed')).includes('and has errors'))
  assert.match(await proxy.status('config_changed'), /errors, correct them first\. Then reload/)
  proxy.running.child.kill('SIGHUP')
  const reload = printed(await proxy.status('reload_failed'), 'reload')
  await proxy.running.configure({ token: { max: '200' } })
  await terminal.type(reload)
  assert.equal(await proxy.send(101), 200)
  await proxy.expectAllWell()
  assert.equal(await proxy.send(42), 409)
})

const NAME = { headers: { 'Fencing-Token-Scope': 'nightly' } }

const JOB = `(async () => {
  for (let i = 0; i < 5; i++) {
    const response = await fetch(process.argv[2] + '/jobs/17/state', { method: 'PUT' })
    console.log(response.status, await response.text())
  }
})()`

for (const hasLeases of [true, false]) {
  const name = `a job without a token: run, with ${hasLeases ? 'a lease' : 'its own token'}`
  staging(name, { causes: ['missing'] }, async (t, terminal) => {
    const port = await freePort()
    const proxy = await deploy(t, {
      listen: `127.0.0.1:${port}`,
      routes: [{ path: '/**', declare: ['nightly'] }],
      ...(hasLeases && { leases: {} }),
    })
    const lease = hasLeases ? await leased(port, { scope: 'nightly' }) : undefined
    const old = lease?.token ?? 41
    assert.equal((await write(port, old, NAME)).status, 200)
    if (lease !== undefined) await release(port, lease.lease)
    for (let i = 0; i < 12; i++) await request(port, { method: 'PUT', path: '/jobs/17/state' })

    const run = printed(await proxy.status('writes_refused'), 'run')
    await terminal.install('job', JOB)
    const output = await terminal.type(run.replace('TOKEN', '42').replace('COMMAND', 'job'))
    assert.equal(output, '200 done\n'.repeat(5))
    await proxy.expectAllWell()
    assert.equal((await write(port, old, NAME)).status, 409)
  })
}

/** Types the command that `line` advises, at the time of the stage. */
async function follow(it: Stage, terminal: Terminal, line: string, name: string) {
  return terminal.type(printed((await it.run(line)).text, name), Date.now())
}

staging(
  'a silent holder: show and release',
  { others: ['show', 'release'] },
  async (t, terminal) => {
    let skippedMs = 0
    const clock = { ...PATIENT_CLOCK, now: () => performance.now() + skippedMs }
    const it = await stage(t, { leases: {} }, {}, { clock })
    const dead = await leased(it.port, { scope: '/jobs/17', holder: "a's worker", ttl: '24h' })
    await it.send('PUT /jobs/17/state', dead.token)
    skippedMs = 3 * MINUTE
    it.pass(skippedMs)
    assert.equal((await acquire(it.port, { scope: '/jobs/17' })).status, 409)
    await it.expect('warning scopes_waiting')

    await terminal.type(printed(await follow(it, terminal, 'status', 'show'), 'release'))
    await it.expect()
    assert.equal((await it.send('PUT /jobs/17/state', dead.token)).status, 409)
    await leased(it.port, { scope: '/jobs/17' })
  },
)

// The other commands only look, so they end no finding. Each must show the evidence.

const STALE = { causes: ['stale', 'superseded'] }

staging('a former owner that goes on: history names it', STALE, async (t, terminal) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/state', 42)
  it.pass(2 * HOUR)
  await it.repeat(12, 'PUT /jobs/17/state', 41, '10.0.0.9')
  await it.expect('warning writes_refused')
  assert.match(await follow(it, terminal, 'status', 'history'), /stale_write.*10\.0\.0\.9/)
})

const TIMED_OUT = { causes: ['timed_out'] }

staging('a write that has timed out: history lists it', TIMED_OUT, async (t, terminal) => {
  const it = await stage(t, { upstream: { responseTimeout: '1s' } })
  await it.send('PUT /jobs/18/hang', 1)
  await it.reload({})
  await it.repeat(5, 'PUT /jobs/17/state', 42)
  assert.match(await follow(it, terminal, 'status', 'history'), /jobs\/18\/hang: the API timed out/)
})

const PRUNED = { causes: ['below_floor'] }

staging('tokens below the floor: history names their senders', PRUNED, async (t, terminal) => {
  const it = await stage(t)
  await it.send('PUT /jobs/17/state', 42)
  // A prune keeps the scopes that a running proxy has in use.
  await it.restart()
  it.pass(2 * HOUR)
  await it.send('PUT /jobs/19/state', 60)
  const prune = `fencing-proxy prune / --unused-for 1h --below 50 --data '${it.data}'`
  await terminal.type(prune, Date.now())
  assert.equal((await it.send('PUT /jobs/18/state', 7, '10.0.0.9')).status, 409)
  await it.expect('warning below_floor')
  assert.match(await follow(it, terminal, 'status', 'history'), /stale_write.*10\.0\.0\.9/)
})

const LATE = { causes: ['landed_late'] }

staging('a late write that was let through: history shows it', LATE, async (t, terminal) => {
  const it = await stage(t, {}, { observe: true })
  await it.send('PUT /jobs/17/state', 42)
  await it.send('PUT /jobs/17/state', 41, '10.0.0.9')
  for (const line of ['status', 'show /jobs/17'])
    assert.match(await follow(it, terminal, line, 'history'), /stale_write.*10\.0\.0\.9/)
})

const SHARED = { causes: ['other_scope'] }

staging('a write that another scope refused: history names that', SHARED, async (t, terminal) => {
  const it = await stage(t, { routes: [{ path: '/**', declare: ['backup', 'report'] }] })
  const send = (names: string, tokens: string) =>
    it.send('PUT /x', tokens, undefined, { headers: { 'Fencing-Token-Scope': names } })
  await send('backup, report', '5, 5')
  assert.equal((await send('backup, report', '5, 4')).status, 409)
  assert.match(await follow(it, terminal, 'show backup', 'history'), /report.*stale_write/)
})

staging(
  'writes that wait too long: scopes shows for what',
  { causes: ['busy'] },
  async (t, terminal) => {
    const it = await stage(t, { fence: { maxWaiting: 1 } })
    const old = it.send('PUT /jobs/17/hang', 41, '10.0.0.9')
    await until(() => it.api.seen.length === 1)
    const next = it.send('PUT /jobs/17/state', 42)
    await until(async () => (await it.overview()).busy[0]?.waiting === 1)
    await it.repeat(6, 'PUT /jobs/17/state', 42)
    assert.match(await follow(it, terminal, 'status', 'scopes'), /^\/jobs\/17 .*10\.0\.0\.9/m)
    it.api.seen[0]?.res.end()
    await Promise.all([old, next])
  },
)

staging('a long settle: unblock ends it', { others: ['unblock --yes'] }, async (t, terminal) => {
  const it = await stage(t, { fence: { settle: '1h' } })
  await it.send('PUT /jobs/17/status202', 41, '10.0.0.9')
  const next = it.send('PUT /jobs/17/state', 42)
  await until(async () => (await it.overview()).busy[0]?.waiting === 1)
  assert.match(await follow(it, terminal, 'show /jobs/17', 'unblock'), /ends in 5 s/)
  assert.equal((await next).status, 200)
})

test('every command of the advice is staged', async () => {
  const causes = [...REMEDIES.keys(), ...Object.keys(CONDITIONS)]
  assert.deepEqual(
    new Set(causes.filter((cause) => commandsOf(cause).length > 0)),
    new Set(STAGED.flatMap((staged) => staged.causes ?? [])),
  )

  const files = filesIn('src/explain', '.ts').filter((file) => !file.includes('/remedies/'))
  const sources = await Promise.all(files.map((file) => readFile(file, 'utf8')))
  const names = sources.join().match(/(?<=\bcommand(?:\(['`]|: \{ name: '))\w+/g) ?? []
  const staged = STAGED.flatMap(({ others = [] }) => others.map((one) => one.split(' ')[0]))
  assert.deepEqual(new Set(names), new Set(staged))
})
