import type { Clock } from '../../base/clock.ts'
import type { Failure } from '../../explain/findings/topics/sources.ts'

/**
 * A failed check is repeated this often, so that its duration is known when somebody asks for the
 * status.
 */
const LOOK_AGAIN_MS = 3_000

/**
 * Finds out which failures persist. Nobody may ask for the status again for hours, and two failed
 * checks that far apart prove nothing. So after a failure, this class repeats the check until the
 * failure has ended or has lasted for its `toleratedMs`.
 */
export class LastingFailures {
  readonly #clock: Clock
  #since = new Map<string, number>()
  #cancel: (() => void) | undefined
  #isClosed = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Takes all failures of one check, and returns the keys of those that have lasted for their
   * `toleratedMs`. `lookAgain` must repeat the check, and call this method again.
   */
  note(failures: readonly Failure[], lookAgain: () => void): ReadonlySet<string> {
    const now = this.#clock.now()
    const timed = failures.filter(({ toleratedMs }) => toleratedMs < Infinity)
    this.#since = new Map(timed.map(({ key }) => [key, this.#since.get(key) ?? now]))
    const lasting = timed.filter(
      ({ key, toleratedMs }) => now - (this.#since.get(key) ?? now) >= toleratedMs,
    )
    this.#cancel?.()
    if (lasting.length < timed.length && !this.#isClosed)
      this.#cancel = this.#clock.after(LOOK_AGAIN_MS, lookAgain)
    return new Set(lasting.map(({ key }) => key))
  }

  close(): void {
    this.#isClosed = true
    this.#cancel?.()
  }
}
