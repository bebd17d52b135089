/** Something that waits for a limited time. */
export interface Waiting {
  /** Its index in the watch's list. Only the watch changes it. */
  place: number
  /**
   * Gives up if it has waited too long. Returns the time until which it may wait. A time in the
   * past asks for another look at once.
   */
  look(now: number): number
}

/**
 * One timer for all exchanges, set for the earliest time at which one has waited too long. A sign
 * of life does not move the timer. It then fires too early, which costs a look at each exchange.
 */
export class Deadlines<Watched extends Waiting> {
  /**
   * Not a Set. One that is added to and deleted from all the time leaves its outgrown tables in
   * V8's old generation. Those keep all their exchanges in memory until a full collection.
   */
  readonly #watched: Watched[] = []
  #looksAt = Infinity
  #timer: NodeJS.Timeout | undefined

  get all(): readonly Watched[] {
    return [...this.#watched]
  }

  add(watched: Watched): void {
    watched.place = this.#watched.push(watched) - 1
  }

  delete(watched: Watched): void {
    const last = this.#watched.pop()
    if (last === undefined || last === watched) return
    this.#watched[watched.place] = last
    last.place = watched.place
  }

  /** Makes sure that the next look is no later than `end`. */
  lookBy(end: number): void {
    if (this.#looksAt <= end) return
    this.#looksAt = end
    clearTimeout(this.#timer)
    // A timer may fire up to a millisecond early. Connections keep the process alive, not this.
    this.#timer = setTimeout(this.#look, end - performance.now() + 1).unref()
  }

  readonly #look = (): void => {
    this.#looksAt = Infinity
    const now = performance.now()
    let again = false
    for (const watched of this.all) {
      const end = watched.look(now)
      if (end > now) this.lookBy(end)
      else again = true
    }
    // After the process was paused, timers fire before it reads what has arrived meanwhile.
    if (again) setImmediate(this.#look)
  }
}
