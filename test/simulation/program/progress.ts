/** Checks that owners get through once the faults are over, and that harmless events do not hold them up. */
import { ANONYMOUS } from './api.ts'
import type { Ownership } from './checker.ts'
import type { Connection } from './client.ts'
import type { Slot } from './cluster.ts'
import { acquire, nextExternal, release, TRY, type Terms } from './ownership.ts'
import { put, sendWrite, subscribe, type WriteRequest } from './requests.ts'
import {
  bufferBytesOf,
  longestWaitMs,
  openStatusesOf,
  SCOPES,
  SLOWEST_RATE,
  type Scope,
} from './settings.ts'
import type { Simulation } from './simulation.ts'
import { FAULT, type Rule } from './trace.ts'
import { ENDS_AT, streamed } from './uploads.ts'

/** For the requests that workers have begun, an election, and the commits. */
const SLACK_MS = 5_000

/** The default of `takeoverTimeout` covers the longest wait, but is at least this. */
const LEAST_DEFAULT_TAKEOVER_MS = 30_000

/** How long a takeover may take if nothing blocks it. A lost notification costs up to a second. */
export const PROMPT_MS = 2_500

/** A stop waits one second for idle connections, and two for event streams. */
const PROMPT_STOP_MS = 4_000

/** The length that an interrupted upload announces. It is too long to be buffered where `buffer` is 0. */
const HALF_UPLOAD_BYTES = 20_000

/** The manual's longest wait under any settings of this history. */
export function documentedWaitMs(simulation: Simulation): number {
  const { fixed, cluster } = simulation
  const waitsMs = cluster.versions.map(({ limits }) => longestWaitMs(fixed, limits))
  return simulation.onSlowestClock(Math.max(...waitsMs))
}

/** What overdue writes can add to that. After a stop, the others add a margin for the drift of the clocks. */
export function overdueWaitMs(simulation: Simulation): number {
  return simulation.onSlowestClock(simulation.checker.leastWait.longestOverdueMs / SLOWEST_RATE)
}

const HOLDING_RELOADS = ['rename', 'addRoute', 'enforce'] as const

/** After a reload has renamed scopes or begun to enforce, older writes have `takeoverTimeout` before they are aborted. */
function renameWaitMs(simulation: Simulation): number {
  if (!HOLDING_RELOADS.some((feature) => simulation.has(feature))) return 0
  const timeoutsMs = simulation.cluster.versions.map(
    ({ limits }) => limits.takeoverTimeoutMs ?? LEAST_DEFAULT_TAKEOVER_MS,
  )
  const timeoutMs = simulation.onSlowestClock(Math.max(...timeoutsMs))
  return Math.max(timeoutMs, documentedWaitMs(simulation) + SLACK_MS)
}

/** A new owner of each scope tries again and again, from the moment at which the faults have ended. */
export async function checkRecovery(simulation: Simulation): Promise<void> {
  const { machine, random, trace, cluster } = simulation
  const longestTtlMs = simulation.onSlowestClock(simulation.longestTtlMs)
  const allowedMs =
    renameWaitMs(simulation) + documentedWaitMs(simulation) + SLACK_MS + longestTtlMs
  const began = machine.now
  const isInTime = () => machine.now < began + allowedMs + overdueWaitMs(simulation)
  const recoveries = SCOPES.map(async (scope) => {
    const attempts: string[] = []
    // Tries alone must get through as soon as requests that wait.
    const waits = scope === SCOPES[0] ? TRY : undefined
    while (isInTime()) {
      if (await takeOver(simulation, scope, random.pick(cluster.slots), attempts, put, waits)) break
      await machine.sleep(250)
    }
    const message = `no new owner of ${scope} got through in ${Math.round(machine.now - began)} ms`
    trace.check(6, isInTime(), message, ...attempts.slice(-4))
  })
  await Promise.all(recoveries)
}

/** Call it when no write is in flight or settling any more. */
export async function checkPromptness(simulation: Simulation): Promise<void> {
  const { machine, random, cluster, trace, fixed } = simulation
  for (const slot of cluster.slots) await expectPrompt(simulation, 6, slot, 'after the faults')
  const slot = random.pick(cluster.slots)

  if (
    simulation.uses('upload') &&
    !openStatusesOf(cluster.version.limits, ['jobs']).includes(401)
  ) {
    const write = (own: Ownership) => anonymousUpload(simulation, own)
    for (const scope of SCOPES) await takeOver(simulation, scope, slot, [], write)
    await expectPrompt(simulation, 6, slot, 'after an early 401')
  }

  if (simulation.uses('flood')) {
    trace.note(FAULT, `a client floods the observed route of replica ${slot.index}`)
    for (let batch = 0; batch < 70; batch++) await sendWrite(simulation, flood(batch), { slot })
    await expectPrompt(simulation, 12, slot, 'beside a flood of observed writes')
  }

  if (bufferBytesOf(cluster.version.limits) >= HALF_UPLOAD_BYTES) {
    const write = (own: Ownership) => halfUpload(simulation, own)
    for (const scope of SCOPES) await takeOver(simulation, scope, slot, [], write)
    await expectPrompt(simulation, 14, random.pick(cluster.slots), 'after half an upload')
  }

  // A new route takes its paths from `/**`, and so may rename scopes.
  const canAdd = cluster.version.extraRoute === undefined && !simulation.has('declared')
  if (canAdd && simulation.uses('addRoute')) {
    cluster.edit({ extraRoute: random.pick(['declare', 'scope']) })
    await cluster.reload(slot)
    await machine.sleep(1_000)
    await expectPrompt(simulation, 6, slot, 'while only one replica has a new route')
  }

  if (cluster.slots.length > 1 && simulation.has('leases') && simulation.uses('stop'))
    for (const each of cluster.slots) await checkRestart(simulation, each)

  if (simulation.uses('subscribers')) {
    for (let i = 0; i <= fixed.maxConnections; i++) void subscribe(simulation, slot, 60_000)
    await machine.sleep(100)
    await expectPrompt(simulation, 12, slot, 'beside subscribers')
    const delayMs = simulation.onSlowestClock(cluster.version.limits.shutdownDelayMs ?? 0)
    const began = machine.now + delayMs
    await cluster.stop(slot)
    const tookMs = Math.round(machine.now - began)
    trace.check(12, tookMs < PROMPT_STOP_MS, `subscribers made a stop last ${tookMs} ms`)
  }
}

