import { within, type Clock } from '../../base/clock.ts'
import { longestSettleMs, type SettleRule } from '../../base/settle.ts'
import type { OpenWrites } from './open-writes.ts'
import type { Replica } from './replica/replica.ts'

/** How often to check whether the writes from before a reload still need their longer time. */
const CHECK_MS = 1_000

/**
 * The settle time that this replica announces. After its crash, the others and its next run wait for that long.
 *
 * So the store must never have less than any write needs. If a reload lowers the time, the announcement follows when
 * the earlier writes have settled. If it raises the time, the writes that need it wait until it is stored.
 */
export class SettleTime {
  readonly #replica: Pick<Replica, 'announce'>
  readonly #writes: OpenWrites
  readonly #clock: Clock
  readonly #commitTimeoutMs: () => number
  #configuredMs: number
  #announcedMs: number
  /** The store has at least this, whichever of the announcements so far have reached it. */
  #storedMs: number
  #whenStored = Promise.resolve()
  #cancelCheck: (() => void) | undefined

  /** The replica starts with `configuredMs`. */
  constructor(
    configuredMs: number,
    replica: Pick<Replica, 'announce'>,
    writes: OpenWrites,
    clock: Clock,
    commitTimeoutMs: () => number,
  ) {
    this.#configuredMs = this.#announcedMs = this.#storedMs = configuredMs
    this.#replica = replica
    this.#writes = writes
    this.#clock = clock
    this.#commitTimeoutMs = commitTimeoutMs
  }

  /** Applies a reload. `configuredMs` is the longest time of any route. */
  follow(configuredMs: number): void {
    this.#configuredMs = configuredMs
    this.#writes.extendSettleRules()
    this.#update()
  }

  /** Whether a write with this rule may begin. */
  covers(rule: SettleRule): boolean {
    return longestSettleMs(rule) <= this.#storedMs
  }

  /** Resolves to true when the announcement is stored, or to false on timeout. */
  whenStored(): Promise<boolean> {
    return within(this.#clock, this.#commitTimeoutMs(), this.#whenStored)
  }

  close(): void {
    this.#cancelCheck?.()
  }

  #update(): void {
    this.#cancelCheck?.()
    const settleMs = Math.max(this.#configuredMs, Math.ceil(this.#writes.owedMs))
    if (settleMs > this.#configuredMs)
      this.#cancelCheck = this.#clock.after(CHECK_MS, () => this.#update())
    if (settleMs === this.#announcedMs) return
    this.#announcedMs = settleMs
    this.#storedMs = Math.min(this.#storedMs, settleMs)
    this.#whenStored = this.#replica.announce({ settleMs }).then(() => {
      if (this.#announcedMs === settleMs) this.#storedMs = settleMs
    })
  }
}
