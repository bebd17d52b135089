import { LeaseLostError, LeaseUnavailableError, type LossReason } from './errors.ts'
import { Requests } from './requests.ts'
import type { IssuedLease, Sidecar } from './sidecar.ts'
import { background, retry, type Timer } from './timers.ts'
import { backoffMs, renewAfterMs, retryAfterMs } from './timing.ts'
import type { Lease } from './types.ts'

/** How long `release` waits if the service does not respond. */
const RELEASE_WITHIN_MS = 3_000

/** How long the release is then retried in the background. */
const RELEASE_EVENTUALLY_MS = 3_600_000

/** Renews a lease until it is released or lost. */
export class HeldLease implements Lease {
  readonly #sidecar: Sidecar
  readonly #lost = new AbortController()
  readonly #releasesOnExpiry: boolean
  readonly #requests: Requests
  #issued: IssuedLease
  #renewal: Timer
  #end: Timer
  /** Why the last renewal failed, if it did. */
  #failure: unknown
  #released: Promise<void> | undefined
  #isAbandoned = false

  constructor(sidecar: Sidecar, issued: IssuedLease, releasesOnExpiry: boolean) {
    this.#releasesOnExpiry = releasesOnExpiry
    this.#sidecar = sidecar
    this.#issued = issued
    this.#end = this.#watchTime()
    this.#renewal = this.#renewLater(renewAfterMs(issued.ttlMs, Math.random()))
    this.#requests = new Requests(sidecar, [this])
  }

  get scope(): string {
    return this.#issued.scope
  }

  get token(): string {
    return this.#issued.token
  }

  get signal(): AbortSignal {
    if (performance.now() >= this.#issued.until) this.lose('expired', this.#failure)
    return this.#lost.signal
  }

  get headers(): Readonly<Record<string, string>> {
    return this.#sidecar.headersOf([this])
  }

  fetch(input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
    return this.#requests.fetch(input, init)
  }

  release(): Promise<void> {
    return (this.#released ??= this.#release())
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch(() => undefined)
  }

  /** Stops renewing the lease, and aborts `signal`. Later calls have no effect. */
  lose(why: LossReason, cause?: unknown): void {
    if (this.#lost.signal.aborted) return
    clearTimeout(this.#renewal)
    clearTimeout(this.#end)
    this.#lost.abort(new LeaseLostError(this.#issued, why, { cause }))
    if (why === 'expired' && this.#releasesOnExpiry) this.#abandon()
  }

  async #release(): Promise<void> {
    this.lose('released')
    const { ttlMs } = this.#issued
    try {
      await retry(ttlMs, RELEASE_WITHIN_MS, undefined, () => this.#sidecar.release(this.#issued))
    } catch (error) {
      this.#abandon()
      throw error
    }
  }

  #abandon(): void {
    if (!this.#isAbandoned) void releaseEventually(() => this.#sidecar.release(this.#issued))
    this.#isAbandoned = true
  }

  #renewLater(ms: number): Timer {
    return background(ms, () => void this.#renew())
  }

  async #renew(): Promise<void> {
    const { ttlMs } = this.#issued
    try {
      const renewed = await this.#sidecar.renew(this.#issued, this.#lost.signal)
      // A response that arrives after the lease has ended does not bring it back.
      if (this.signal.aborted) return
      if (renewed === undefined) {
        this.lose('over')
        return
      }
      this.#issued = renewed
      this.#failure = undefined
      clearTimeout(this.#end)
      this.#end = this.#watchTime()
      this.#renewal = this.#renewLater(renewAfterMs(renewed.ttlMs, Math.random()))
    } catch (error) {
      if (this.signal.aborted) return
      this.#failure = error
      this.#renewal = this.#renewLater(retryAfterMs(ttlMs, Math.random()))
    }
  }

  #watchTime(): Timer {
    return background(this.#issued.until - performance.now(), () => {
      // Timers may fire a little early.
      if (!this.signal.aborted) this.#end = this.#watchTime()
    })
  }
}

/**
 * Repeats `release` until the service responds, for up to an hour. Never rejects. Letting the lease
 * expire is not enough: after an outage, the service restarts the TTL of every stored lease, so the
 * scope would stay blocked for another TTL.
 */
export async function releaseEventually(release: () => Promise<void>): Promise<void> {
  const lastAt = performance.now() + RELEASE_EVENTUALLY_MS
  for (let failures = 1; performance.now() < lastAt; failures++) {
    try {
      await release()
      return
    } catch (error) {
      if (!(error instanceof LeaseUnavailableError)) return
    }
    await new Promise<void>((resolve) => background(backoffMs(failures, Math.random()), resolve))
  }
}
