/**
 * Checks `GET /overview` against what the API and the workers have seen. This is a short history of its own, because
 * the main one always has a route that observes, and an API that fails.
 *
 * The workers first run without any fault. Then each scene causes one kind of trouble, and ends it.
 */
import type { Finding } from '../../../src/admin/findings/finding.ts'
import type { Overview } from '../../../src/admin/views.ts'
import type { RecordFile } from '../../../src/telemetry/history/history.ts'
import type { Ownership } from './checker.ts'
import { call, type Connection } from './client.ts'
import type { Slot } from './cluster.ts'
import { end } from './faults.ts'
import type { Feature } from './features.ts'
import { SoundApi, WORK_MS } from './findings-api.ts'
import { acquire, nextExternal, release } from './ownership.ts'
import { put, sendWrite, type WriteRequest } from './requests.ts'
import { dataFolderOf, settingsOf } from './settings.ts'
import type { Simulation } from './simulation.ts'
import { FAULT, type Rule } from './trace.ts'
import { work } from './worker.ts'

/** A scene decides when a route observes, and a sound API ends its responses. The others only take time. */
export const NOT_IN_FINDINGS: readonly Feature[] = [
  'observe',
  'endless',
  'reads',
  'subscribers',
  'prune',
  'sqlite',
  'declared',
]

const SCOPE = '/jobs/1'

/** What the manual says. It is restated here, so that an error in `src/` cannot hide itself. */
const FAILURES_IN_A_ROW = 3
const REFUSALS_IN_A_ROW = 10
const SAVED_WITHIN_MS = 1_100

interface Stage {
  readonly simulation: Simulation
  readonly api: SoundApi
  /** The owner of `SCOPE`. */
  own: Ownership
  /** Reloads every replica, with the route of the drafts in this mode. */
  reload(mode?: 'observe'): Promise<void>
}

export async function playFindings(simulation: Simulation): Promise<void> {
  const { machine, random, cluster, trace, fixed } = simulation
  trace.note(FAULT, `the history of the findings has ${[...fixed.features].join(', ')}`)
  // A higher minimum would make many requests for a lease invalid.
  cluster.edit({ limits: { ...cluster.version.limits, minTtlMs: 100 } })
  trace.note(FAULT, `version 1 has ${JSON.stringify(cluster.version.limits)}`)
  let draftsMode: 'observe' | undefined
  cluster.settingsOf = (replica) => {
    const settings = settingsOf(fixed, cluster.version, replica)
    const routes = settings.routes?.map((route) => ({
      ...route,
      mode: route.path.startsWith('/drafts/') ? draftsMode : undefined,
    }))
    return { ...settings, routes }
  }
  cluster.records ??= recordsInMemory()
  const api = new SoundApi(simulation)
  for (const slot of cluster.slots) await cluster.start(slot)
  await runWithoutFaults(simulation)

  const reload = async (mode?: 'observe') => {
    draftsMode = mode
    for (const slot of cluster.slots) cluster.reload(slot)
    await machine.sleep(1_000)
  }
  const stage = { simulation, api, reload, own: await becomeOwner(simulation) }
  await expectHealth(stage)
  for (let left = 2; left > 0; left--) {
    await random.pick([outlastLimit, observeDisorder, failWrites, omitTokens])(stage)
    await expectHealth(stage)
  }
}

/** Like `history.db`, it outlasts a restart. */
function recordsInMemory(): RecordFile {
  const texts = new Map<string, string>()
  return {
    load: (name) => Promise.resolve(texts.get(name)),
    save: (name, text) => Promise.resolve(void texts.set(name, text)),
  }
}

