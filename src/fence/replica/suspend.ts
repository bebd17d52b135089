import { uptime } from 'node:os'

/** Sources of time, in milliseconds. */
export interface Clocks {
  /** Stands still while the machine sleeps. */
  monotonic(): number
  /** Goes on meanwhile. */
  uptime(): number
}

const CLOCKS: Clocks = {
  monotonic: () => performance.now(),
  uptime: () => uptime() * 1000,
}

/**
 * The uptime has a resolution of 10 ms on Linux, and of a second elsewhere and where /proc cannot be
 * read. What is shorter is not taken for sleep.
 */
const RESOLUTION_MS = 1_000

/**
 * Notices that the machine has slept: a laptop whose lid was closed, or a suspended virtual machine.
 * The monotonic clock misses that time, so a session would seem to be valid for longer than it is.
 * A virtual machine that is frozen without being told misses the time, too, and nothing here helps.
 */
export class SuspendMeter {
  readonly #clocks: Clocks
  readonly #ahead: number
  #sleptMs = 0

  constructor(clocks = CLOCKS) {
    this.#clocks = clocks
    const now = clocks.monotonic()
    this.#ahead = clocks.uptime() - now
  }

  /**
   * How long the machine has slept in all since the meter was made. Never goes back, and never rises
   * while the machine is awake. A call takes about 30 µs, so ask every 100 ms, not for each request.
   */
  sleptMs(): number {
    // In this order, a pause of the process between the two lines does not look like sleep.
    const uptimeMs = this.#clocks.uptime()
    const missedMs = uptimeMs - this.#clocks.monotonic() - this.#ahead
    if (missedMs > this.#sleptMs + RESOLUTION_MS) this.#sleptMs = missedMs
    return this.#sleptMs
  }
}
