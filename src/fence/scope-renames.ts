import { within, type Clock } from '../base/clock.ts'
import type { BarrierSettings, Barrier } from './barrier.ts'

/** A digest of how each route names its scopes, by route label. */
export type Digests = Readonly<Record<string, string>>

/**
 * Keeps the guarantee when a reload changes how routes name their scopes.
 *
 * Marks are stored by scope name. The fence cannot see that an old and a new name refer to the same
 * resource. So writes on a renamed route are held until all writes on removed or changed routes have
 * ended, and the other replicas know the new names.
 */
export class ScopeRenames {
  readonly #settings: () => BarrierSettings
  readonly #clock: Clock
  readonly #barrier: Pick<Barrier, 'abortRoutes'>
  /** The names in the current configuration. */
  #wanted: Digests
  /** The only names under which writes may be in flight. The other replicas know them. */
  #free: Digests
  /** The routes whose wanted name is not in `#free` yet. */
  #held: ReadonlySet<string> = new Set()
  #released: Promise<void> = Promise.resolve()
  #release: () => void = () => undefined
  /** By the label of the route. */
  readonly #writes = new Map<string, Writes>()

  constructor(
    digests: Digests,
    settings: () => BarrierSettings,
    clock: Clock,
    barrier: Pick<Barrier, 'abortRoutes'>,
  ) {
    this.#wanted = digests
    this.#free = digests
    this.#settings = settings
    this.#clock = clock
    this.#barrier = barrier
  }

  /** Counts a write, from before it is decided until `end`. Its route must not be held. */
  begin(route: string): void {
    const writes = this.#writes.get(route)
    if (writes === undefined)
      this.#writes.set(route, { inFlight: 1, settledAt: -Infinity, onNone: [] })
    else writes.inFlight++
  }

  /** The write may still take effect for `settleMs`. */
  end(route: string, settleMs = 0): void {
    const writes = this.#writes.get(route)
    if (writes === undefined || writes.inFlight === 0) throw new Error('a write ends once')
    if (settleMs > 0) writes.settledAt = Math.max(writes.settledAt, this.#clock.now() + settleMs)
    writes.inFlight--
    if (writes.inFlight > 0) return
    for (const resolve of writes.onNone.splice(0)) resolve()
  }

  /** Whether writes of the route have to wait for `released`. */
  holds(route: string): boolean {
    return this.#held.has(route)
  }

  /** Resolves to true when no route is held any more, or at the next reload; to false on timeout. */
  released(): Promise<boolean> {
    return within(this.#clock, this.#settings().takeoverTimeoutMs, this.#released)
  }

  /**
   * Applies a reload. From now on, writes may begin only under the new names. Returns the routes that
   * must wait for writes on removed or changed routes.
   *
   * `tell` announces the names. Other replicas take that as a guarantee that those writes have ended.
   */
  follow(digests: Digests, tell: () => Promise<void>): readonly string[] {
    const gone = changedIn(this.#free, digests)
    this.#wanted = digests
    this.#hold()
    void this.#change(digests, gone, tell)
    return gone.length === 0 ? [] : [...this.#held]
  }

  async #change(
    digests: Digests,
    gone: readonly string[],
    tell: () => Promise<void>,
  ): Promise<void> {
    await this.#endOf(gone, digests)
    if (this.#wanted !== digests) return
    const kept = Object.entries(this.#free).filter(([route, digest]) => digests[route] === digest)
    // Must precede `tell`: after it, no write may begin under an old name, even if a reload restores
    // it.
    this.#free = Object.fromEntries(kept)
    await tell()
    if (this.#wanted !== digests) return
    this.#free = digests
    this.#hold()
  }

  /** Recomputes the held routes, and wakes waiting writes so that they check again. */
  #hold(): void {
    this.#release()
    this.#held = new Set(changedIn(this.#wanted, this.#free))
    if (this.#held.size > 0) this.#released = new Promise((resolve) => (this.#release = resolve))
  }

  /**
   * Resolves when no write of `routes` is in flight or settling. Aborts them after `takeoverTimeout`,
   * because an open connection could otherwise block the held routes forever.
   */
  async #endOf(routes: readonly string[], digests: Digests): Promise<void> {
    const gone = new Set(routes)
    const abortIn = (ms: number) =>
      this.#clock.after(ms, () => {
        // A later reload may have restored the old names.
        if (this.#wanted !== digests) return
        this.#barrier.abortRoutes(gone)
        // Repeat for writes that are still waiting at the barrier.
        cancel = abortIn(ABORT_AGAIN_MS)
      })
    let cancel = abortIn(this.#settings().takeoverTimeoutMs)
    for (const route of routes) {
      const writes = this.#writes.get(route)
      if (writes === undefined || writes.inFlight === 0) continue
      await new Promise<void>((resolve) => writes.onNone.push(resolve))
    }
    cancel()
    const ends = routes.map((route) => this.#writes.get(route)?.settledAt ?? -Infinity)
    const settlingMs = Math.max(...ends) - this.#clock.now()
    if (settlingMs > 0) await new Promise<void>((resolve) => this.#clock.after(settlingMs, resolve))
  }
}

const ABORT_AGAIN_MS = 1_000

interface Writes {
  inFlight: number
  /** Until then, writes that have ended may still take effect. */
  settledAt: number
  /** Called when the last one has ended. */
  readonly onNone: (() => void)[]
}

/** The routes of `names` that `others` lack, or name differently. */
function changedIn(names: Digests, others: Digests): string[] {
  return Object.keys(names).filter((route) => names[route] !== others[route])
}
