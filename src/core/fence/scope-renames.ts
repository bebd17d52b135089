import { within, type Clock } from '../../base/clock.ts'
import type { BarrierSettings } from './barrier.ts'
import type { OpenWrites } from './open-writes.ts'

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
  readonly #writes: OpenWrites
  /** The names in the current configuration. */
  #wanted: Digests
  /** The only names under which writes may be in flight. The other replicas know them. */
  #free: Digests
  /** The routes whose wanted name is not in `#free` yet. */
  #held: ReadonlySet<string> = new Set()
  #former: readonly Digests[] = []
  #released: Promise<void> = Promise.resolve()
  #release: () => void = () => undefined

  constructor(digests: Digests, settings: () => BarrierSettings, clock: Clock, writes: OpenWrites) {
    this.#wanted = digests
    this.#free = digests
    this.#settings = settings
    this.#clock = clock
    this.#writes = writes
  }

  /** Whether writes on any of these routes have to wait for `released`. */
  holdsAny(routes: readonly string[]): boolean {
    return this.#held.size > 0 && routes.some((route) => this.#held.has(route))
  }

  /** While routes are held: the names from before each reload. Other replicas may still use them. */
  get formerNames(): readonly Digests[] {
    return this.#former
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
    this.#former = [...this.#former, this.#wanted]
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
    this.#former = []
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
    const writes = this.#writes.on(routes)
    const abortIn = (ms: number) =>
      this.#clock.after(ms, () => {
        // A later reload may have restored the old names.
        if (this.#wanted !== digests) return
        for (const write of writes) write.abort()
        // Repeat for writes that are still waiting at the barrier.
        cancel = abortIn(ABORT_AGAIN_MS)
      })
    let cancel = abortIn(this.#settings().takeoverTimeoutMs)
    await Promise.all(writes.map((write) => this.#writes.whenEnded(write)))
    cancel()
    const settlingMs = this.#writes.settlingMs(routes)
    if (settlingMs > 0) await new Promise<void>((resolve) => this.#clock.after(settlingMs, resolve))
  }
}

const ABORT_AGAIN_MS = 1_000

/** The routes of `names` that `others` lack, or name differently. */
function changedIn(names: Digests, others: Digests): string[] {
  return Object.keys(names).filter((route) => names[route] !== others[route])
}
