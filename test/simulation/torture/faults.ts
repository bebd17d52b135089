import type { ChildProcess } from 'node:child_process'
import { setTimeout as delay } from 'node:timers/promises'
import type { FaultyDisk } from '../../support/faults/disk.ts'
import { now, type NewEvent } from './history.ts'
import type { Random } from '../../support/simulation/random.ts'
import type { ToRelay } from './relay.ts'
import { RESPONSE_TIMEOUT_MS, SESSION_TTL_MS, SETTLE_MS, type FaultName } from './settings.ts'
import type { LinkWeather } from './link.ts'
import type { Sidecar } from './sidecar.ts'
import type { ToStore } from './store.ts'

/** The parts that faults can hit. */
export interface Targets {
  readonly sidecars: readonly [Sidecar, ...Sidecar[]]
  readonly disk: FaultyDisk | undefined
  readonly workers: readonly [ChildProcess, ...ChildProcess[]]
  tellRelay(told: ToRelay): void
  /** Resolves when somebody takes a lease. */
  leaseTaken(): Promise<void>
  /** Kills the upstream and starts it again after a while. */
  restartUpstream(downMs: number): Promise<void>
  /** A new owner begins an upload through this sidecar that outlasts its session. Resolves soon after. */
  upload(through: number): Promise<void>
  /** Resolves when the store that the sidecars share has done it. */
  tellStore(told: ToStore): Promise<void>
}

interface Fault {
  /** Two faults of one place do not overlap. */
  readonly place: 'sidecar' | 'disk' | 'link' | 'store' | 'network' | 'upstream' | 'workers'
  /** Resolves when the fault is over and everything works again. */
  inflict(targets: Targets, random: Random): Promise<void>
}

/** How long a place is left alone after a fault, so that it is working when the next one comes. */
const REST_MS: Record<Fault['place'], readonly [number, number]> = {
  sidecar: [500, 3_000],
  disk: [1_000, 4_000],
  link: [100, 1_500],
  store: [3_000, 8_000],
  network: [500, 3_000],
  upstream: [1_000, 4_000],
  workers: [0, 500],
}

const WEATHER_MS = [200, 2 * RESPONSE_TIMEOUT_MS] as const

/** After this time, a silent sidecar is evicted. */
const EVICTED_AFTER_MS = SESSION_TTL_MS + RESPONSE_TIMEOUT_MS + SETTLE_MS

/** Too short for a session to end, or long enough for an eviction. */
function silenceMs(random: Random, short = 0.3): number {
  return random.chance(short)
    ? random.between(100, SESSION_TTL_MS)
    : random.between(EVICTED_AFTER_MS, 2 * EVICTED_AFTER_MS)
}

/** Something happens between one sidecar and the store. */
const ofLink = (weather: LinkWeather): Fault => ({
  place: 'link',
  async inflict({ sidecars, tellStore, upload }, random) {
    const of = random.between(0, sidecars.length - 1)
    if (random.chance(0.7)) await upload(of)
    // So that something is on its way.
    await tellStore({ do: 'link', of, weather: 'slow' })
    await delay(random.between(0, 300))
    await tellStore({ do: 'link', of, weather })
    await delay(silenceMs(random))
    await tellStore({ do: 'link', of, weather: 'fair' })
  },
})

const ofStore = (what: 'pause' | 'kill' | 'lose standby' | 'fail over'): Fault => ({
  place: 'store',
  // Nobody can work meanwhile.
  inflict: ({ tellStore }, random) => tellStore({ do: what, ms: silenceMs(random, 0.8) }),
})

