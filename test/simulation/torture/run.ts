import type { ChildProcess } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import path from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import {
  createFaultyDisk,
  noFaultyDisk,
  type DiskFault,
  type FaultyDisk,
} from '../../support/faults/disk.ts'
import type { FromUpstream } from './upstream.ts'
import { check, countBeyondSettle, type Promised, type Violation } from './checker.ts'
import { Client, plainWrite } from './client.ts'
import { inflictFaults } from './faults.ts'
import { appendTo, HistoryReader, now, type NewEvent, type Happening } from './history.ts'
import { LeaseSource } from './leases.ts'
import {
  cleanUp,
  cleanUpAtExit,
  createFolder,
  isRunning,
  kill,
  reservePort,
  startPart,
} from './processes.ts'
import { GROUPS, PRUNE_AFTER_MS } from './pruning.ts'
import { Random } from '../../support/simulation/random.ts'
import type { ToRelay } from './relay.ts'
import {
  LEASE_MS,
  LONGEST_SETTLE_MS,
  RESPONSE_TIMEOUT_MS,
  SETTLE_MS,
  SHARED_TIMEOUTS,
  SILENCE_SECONDS,
  TIMEOUTS,
  type FaultName,
  type Grantor,
  type StoreName,
} from './settings.ts'
import { SidecarLeases } from './sidecar-leases.ts'
import { Sidecar, Stuck } from './sidecar.ts'
import { startStore } from './start-store.ts'
import type { Readable } from './thief.ts'
import type { LeaseResponse, Task, ToStarter } from './worker.ts'
import { holdsWithin } from '../../support/poll.ts'

export interface Options {
  readonly seconds: number
  readonly seed: number
  readonly workers: number
  readonly scopes: number
  readonly faults: readonly FaultName[]
  readonly leases: Grantor
  /** Whether the sidecars prune. `scopes` is then the size of each group. */
  readonly prunes?: boolean
  readonly store: StoreName
  /** How many sidecars. More than one need a store that they can share. */
  readonly replicas: number
  /** Ends the run before `seconds` have passed. */
  readonly isEnough?: (happenings: readonly Happening[]) => boolean
  /** How often the history is checked while the run goes on. */
  readonly checkEverySeconds: number
}

export interface Outcome {
  readonly happenings: readonly Happening[]
  readonly violation: Violation | undefined
  /** Writes that were applied after `settle` had passed, because the machine was too busy. */
  readonly beyondSettle: number
  /** The folder with the history and the sidecar's log. It is kept after a violation only. */
  readonly folder: string | undefined
}

const PROMISED = { settleMs: SETTLE_MS, responseTimeoutMs: RESPONSE_TIMEOUT_MS }

/** Runs until the end or the first violation. Reports its progress to `watch`. */
export async function run(
  options: Options,
  watch: (happenings: readonly Happening[]) => void = () => undefined,
): Promise<Outcome> {
  const folder = createFolder()
  const history = path.join(folder.path, 'history.jsonl')
  const append = appendTo(history)
  const promised: Promised = {
    ...PROMISED,
    isShared: options.store !== 'sqlite',
    pruneAfterMs: options.prunes ? PRUNE_AFTER_MS : undefined,
  }
  const reader = new HistoryReader(history)
  const world = await createWorld(options, folder.path, history, append)
  let violation: Violation | undefined
  try {
    violation = await Promise.race([watched(options, promised, reader, world, watch), world.failed])
    if (violation === undefined) {
      await Promise.race([conclude(options, world, append), world.failed])
    }
  } catch (error) {
    if (!(error instanceof Stuck)) throw error
    append({ kind: 'stuck', why: error.message })
  } finally {
    await world.end()
  }
  const happenings = reader.happenings()
  violation ??= check(happenings, promised)
  const isKept = violation !== undefined
  if (isKept) folder.keep()
  else folder.remove()
  return {
    happenings,
    violation,
    beyondSettle: countBeyondSettle(happenings, promised),
    folder: isKept ? folder.path : undefined,
  }
}

/** Checks the history while the faults and the workers go on. */
async function watched(
  { seconds, checkEverySeconds, isEnough }: Options,
  promised: Promised,
  reader: HistoryReader,
  world: World,
  watch: (happenings: readonly Happening[]) => void,
): Promise<Violation | undefined> {
  const over = new AbortController()
  const faults = world.inflictFaults(over.signal)
  const end = now() + seconds * 1_000
  let violation: Violation | undefined
  try {
    while (violation === undefined && now() < end) {
      await Promise.race([delay(Math.min(checkEverySeconds * 1_000, end - now())), faults])
      const happenings = reader.happenings()
      watch(happenings)
      violation = check(happenings, promised)
      if (isEnough?.(happenings) === true) break
    }
  } finally {
    over.abort()
    // Wait until the faults have ended, so that they restart nothing later.
    await faults.catch(() => undefined)
  }
  if (violation === undefined) await faults
  return violation
}

