/**
 * The session of 1.0.4 does not say that it observes, and a replica with a new data directory has
 * no saved routes that would. So this asks the replicas of 1.0.4 for their modes. If one observes,
 * the enforcing routes refuse writes until the last of them has gone, and then wait as after a crash.
 */
import type { PeerClient } from '../admin/peers/client.ts'
import type { Clock } from '../base/clock.ts'
import type { Config, Route } from '../config/config.ts'
import type { Replica } from '../core/fence/replica/replica.ts'
import type { ScopeRenames } from '../core/fence/scope-renames.ts'
import {
  differingSettings,
  fencingSettingsOf,
  type FencingDigests,
} from '../explain/routes/fencing-settings.ts'
import type { Conditions } from '../model/conditions.ts'
import type { Hold } from '../model/hold.ts'
import { enforces, enforcesNothing } from '../model/scope-naming.ts'
import type { LiveSettings, Snapshot } from './settings.ts'

interface Dependencies {
  readonly replica: Replica
  readonly renames: ScopeRenames
  readonly settings: LiveSettings
  readonly clock: Clock
  readonly conditions: Conditions
  readonly peerClient: PeerClient | undefined
}

const ASK_EVERY_MS = 2_000

const WAITING =
  'enforcing routes refuse writes until no replica of 1.0.4 runs, because one may forward them without fencing'

const REFUSAL = {
  refusal: 'unavailable',
  detail:
    'A replica of 1.0.4 may forward writes without fencing. Nothing was forwarded. Try again when every replica has been upgraded.',
} as const

export class OlderTrials {
  readonly #dependencies: Dependencies
  #state: 'alone' | 'asking' | 'watching' | 'trial' | 'stopped' = 'alone'
  #asked = Promise.resolve()
  #cancelTimer: () => void = () => undefined

  /** Construct it before the replica starts. */
  constructor(dependencies: Dependencies) {
    const { replica } = (this.#dependencies = dependencies)
    replica.onSessionsChanged(() => {
      if (replica.status.olderReplicas.length === 0) this.#end('alone')
      else if (this.#state === 'alone') {
        this.#state = 'asking'
        this.#asked = this.#ask()
      }
    })
  }

  /** The hold on a write to these routes, or without them on a grant. The first reply is awaited. */
  holdOf(routes?: readonly string[]): Hold | undefined {
    if (this.#state !== 'asking' && this.#state !== 'trial') return undefined
    const { announced } = this.#dependencies.settings.current
    const labels = routes ?? Object.keys(announced.names)
    if (!labels.some((route) => enforces(announced, route))) return undefined
    const whenAsked = () => this.#asked.then(() => true)
    return { ...REFUSAL, whenReleased: this.#state === 'asking' ? whenAsked : undefined }
  }

  /** Call it before the session ends, so that the session passes the wait on to the next run. */
  stop(): void {
    this.#end('stopped')
  }

  async #ask(): Promise<void> {
    const { peerClient, replica, settings, conditions, clock } = this.#dependencies
    const older = replica.status.olderReplicas
    const { replies = [] } = (await peerClient?.ask('report', undefined)) ?? {}
    if (this.#state !== 'asking' && this.#state !== 'watching') return
    const isTrial = replies.some(({ replica: address, response }) => {
      // Releases before 1.0.4 may lack the digests.
      const digests = (response as Partial<typeof response>).fencing?.digests ?? {}
      return older.includes(address) && mayFenceLess(digests, settings.current)
    })
    this.#cancelTimer()
    this.#state = isTrial ? 'trial' : 'watching'
    if (isTrial)
      conditions.raise('routesWaiting', { event: 'routes_waiting' }, WAITING, { subject: WAITING })
    else this.#cancelTimer = clock.after(ASK_EVERY_MS, () => void this.#ask())
  }

  #end(next: 'alone' | 'stopped'): void {
    const { renames, settings, conditions } = this.#dependencies
    const ended = this.#state
    if (ended === 'stopped') return
    this.#state = next
    this.#cancelTimer()
    if (ended !== 'trial') return
    conditions.clear('routesWaiting', WAITING)
    renames.awaitUnknownWrites(settings.current.announced.settleMs, 'unfenced')
  }
}

/** Whether a replica with these digests alone has `--observe`, or may not enforce a route that does here. */
function mayFenceLess(digests: FencingDigests, { config, fencing, announced }: Snapshot): boolean {
  if (enforcesNothing(announced)) return false
  const differing = differingSettings(fencing.digests, digests)
  const equals = (name: string, changes: Partial<Config>) =>
    digests[name] === fencingSettingsOf({ ...config, ...changes }, 0).digests[name]
  const flag = { unmatchedWrites: 'pass', observe: { unmatchedWrites: 'reject' } } as const
  if (differing.includes('unmatchedWrites') && equals('unmatchedWrites', flag)) return true
  // A digest shows no direction. So try whether only the routes that do not enforce here differ.
  const isHarmless = (routes: Route[]) => equals('routes.mode', { routes })
  return differing.includes('routes.mode') && !variantsOf(config.routes).some(isHarmless)
}

/** The routes with each choice of a mode for those that observe, and for those that pass. */
function variantsOf(routes: readonly Route[]): Route[][] {
  const modes = ['enforce', 'observe', 'pass'] as const
  const choices = modes.flatMap((observe) =>
    modes.map((pass) => ({ enforce: 'enforce' as const, observe, pass })),
  )
  return choices.map((choice) => routes.map((route) => ({ ...route, mode: choice[route.mode] })))
}