/** Faults that hit a process or a place. Workers cause the others, together with a write. */
const FAULTS: Partial<Record<FaultName, Fault>> = {
  'pause-worker': {
    place: 'workers',
    async inflict({ workers }, random) {
      const worker = random.pick(workers)
      worker.kill('SIGSTOP')
      // Beyond any lease that it can have.
      await delay(random.between(500, 1_500))
      worker.kill('SIGCONT')
    },
  },
  'kill-sidecar': {
    place: 'sidecar',
    async inflict({ sidecars, leaseTaken }, random) {
      // The worst moment is while a new owner's first write is on its way.
      await Promise.race([leaseTaken(), delay(500)])
      await delay(random.between(0, random.pick([50, 150, 500])))
      await random.pick(sidecars).killAndStart()
    },
  },
  'stop-sidecar': {
    place: 'sidecar',
    inflict: ({ sidecars }, random) => random.pick(sidecars).stopAndStart(),
  },
  'pause-sidecar': {
    place: 'sidecar',
    async inflict({ sidecars, upload }, random) {
      const isOneOfMany = sidecars.length > 1
      const sidecar = random.pick(sidecars)
      if (isOneOfMany && random.chance(0.7)) await upload(sidecars.indexOf(sidecar))
      sidecar.pause()
      await delay(isOneOfMany ? silenceMs(random) : random.between(50, 1_500))
      sidecar.resume()
    },
  },
  'slow-disk': {
    place: 'disk',
    async inflict({ disk }, random) {
      disk?.fail({ slowFsyncMs: random.between(20, 300) })
      await delay(random.between(500, 2_000))
      disk?.heal()
    },
  },
  'failing-disk': {
    place: 'disk',
    async inflict({ disk }, random) {
      disk?.fail('eio-fsync')
      await delay(random.between(100, 800))
      disk?.heal()
    },
  },
  'full-disk': {
    place: 'disk',
    async inflict({ disk }, random) {
      disk?.fail('enospc-write')
      await delay(random.between(100, 800))
      disk?.heal()
    },
  },
  'slow-network': {
    place: 'network',
    async inflict({ tellRelay }, random) {
      tellRelay({ say: 'weather', weather: 'slow' })
      await delay(random.between(...WEATHER_MS))
      tellRelay({ say: 'weather', weather: 'fair' })
    },
  },
  'stall-network': {
    place: 'network',
    async inflict({ tellRelay }, random) {
      tellRelay({ say: 'weather', weather: 'still' })
      await delay(random.between(...WEATHER_MS))
      tellRelay({ say: 'weather', weather: 'fair' })
    },
  },
  'cut-network': {
    place: 'network',
    inflict({ tellRelay }) {
      tellRelay({ say: 'cut' })
      return Promise.resolve()
    },
  },
  'kill-upstream': {
    place: 'upstream',
    inflict: ({ restartUpstream }, random) => restartUpstream(random.between(0, 400)),
  },
  'slow-link': ofLink('slow'),
  'stall-link': ofLink('still'),
  'cut-link': ofLink('cut'),
  'late-link': ofLink('late'),
  'pause-store': ofStore('pause'),
  'kill-store': ofStore('kill'),
  'lose-standby': ofStore('lose standby'),
  'failover-store': ofStore('fail over'),
}

/** Causes the named faults at random moments, until the signal. Resolves when all are over. */
export async function inflictFaults(
  names: readonly FaultName[],
  targets: Targets,
  random: Random,
  append: (happened: NewEvent) => void,
  signal: AbortSignal,
): Promise<void> {
  const chosen = names.flatMap((name) => {
    const fault = FAULTS[name]
    return fault === undefined ? [] : [{ name, ...fault }]
  })
  const underway = new Map<Fault['place'], Promise<void>>()
  const untried = new Set(chosen.map(({ name }) => name))
  let failed: (error: unknown) => void = () => undefined
  const failure = new Promise<never>((_, reject) => (failed = reject))
  const rest = (ms: number) => delay(ms, undefined, { signal }).catch(() => undefined)
  const inflictAll = async () => {
    while (!signal.aborted) {
      await rest(random.between(50, 500))
      const possible = chosen.filter(({ place }) => !underway.has(place))
      // Faults that have not happened yet come first, so that a short run has them all.
      const fresh = possible.filter(({ name }) => untried.has(name))
      const [first, ...more] = fresh.length > 0 ? fresh : possible
      if (first === undefined || signal.aborted) continue
      const { name, place, inflict } = random.pick([first, ...more])
      untried.delete(name)
      append({ kind: 'fault', fault: name, does: 'begins' })
      const began = now()
      const over = inflict(targets, random)
        .then(() => append({ kind: 'fault', fault: name, does: 'ends' }))
        // On a slow machine, where a start takes long, no less of the time is left for work. While one
        // sidecar has lost the store, the others work.
        .then(() => {
          const least = place === 'link' ? 0 : now() - began
          return rest(Math.max(least, random.between(...REST_MS[place])))
        })
        .finally(() => underway.delete(place))
      over.catch(failed)
      underway.set(place, over)
    }
    await Promise.all(underway.values())
  }
  await Promise.race([inflictAll(), failure])
}
