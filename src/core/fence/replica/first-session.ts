import { sleep, type Clock } from '../../../base/clock.ts'
import type { ReplicaStatus } from './status.ts'

/** How long requests wait for the first session, counted from the opening of the port. */
export const FIRST_SESSION_MS = 5_000

const POLL_MS = 10

/**
 * Holds requests until the replica's first session opens.
 *
 * A replica opens its port before its session, because the session announces the port's address.
 * Workers that have waited for a restart connect at once, and a refusal would fail their jobs. The
 * wait admits nothing: afterwards, a request goes through all the usual checks.
 */
export class FirstSession {
  readonly #status: ReplicaStatus
  readonly #clock: Clock
  #deadline = -Infinity

  constructor(status: ReplicaStatus, clock: Clock) {
    this.#status = status
    this.#clock = clock
  }

  start(): void {
    this.#deadline = this.#clock.now() + FIRST_SESSION_MS
  }

  stop(): void {
    this.#deadline = -Infinity
  }

  /**
   * Whether requests should still wait. A store error does not end the wait, because a cold start
   * can make the first attempt time out. A missing store does, because only an operator can help.
   */
  get isAwaited(): boolean {
    const { hasBegun, lacksStore } = this.#status
    return !hasBegun && !lacksStore && this.#clock.now() < this.#deadline
  }

  /** Resolves to whether the session has opened in time, or `isRefused` says that it will not. */
  async whenOpened(isRefused: () => boolean): Promise<boolean> {
    while (this.isAwaited && !isRefused()) await sleep(this.#clock, POLL_MS)
    return this.#status.hasBegun || isRefused()
  }
}