/** While one replica restarts, no lease request at another fails: neither a short job's, nor one in a queue. */
async function checkRestart(simulation: Simulation, stopping: Slot): Promise<void> {
  const { machine, random, cluster, trace } = simulation
  const others = cluster.slots.filter((slot) => slot !== stopping) as [Slot, ...Slot[]]
  const job = async (scope: Scope, wait: string, work?: () => Promise<unknown>) => {
    const first = { name: simulation.name('lease'), askedAt: machine.now }
    const expect = (holds: boolean) =>
      trace.check(6, holds, `${first.name} failed in a rolling restart`, first.name)
    const lease = await acquire(simulation, scope, {
      first,
      slot: random.pick(others),
      ttl: '15s',
      wait,
    })
    expect('token' in lease)
    if (!('token' in lease)) return
    await work?.()
    expect((await release(simulation, lease, { slot: random.pick(others) })) === 204)
  }
  let isOver = false as boolean
  let queued: Promise<void> | undefined
  const restart = job('/jobs/1', '0s', async () => {
    queued = job('/jobs/1', '15s')
    await simulation.sleepUpTo(100)
    await cluster.stop(stopping)
    await cluster.start(stopping)
    await machine.sleep(100)
  }).finally(() => (isOver = true))
  while (!isOver) await job('/jobs/2', '0s')
  await Promise.all([restart, queued])
}

export async function expectPrompt(
  simulation: Simulation,
  rule: Rule,
  slot: Slot,
  when: string,
  scope = simulation.random.pick(SCOPES),
) {
  const { machine, trace } = simulation
  const attempts: string[] = []
  const began = machine.now
  const isThrough = await takeOver(simulation, scope, slot, attempts)
  const tookMs = Math.round(machine.now - began)
  const message = `${when}, a takeover ${isThrough ? 'took' : 'failed in'} ${tookMs} ms`
  trace.check(rule, isThrough && tookMs < PROMPT_MS, message, ...attempts)
}

/** An upload whose worker dies, or stalls. */
function halfUpload({ machine, random }: Simulation, own: Ownership): WriteRequest {
  const headers = { 'Content-Length': HALF_UPLOAD_BYTES, [ENDS_AT]: Infinity }
  const script = async (connection: Connection) => {
    await machine.sleep(500)
    if (random.chance(0.5)) connection.close()
  }
  return { ...put(own), headers, script, bytes: HALF_UPLOAD_BYTES }
}

/** Whether a new owner gets through. Adds the names of its requests to `attempts`. */
async function takeOver(
  simulation: Simulation,
  scope: Scope,
  slot: Slot,
  attempts: string[],
  write = put,
  waits: Terms = { wait: '2s' },
) {
  let own: Ownership
  if (simulation.has('external')) own = nextExternal(simulation, scope)
  else {
    const first = { name: simulation.name('lease'), askedAt: simulation.machine.now }
    attempts.push(first.name)
    const lease = await acquire(simulation, scope, { first, slot, ttl: '15s', ...waits })
    if (!('token' in lease)) return false
    own = lease
  }
  let response = await sendWrite(simulation, write(own), { slot })
  // With `takeoverTimeout: 0s`, a takeover from another replica gets a 503 first.
  for (let left = 4; left > 0 && response.result === 'busy'; left--) {
    await simulation.machine.sleep(400)
    response = await sendWrite(simulation, write(own), { slot })
  }
  attempts.push(response.name)
  await release(simulation, own, { slot })
  return response.result === 'accepted'
}

/** An upload that streams, and never ends. */
function anonymousUpload(simulation: Simulation, own: Ownership): WriteRequest {
  const headers = {
    'Content-Length': 100_000,
    [ENDS_AT]: Infinity,
    [ANONYMOUS]: 1,
    Authorization: undefined,
  }
  const request = { ...put(own), headers }
  return bufferBytesOf(simulation.cluster.version.limits) > 0
    ? streamed(simulation, request)
    : request
}

function flood(batch: number) {
  const scopes = Array.from({ length: 100 }, (_, i) => `/items/${100 * batch + i + 1}`)
  const headers = {
    'Fencing-Token-Scope': scopes.join(),
    'Fencing-Token': scopes.map(() => '9.1').join(),
  }
  return {
    line: 'POST /watched',
    headers,
    routes: ['watched'],
    owned: [],
    kind: 'unfenced',
  } as const
}