async function runWithoutFaults(simulation: Simulation): Promise<void> {
  const { machine, checker, trace } = simulation
  const workers = [work(simulation), work(simulation)]
  for (let left = 2; left > 0; left--) {
    await machine.sleep(2_500)
    const { findings, name } = await ask(simulation)
    // The workers make mistakes.
    const refused = [...checker.writes.values()].filter(({ kind }) => kind === 'invalid')
    const isEarned = ({ kind }: Finding) =>
      kind === 'writes_refused' && refused.length >= REFUSALS_IN_A_ROW
    const alarms = findings.filter((one) => one.severity === 'action' && !isEarned(one))
    trace.check(20, alarms.length === 0, `without a fault: ${JSON.stringify(alarms)}`, name)
  }
  simulation.isCalm = true
  await Promise.all(workers)
  while ([...checker.writes.values()].some(({ response }) => response === undefined))
    await machine.sleep(500)
}

// The scenes

async function outlastLimit(stage: Stage): Promise<void> {
  const { simulation } = stage
  const { cluster, machine, random } = simulation
  const { limits } = cluster.version
  const { responseTimeoutMs } = limits
  const settleMs = limits.routeSettleMs.jobs ?? limits.settleMs
  const workMs = Math.min(settleMs ?? Infinity, responseTimeoutMs) + random.pick([20, 1_000])
  const { name } = await sendWrite(simulation, taking(workMs, put(stage.own)))
  // The proxy cannot see how long the API works on after `responseTimeout`.
  if (settleMs !== undefined && settleMs >= responseTimeoutMs) return
  // Later successes do not refute the evidence.
  await writeEverywhere(stage)
  const kind = settleMs === undefined ? 'response_timeout' : 'settle_too_short'
  await expectFinding(simulation, 18, kind, name)

  await machine.sleep(workMs)
  const routeSettleMs = { ...limits.routeSettleMs, jobs: settleMs && workMs + 100 }
  cluster.edit({
    limits: { ...limits, routeSettleMs, responseTimeoutMs: workMs + 100 + responseTimeoutMs },
  })
  await stage.reload()
}

async function observeDisorder(stage: Stage): Promise<void> {
  const { simulation, api, own: older } = stage
  const { machine, random, cluster } = simulation
  await stage.reload('observe')
  const slot = random.pick(cluster.slots)
  const draft = (own: Ownership, more?: Partial<WriteRequest>) =>
    sendWrite(
      simulation,
      { line: 'PUT /drafts/1/x', routes: ['drafts'], owned: [own], kind: 'unfenced', ...more },
      { slot },
    )
  const script = async (connection: Connection) => {
    connection.send('1\r\na\r\n')
    await machine.sleep(1_000)
    connection.send('0\r\n\r\n')
  }
  const upload = draft(older, { headers: { 'Transfer-Encoding': 'chunked' }, script })
  await machine.sleep(random.pick([100, 100, 4_000]))
  await release(simulation, older)
  stage.own = await becomeOwner(simulation)
  const newer = await draft(stage.own)
  const { name } = await upload
  await machine.sleep(100)
  const late = await draft(older)
  await machine.sleep(100)
  if (api.overlapping.has(newer.name))
    await expectFinding(simulation, 18, 'writes_overlapped', name, newer.name)
  if (api.late.has(late.name))
    await expectFinding(simulation, 18, 'stale_forwarded', newer.name, late.name)
  await stage.reload()
}

async function failWrites({ simulation, api, own }: Stage): Promise<void> {
  const failure = simulation.random.pick(['status', 'reset', 'down'] as const)
  simulation.trace.note(FAULT, `the API fails: ${failure}`)
  api.fail(failure)
  await simulation.machine.sleep(10)
  const names = await repeat(simulation, FAILURES_IN_A_ROW, taking(0, put(own)))
  const kind = failure === 'down' ? 'api_unreachable' : 'writes_failing'
  await expectFinding(simulation, 19, kind, ...names)
  api.recover()
}

async function omitTokens({ simulation, own }: Stage): Promise<void> {
  const request = { ...put(own), owned: [], kind: 'invalid' } as const
  const names = await repeat(simulation, REFUSALS_IN_A_ROW - 1, request)
  const { findings, name } = await ask(simulation)
  const isQuiet = findings.every(({ severity }) => severity !== 'action')
  simulation.trace.check(20, isQuiet, `after a few refusals: ${describe(findings)}`, name)
  names.push(...(await repeat(simulation, 1, request)))
  await expectFinding(simulation, 19, 'writes_refused', ...names)
}

