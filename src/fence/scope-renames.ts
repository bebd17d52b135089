import { within, type Clock } from '../base/clock.ts'
import type { BarrierSettings, Barrier } from './barrier.ts'

/** How each route names its scopes: a digest by the label of the route. */
export type Digests = Readonly<Record<string, string>>

/**
 * The names that scopes may have, and how many writes each route has under way.
 *
 * Marks belong to names. If the configuration is read again and names the scopes of a route differently,
 * the fence cannot see that a write under the new name and one under the old name lead to the same
 * resource. So the writes of such a route are held until every write on a route that is gone or changed
 * has ended, and until the other replicas know the new names.
 */
export class ScopeRenames {
  readonly #settings: () => BarrierSettings
  readonly #clock: Clock
  readonly #barrier: Pick<Barrier, 'cutRoutes'>
  /** What the configuration says now. */
  #wanted: Digests
  /** Writes may be under way under these names only, and the other replicas know them. */
  #free: Digests
  /** The routes of which `#free` lacks the wanted name. */
  #held: ReadonlySet<string> = new Set()
  #released: Promise<void> = Promise.resolve()
  #release: () => void = () => undefined
  /** By the label of the route. */
  readonly #writes = new Map<string, Writes>()

  constructor(
    digests: Digests,
    settings: () => BarrierSettings,
    clock: Clock,
    barrier: Pick<Barrier, 'cutRoutes'>,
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
      this.#writes.set(route, { underWay: 1, settledAt: -Infinity, onNone: [] })
    else writes.underWay++
  }

  /** The write may still take effect for `settleMs`. */
  end(route: string, settleMs = 0): void {
    const writes = this.#writes.get(route)
    if (writes === undefined || writes.underWay === 0) throw new Error('a write ends once')
    if (settleMs > 0) writes.settledAt = Math.max(writes.settledAt, this.#clock.now() + settleMs)
    writes.underWay--
    if (writes.underWay > 0) return
    for (const resolve of writes.onNone.splice(0)) resolve()
  }

  /** Whether writes of the route have to wait for `released`. */
  holds(route: string): boolean {
    return this.#held.has(route)
  }

  /**
   * Resolves to true when no route is held any more, or when the configuration was read again. Resolves to
   * false if that takes too long.
   */
  released(): Promise<boolean> {
    return within(this.#clock, this.#settings().takeoverTimeoutMs, this.#released)
  }

  /**
   * The configuration was read again. From now on writes may begin under its names only. Returns the routes
   * whose writes wait because others are gone or changed.
   *
   * `tell` tells the other replicas. They take it as a promise that nothing is under way any more on a route
   * that is gone or changed.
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
    // Comes first: once the others know, nothing may begin under the old names, even if they come back.
    this.#free = Object.fromEntries(kept)
    await tell()
    if (this.#wanted !== digests) return
    this.#free = digests
    this.#hold()
  }

  /** Those who wait look again. */
  #hold(): void {
    this.#release()
    this.#held = new Set(changedIn(this.#wanted, this.#free))
    if (this.#held.size > 0) this.#released = new Promise((resolve) => (this.#release = resolve))
  }

  /**
   * Resolves when no write of `routes` is under way or settles. They have `takeoverTimeout` to end. Then they are
   * broken off, or a connection that stays open could hold the others up for ever.
   */
  async #endOf(routes: readonly string[], digests: Digests): Promise<void> {
    const gone = new Set(routes)
    const cutIn = (ms: number) =>
      this.#clock.after(ms, () => {
        // The old names may have come back.
        if (this.#wanted !== digests) return
        this.#barrier.cutRoutes(gone)
        // Some may have waited for their turn until now.
        cancel = cutIn(CUT_AGAIN_MS)
      })
    let cancel = cutIn(this.#settings().takeoverTimeoutMs)
    for (const route of routes) {
      const writes = this.#writes.get(route)
      if (writes === undefined || writes.underWay === 0) continue
      await new Promise<void>((resolve) => writes.onNone.push(resolve))
    }
    cancel()
    const ends = routes.map((route) => this.#writes.get(route)?.settledAt ?? -Infinity)
    const settlingMs = Math.max(...ends) - this.#clock.now()
    if (settlingMs > 0) await new Promise<void>((resolve) => this.#clock.after(settlingMs, resolve))
  }
}

const CUT_AGAIN_MS = 1_000

interface Writes {
  underWay: number
  /** Until then, writes that have ended may still take effect. */
  settledAt: number
  /** Called when the last one has ended. */
  readonly onNone: (() => void)[]
}

/** The routes of `names` that `others` lack, or name differently. */
function changedIn(names: Digests, others: Digests): string[] {
  return Object.keys(names).filter((route) => names[route] !== others[route])
}
