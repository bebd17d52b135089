import { MAX_TIMEOUT_MS } from '../../../base/clock.ts'
import { DenseSet, type Indexed } from '../../../base/dense-set.ts'

/** Something that waits for a limited time. */
export interface Waiting extends Indexed {
  /**
   * Times out if the deadline has passed. Returns the next deadline. A time in the past requests
   * another check at once.
   */
  check(now: number): number
}

/**
 * One timer for all exchanges, set to the earliest deadline. Activity does not reschedule the
 * timer, so the timer may fire early. That costs only one check of each exchange.
 */
export class Deadlines<Watched extends Waiting> extends DenseSet<Watched> {
  #nextCheckAt = Infinity
  #timer: NodeJS.Timeout | undefined

  /** Schedules a check no later than `end`. */
  checkBy(end: number): void {
    if (this.#nextCheckAt <= end) return
    this.#nextCheckAt = end
    clearTimeout(this.#timer)
    // Add a millisecond, because a timer may fire that much early. The timer need not keep the
    // process alive, because the connections do.
    const delayMs = Math.min(end - performance.now() + 1, MAX_TIMEOUT_MS)
    this.#timer = setTimeout(this.#check, Math.max(0, delayMs)).unref()
  }

  readonly #check = (): void => {
    this.#nextCheckAt = Infinity
    const now = performance.now()
    let again = false
    for (const watched of this.all) {
      const end = watched.check(now)
      if (end > now) this.checkBy(end)
      else again = true
    }
    // After a process pause, timers fire before pending input is read. So check again after I/O.
    if (again) setImmediate(this.#check)
  }
}