// The checks

/** The finding needs action, whichever replica is asked, and after a restart too. */
async function expectFinding(
  simulation: Simulation,
  rule: Rule,
  kind: Finding['kind'],
  ...writes: string[]
): Promise<void> {
  const { machine, random, cluster, trace, fixed } = simulation
  if (random.chance(0.2)) {
    const slot = random.pick(cluster.slots)
    const how = random.pick(['kill', 'stop'] as const)
    if (how === 'kill') await machine.sleep(SAVED_WITHIN_MS)
    await end(simulation, slot, how)
    await cluster.start(slot)
    // The others notice it, and evict its earlier session.
    await machine.sleep(2 * fixed.sessionTtlMs + 1_000)
  }
  const { findings, name } = await ask(simulation)
  const isFound = findings.some((one) => one.kind === kind && one.severity === 'action')
  trace.check(rule, isFound, `${kind} is not among ${describe(findings)}`, name, ...writes)
}

/** The trouble is over, and writes get through. */
async function expectHealth(stage: Stage): Promise<void> {
  await writeEverywhere(stage)
  const { findings, name } = await ask(stage.simulation)
  const problems = findings.filter((one) => one.severity !== 'note' && !isAboutWaits(one))
  const message = `although all is well: ${JSON.stringify(problems)}`
  stage.simulation.trace.check(20, problems.length === 0, message, name)
}

/** Waits after a crash end by themselves. No scene writes to a route that only the first workers have waited for. */
function isAboutWaits(finding: Finding): boolean {
  if (finding.severity === 'action') return false
  if (finding.kind === 'writes_refused') return finding.reason === 'busy'
  return finding.kind === 'settling_after_restart'
}

async function ask(simulation: Simulation) {
  const { machine, random, cluster, trace } = simulation
  const name = simulation.name('status')
  const { index } = random.pick(cluster.slots)
  const to = `${dataFolderOf(index)}/admin.sock`
  const { status, body } = await call(machine, { to, line: 'GET /overview', patienceMs: 10_000 })
  if (status !== 200) throw new Error(`GET /overview has failed with ${status}: ${body}`)
  const { findings } = JSON.parse(body) as Overview
  trace.note(name, `replica ${index} finds ${describe(findings)}`)
  return { findings, name }
}

function describe(findings: readonly Finding[]): string {
  return `[${findings.map(({ severity, kind }) => `${severity} ${kind}`).join(', ')}]`
}

// The workers

async function becomeOwner(simulation: Simulation): Promise<Ownership> {
  if (simulation.has('external')) return nextExternal(simulation, SCOPE)
  for (;;) {
    const lease = await acquire(simulation, SCOPE, { ttl: '15s', wait: '3s' })
    if ('token' in lease) return lease
    await simulation.machine.sleep(250)
  }
}

/** The owner writes to each route of its scope at each replica, which ends all their streaks. */
async function writeEverywhere({ simulation, own }: Stage): Promise<void> {
  const { cluster, machine } = simulation
  const draft = { line: 'PUT /drafts/1/x', routes: ['drafts'], owned: [own] } as const
  const succeeds = async (request: WriteRequest, slot: Slot) =>
    (await sendWrite(simulation, taking(0, request), { slot })).status === 204
  for (const slot of cluster.slots) {
    for (const request of [draft, put(own)])
      while (!(await succeeds(request, slot))) await machine.sleep(500)
  }
}

/** Returns the names of the writes. */
async function repeat(simulation: Simulation, count: number, request: WriteRequest) {
  const names: string[] = []
  while (names.length < count) names.push((await sendWrite(simulation, request)).name)
  return names
}

function taking(workMs: number, request: WriteRequest): WriteRequest {
  return { ...request, headers: { [WORK_MS]: workMs } }
}
