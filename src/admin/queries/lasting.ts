import type { Clock } from '../../base/clock.ts'
import type { Failure } from '../../diagnostics/findings/topics/sources.ts'

/** A failed check is repeated this often, so that its duration is known when somebody asks for the status. */
const LOOK_AGAIN_MS = 3_000

/**
 * Finds out which failures go on. Nobody may ask for the status again for hours, and two failed looks that far apart
 * prove nothing. So after a failure it has the sources checked again, until that has ended or has lasted.
 */
export class LastingFailures {
  readonly #clock: Clock
  #since = new Map<string, number>()
  #cancel: (() => void) | undefined
  #isClosed = false

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Takes all failures of one look, and returns the keys of those that have lasted. `lookAgain` must call this again. */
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