/** The faults are over. Stops the workers, and checks that every scope goes on and that nothing is left. */
async function conclude(
  { workers }: Options,
  world: World,
  append: (happened: NewEvent) => void,
): Promise<void> {
  append({ kind: 'calm' })
  for (const worker of world.workers) worker.send('stop')
  const limit = (SILENCE_SECONDS + 3) * 1_000
  if (!(await holdsWithin(limit, () => world.workers.every((worker) => !isRunning(worker))))) {
    const left = world.workers.filter(isRunning).length
    append({ kind: 'stuck', why: `${left} of ${workers} workers have writes that do not end` })
    return
  }
  for (const scope of world.scopes) {
    if (await world.getsOn(scope)) continue
    append({ kind: 'stuck', scope, why: `a new owner of ${scope} is not let through` })
    return
  }
  for (const sidecar of world.sidecars) {
    if (!(await holdsWithin(LONGEST_SETTLE_MS + 5_000, () => sidecar.isIdle()))) {
      append({ kind: 'stuck', why: 'something stays in flight, waiting or settling' })
      return
    }
    if (await sidecar.stop()) continue
    append({ kind: 'stuck', why: 'with nothing in flight, the sidecar does not stop cleanly' })
    return
  }
}

type World = Awaited<ReturnType<typeof createWorld>>

