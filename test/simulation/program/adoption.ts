/**
 * Checks the route `adopted`, which first observes and later enforces. A replica forwards observed writes even
 * without a session. The others cannot know of those, so they need not wait for them.
 */
import type { Write } from './checker.ts'
import type { Disruptions } from './disruptions.ts'
import type { Exchange, LeastWait } from './least-wait.ts'
import type { Version } from './settings.ts'
import type { Trace } from './trace.ts'

export class Adoption {
  readonly #trace: Trace
  readonly #leastWait: LeastWait
  readonly #disruptions: Disruptions | undefined
  /** The last write that was enforced, and the number of its version. */
  #enforced: { readonly name: string; readonly version: number } | undefined

  /** A single proxy has no `disruptions` that would excuse it. */
  constructor(trace: Trace, leastWait: LeastWait, disruptions: Disruptions | undefined) {
    this.#trace = trace
    this.#leastWait = leastWait
    this.#disruptions = disruptions
  }

  /** A write of the route has reached the API. This decides its kind. */
  began(write: Write, { isAdopted, number }: Version, now: number): void {
    const { name } = write
    if (isAdopted) {
      write.kind = write.owned.length > 0 ? 'fenced' : 'invalid'
      this.#enforced = { name, version: number }
      this.#leastWait.check(25, name, (exchange) => this.#isAwaited(exchange))
      return
    }
    write.kind = 'unfenced'
    const enforced = this.#enforced
    if (enforced === undefined || enforced.version < number) return
    const message = `${name} was only observed, after ${enforced.name} had been enforced`
    this.#trace.check(25, this.#isUnknown(write, now), message, name, enforced.name)
  }

  #isAwaited({ write, beganAt, lastBytesAt = beganAt }: Exchange): boolean {
    return write.kind === 'unfenced' && !this.#isUnknown(write, lastBytesAt)
  }

  #isUnknown({ replica, sentAt }: Write, lastBytesAt: number): boolean {
    return this.#disruptions?.mayHaveLackedSession(replica, sentAt, lastBytesAt) === true
  }
}
