/** When replicas started or stopped, or were killed, paused or without their store. The manual promises less for those times. */

/** The time in which a replica recovers from an outage or a pause, or gets its first session. */
export const RECOVERY_MS = 4_000

interface Period {
  /** Undefined for an unclean stop, which cuts requests off, but is no crash. */
  readonly replica: number | undefined
  readonly from: number
  readonly to: number
}

export class Disruptions {
  readonly #now: () => number
  readonly #disruptions: Period[] = []
  readonly #starts: Period[] = []
  readonly #stops: Period[] = []

  constructor(now: () => number) {
    this.#now = now
  }

  /** The replica crashes now, or may lose its session in the next `ms`. */
  add(replica: number, ms: number): void {
    this.#disruptions.push(this.#period(replica, ms))
  }

  stoppedUncleanly(): void {
    this.#disruptions.push(this.#period(undefined, 0))
  }

  started(replica: number): void {
    this.#starts.push(this.#period(replica, 0))
  }

  stopped(replica: number, since: number): void {
    this.#stops.push({ replica, from: since, to: this.#now() })
  }

  wasStopping(replica: number, from: number, to: number): boolean {
    return between(this.#stops, from, to).some((one) => one.replica === replica)
  }

  /** Whether any replica was disrupted between the two times. */
  overlap(from: number, to: number): boolean {
    return between(this.#disruptions, from, to).length > 0
  }

  /** A crash loses the session too. */
  mayHaveLostSession(replica: number, from: number, to: number): boolean {
    return between(this.#disruptions, from, to).some((one) => one.replica === replica)
  }

  /** Whether the other replicas may have been unaware of this one. */
  mayHaveLackedSession(replica: number, from: number, to: number): boolean {
    const isStarting = between(this.#starts, from, to).some((one) => one.replica === replica)
    return isStarting || this.mayHaveLostSession(replica, from, to)
  }

  #period(replica: number | undefined, ms: number): Period {
    return { replica, from: this.#now(), to: this.#now() + ms + RECOVERY_MS }
  }
}

function between(periods: readonly Period[], from: number, to: number): Period[] {
  return periods.filter((one) => one.to > from && one.from < to)
}