/** Starts all processes of a run. */
async function createWorld(
  options: Options,
  folder: string,
  history: string,
  append: (happened: NewEvent) => void,
) {
  const random = new Random(options.seed)
  const { prunes = false } = options
  const length = options.scopes * (prunes ? GROUPS : 1)
  const scopes = nonEmpty(Array.from({ length }, (_, i) => `/jobs/${i + 1}`))
  const upstreamPort = await reservePort()
  const leases = new LeaseSource(new Random(random.seed()), append)
  const hasDisk = options.store === 'sqlite' && noFaultyDisk === false
  const disk = hasDisk ? remembering(createFaultyDisk(DISK_WORD)) : undefined
  if (disk !== undefined) cleanUpAtExit(disk.remove)
  let fail: (error: Error) => void = () => undefined
  /** Rejects if a part of the test itself fails. The run then proves nothing. */
  const failed = new Promise<never>((_, reject) => (fail = reject))
  failed.catch(() => undefined)
  const start = (script: string, ...args: string[]) => startPart(script, args, fail)
  const store =
    options.store === 'sqlite' ? undefined : await startStore(options, random.seed(), failed, fail)
  const relay = start('relay.js', history, String(upstreamPort), String(random.seed()))
  const tellRelay = (told: ToRelay) => void relay.send(told)

  /** Writes that have not begun at the upstream, and somebody waits for that. */
  const unbegun = new Set<string>()
  let upstream: ChildProcess | undefined
  const startUpstream = async () => {
    upstream = start('upstream.js', history)
    upstream.on('message', (said: FromUpstream) => {
      if ('begun' in said) unbegun.delete(said.begun)
    })
    const told = once(upstream, 'message') as Promise<[{ port: number }]>
    const [{ port }] = await Promise.race([told, failed])
    tellRelay({ say: 'upstream', port })
  }
  await startUpstream()
  const restartUpstream = async (downMs: number) => {
    if (upstream !== undefined) await kill(upstream)
    tellRelay({ say: 'upstream', port: undefined })
    await delay(downMs)
    await startUpstream()
  }

  const { PATH } = process.env
  const { LD_PRELOAD, DISK_FAULT_CONTROL, DISK_FAULT_WORD } = disk?.env ?? {}
  // The environment may have settings for another sidecar.
  const env = { PATH, LD_PRELOAD, DISK_FAULT_CONTROL, DISK_FAULT_WORD }
  const diskFailedSince = (at: number) => disk?.failedSince(at) ?? false
  const grantor = options.leases
  const timeouts = store === undefined ? TIMEOUTS : SHARED_TIMEOUTS
  const common = {
    folder,
    timeouts,
    diskWord: DISK_WORD,
    env,
    upstreamPort,
    grantor,
    prunes,
    diskFailedSince,
  }
  const build = async (i: number) => {
    const which = options.replicas > 1 ? i + 1 : undefined
    const ports = { port: await reservePort(), adminPort: await reservePort() }
    const place = { ...common, ...ports, which, store: store?.settings[i] }
    return { ...ports, sidecar: new Sidecar(place, append) }
  }
  const built = nonEmpty(
    await Promise.all(Array.from({ length: options.replicas }, (_, i) => build(i))),
  )
  const sidecars = nonEmpty(built.map(({ sidecar }) => sidecar))
  const ports = nonEmpty(built.map(({ port }) => port))
  const readable: Readable = {
    ports,
    adminPorts: nonEmpty(built.map(({ adminPort }) => adminPort)),
    logs: nonEmpty(sidecars.map(({ log }) => log)),
  }
  await Promise.all(sidecars.map((sidecar) => sidecar.start()))
  // The chosen sidecar may be down.
  const readMarks = () =>
    void random
      .pick(sidecars)
      .readMarks()
      .catch(() => undefined)
  const markReader = prunes ? setInterval(readMarks, 500) : undefined

  const taken = new EventEmitter()
  const startWorker = (name: string) => {
    const { faults } = options
    const task: Task = {
      name,
      seed: random.seed(),
      ports,
      readable,
      scopes,
      faults,
      leases: grantor,
      prunes,
      history,
    }
    const worker = start('worker.js', JSON.stringify(task))
    const respond = (token: string | undefined) =>
      worker.send((token === undefined ? {} : { token }) satisfies LeaseResponse)
    worker.on('message', (said: ToStarter) => {
      if (said.say === 'taken') taken.emit('lease')
      else if (said.say === 'gone') leases.release(said.scope, said.token)
      else respond(leases.take(said.scope, name))
    })
    return worker
  }
  const workers = nonEmpty(
    Array.from({ length: options.workers }, (_, i) => startWorker(`worker-${i + 1}`)),
  )
  const leaseTaken = async () => {
    await once(taken, 'lease')
  }
  const tellStore = store?.tell ?? (() => Promise.reject(new Error('nobody shares the store')))
  const uploader = new Client(append)
  const uploadLeases = new SidecarLeases(() => random.pick(ports), 'upload', append)
  let uploads = 0
  const upload = async (through: number) => {
    const scope = random.pick(scopes)
    const id = `upload-${++uploads}`
    const token =
      grantor === 'outside'
        ? leases.seize(scope, id)
        : await uploadLeases.take(scope, LEASE_MS, 4 * LEASE_MS)
    if (token === undefined) return
    unbegun.add(id)
    const plain = plainWrite(ports[through] ?? ports[0], id, scope, token)
    void uploader.write({ ...plain, ...LONG_UPLOAD })
    await holdsWithin(2_000, () => !unbegun.has(id))
    unbegun.delete(id)
  }
  const targets = {
    sidecars,
    disk,
    workers,
    tellRelay,
    restartUpstream,
    leaseTaken,
    upload,
    tellStore,
  }

  return {
    failed,
    sidecars,
    workers,
    scopes,
    inflictFaults: (signal: AbortSignal) =>
      inflictFaults(options.faults, targets, new Random(random.seed()), append, signal),
    /** Whether a new owner of the scope can write. */
    async getsOn(scope: string): Promise<boolean> {
      const port = random.pick(ports)
      const client = new Client(append)
      const own = new SidecarLeases(() => port, `last-${scope}`, append)
      let token = grantor === 'outside' ? leases.seize(scope, 'last') : undefined
      let tries = 0
      const getsThrough = async () => {
        token ??= await own.take(scope, PROGRESS_WITHIN_MS, 1_000)
        if (token === undefined) return false
        const told = await client.write(plainWrite(port, `last-${scope}-${++tries}`, scope, token))
        return told?.status === 200
      }
      const gotThrough = await holdsWithin(PROGRESS_WITHIN_MS, getsThrough)
      client.close()
      own.close()
      return gotThrough
    },
    async end() {
      clearInterval(markReader)
      for (const worker of workers) await kill(worker)
      for (const sidecar of sidecars) await sidecar.kill()
      for (const part of [relay, upstream]) if (part !== undefined) await kill(part)
      uploader.close()
      uploadLeases.close()
      await store?.end()
      if (disk !== undefined) cleanUp(disk.remove)
    },
  }
}

const DISK_WORD = 'faulty'

/** The disk of the store, which records when it failed. */
function remembering(disk: FaultyDisk) {
  let isFailing = false
  let healed = -Infinity
  return {
    ...disk,
    fail(fault: DiskFault) {
      isFailing = true
      disk.fail(fault)
    },
    heal() {
      disk.heal()
      isFailing = false
      healed = now()
    },
    failedSince: (at: number) => isFailing || healed >= at,
  }
}

const PROGRESS_WITHIN_MS = LONGEST_SETTLE_MS + 10_000

/** Takes 6 seconds. Chunked, or the sidecar would collect it first. */
const LONG_UPLOAD = {
  parts: Array<number>(60).fill(100),
  pauseMs: 100,
  chunked: true,
  faults: ['long upload'],
}

export function nonEmpty<T>(list: readonly T[]): readonly [T, ...T[]] {
  const [first, ...more] = list
  if (first === undefined) throw new Error('at least one is needed')
  return [first, ...more]
}
