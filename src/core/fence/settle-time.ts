import { within, type Clock } from '../../base/clock.ts'
import { longestSettleMs, type SettleRule } from '../../model/settle.ts'
import type { OpenWrites } from './open-writes.ts'
import type { Replica } from './replica/replica.ts'

/** How often to check whether writes from before a reload still need the longer settle time. */
const CHECK_MS = 1_000

/**
 * The settle time that this replica announces in its session metadata. If the replica crashes,
 * other replicas and its own next run wait that long for its writes.
 *
 * So the stored time must never be shorter than any write needs. If a reload shortens the time, the
 * announcement is lowered only as the earlier writes settle. If a reload lengthens it, the writes
 * that need the longer time wait until that time is stored.
 */
export class SettleTime {
  readonly #replica: Pick<Replica, 'announce'>
  readonly #writes: OpenWrites
  readonly #clock: Clock
  readonly #commitTimeoutMs: () => number
  #configuredMs: number
  #announcedMs: number
  /** A lower bound of the stored settle time, whichever announcements have reached the store. */
  #storedMs: number
  #whenStored = Promise.resolve()
  #cancelCheck: (() => void) | undefined

  /** `configuredMs` must be the settle time with which the replica opens its session. */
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

  /** Applies a reload. `configuredMs` is the longest settle time of any route. */
  follow(configuredMs: number): void {
    this.#configuredMs = configuredMs
    this.#writes.extendSettleRules()
    this.#update()
  }

  /** Whether the stored settle time is long enough for a write with this rule to begin. */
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
