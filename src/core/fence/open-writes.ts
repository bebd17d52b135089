import type { Clock } from '../../base/clock.ts'
import { DenseSet, type Indexed } from '../../base/dense-set.ts'
import { longestSettleMs, type SettleRule } from '../../model/settle.ts'

/** A write that has not ended. See `Admission` for a fenced one. */
export interface OpenWrite extends Indexed {
  /**
   * The labels of a fenced write's routes. An unfenced write has the `versionOf` its route instead,
   * because reloads can change that route without waiting for the write.
   */
  readonly routes: readonly string[]
  readonly settle: SettleRule
  /** The write is unfenced, but the current settings would fence or refuse it. */
  readonly isNowEnforced?: boolean
  extendSettle(): void
  abort(): void
}

/**
 * Tracks the writes that may still take effect. A reload looks them up here by route. The barrier
 * tracks the fenced ones by scope.
 */
export class OpenWrites {
  readonly #clock: Clock
  readonly #open = new DenseSet<OpenWrite>()
  /** By route: the time until which writes may still take effect after their exchange. */
  readonly #settledAt = new Map<string, number>()
  /** The same for fenced writes. They also settle in the barrier, where an operator can end that. */
  readonly #fencedSettledAt = new Map<string, number>()
  /** The callbacks of `whenEnded`, by the write that they wait for. */
  readonly #awaited = new Map<OpenWrite, (() => void)[]>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Registers a write. Call it before the write is decided. */
  add(write: OpenWrite): void {
    this.#open.add(write)
  }

  get count(): number {
    return this.#open.all.length
  }

  /** Removes a write that has ended. The write may still take effect for `settleMs`. */
  end(write: OpenWrite, settleMs: number, isFenced = false): void {
    this.#open.delete(write)
    if (settleMs > 0) this.settle(write.routes, settleMs, isFenced)
    if (this.#awaited.size === 0) return
    for (const resolve of this.#awaited.get(write) ?? []) resolve()
    this.#awaited.delete(write)
  }

  /** Records that a write on these routes may still take effect for `ms`. */
  settle(routes: readonly string[], ms: number, isFenced = false): void {
    const times = isFenced ? this.#fencedSettledAt : this.#settledAt
    const until = this.#clock.now() + ms
    for (const route of routes) times.set(route, Math.max(until, times.get(route) ?? until))
  }

  /** Records that no fenced write settles for longer than `ms`. */
  limitFenced(ms: number): void {
    const limit = this.#clock.now() + ms
    for (const [route, until] of this.#fencedSettledAt)
      this.#fencedSettledAt.set(route, Math.min(until, limit))
  }

  /** Extends each open write's settle rule to cover the new rule of its routes after a reload. */
  extendSettleRules(): void {
    for (const write of this.#open.all) write.extendSettle()
  }

  /** How long a write could still take effect if this process died now. */
  get owedMs(): number {
    return this.#open.all.reduce(
      (ms, { settle }) => Math.max(ms, longestSettleMs(settle)),
      this.settlingMs(this.routesWithSettling),
    )
  }

  /** The routes on which any write has had to settle. */
  get routesWithSettling(): readonly string[] {
    return [...this.#settledAt.keys(), ...this.#fencedSettledAt.keys()]
  }

  /** See `OpenWrite.isNowEnforced`. */
  get nowEnforced(): readonly OpenWrite[] {
    return this.#open.all.filter((write) => write.isNowEnforced === true)
  }

  /** The writes that are open on any of these routes. */
  on(routes: readonly string[]): readonly OpenWrite[] {
    const wanted = new Set(routes)
    return this.#open.all.filter((write) => write.routes.some((route) => wanted.has(route)))
  }

  /** Resolves when an open write has ended. It may still settle. */
  whenEnded(write: OpenWrite): Promise<void> {
    return new Promise((resolve) => {
      this.#awaited.set(write, [...(this.#awaited.get(write) ?? []), resolve])
    })
  }

  /** The time until the ended writes of these routes have settled. */
  settlingMs(routes: readonly string[]): number {
    const now = this.#clock.now()
    const untilOf = (route: string) =>
      Math.max(this.#settledAt.get(route) ?? now, this.#fencedSettledAt.get(route) ?? now)
    return routes.reduce((ms, route) => Math.max(ms, untilOf(route) - now), 0)
  }
}
