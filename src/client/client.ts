/// <reference lib="esnext.disposable" preserve="true" />
import { LeaseHeldError, LeaseLostError, LeaseUnavailableError, type LossReason } from './errors.ts'
import { Sidecar, explanationOf, refusalOf, type IssuedLease } from './sidecar.ts'
import { parseDuration, renewAfterMs, retryAfterMs, waitsOf } from './timing.ts'

export {
  LeaseError,
  LeaseHeldError,
  LeaseLostError,
  LeaseRequestError,
  LeaseUnavailableError,
} from './errors.ts'
export type { LossReason, Problem } from './errors.ts'

/**
 * A client of the lease service, for Node and browsers. It renews a lease in the background until the
 * lease is released or lost. Once a lease is lost, the client sends nothing more under it.
 *
 * This alone does not make a write safe, because a process can be paused for any time between reading
 * the clock and the write's arrival. The token makes it safe, at the sidecar. The client lets a
 * worker notice early that it should stop.
 */

export interface ClientOptions {
  /** The path of the service: `leases.prefix` of the sidecar. Default: `/_fencing`. */
  readonly prefix?: string | undefined
  /** The token header: `token.header` of the sidecar. Default: `Fencing-Token`. */
  readonly tokenHeader?: string | undefined
  /**
   * `fence.takeoverTimeout` of the sidecar. An acquire may wait this long for older writes to end, even
   * without a `wait`. Default: `70s`.
   */
  readonly takeoverTimeout?: string | undefined
  /** Sends all requests. Default: the global `fetch`. */
  readonly fetch?: typeof globalThis.fetch | undefined
}

/** Durations are text, as the service expects them: `500ms`, `15s`, `2m`, `1h`. */
export interface LeaseTerms {
  /** The scope to hold, such as `/jobs/17`, as the sidecar's routes make it. */
  readonly scope: string
  /** How long the lease lasts without a renewal. Default: the service's `defaultTtl`. */
  readonly ttl?: string | undefined
  /** A display name for this worker. Default: the client's address. */
  readonly holder?: string | undefined
  /** How long to queue while another holds the scope. Default: not at all. */
  readonly wait?: string | undefined
  /** Aborts the request for a lease. It has no effect once the lease is held. */
  readonly signal?: AbortSignal | undefined
}

/** A lease that this process holds or has held. */
export interface Lease {
  readonly scope: string
  /** Sent unchanged with each write. Keep it secret: it authorizes writes as this worker. */
  readonly token: string
  /**
   * Aborted when the lease is lost; its reason is a `LeaseLostError`. Reading this property checks the
   * clock first, so after a pause it notices a loss before any timer has run. So read it again before
   * each step of the work instead of keeping it.
   *
   * The clock is `performance.now()`. It may stop while the whole machine sleeps. The first renewal or
   * write then reveals the loss.
   */
  readonly signal: AbortSignal
  /**
   * Like the global `fetch`, but sends the token. Relative targets are resolved against the client's
   * URL. Redirects are returned, not followed. Once the lease is lost, nothing more is sent, and
   * requests in flight are aborted with an unknown outcome. A release does the same, so read the
   * body of a response first.
   *
   * @throws LeaseLostError if the lease is lost before the response arrives. This write itself may
   *   reveal the loss, by a 409 `stale` or `superseded` for the lease's own scope. For another scope
   *   such a 409 is returned. TypeError if the target has another origin than the client.
   */
  fetch(input: string | URL | Request, init?: RequestInit): Promise<Response>
  /**
   * Aborts requests in flight and releases the lease. Further calls have no effect.
   *
   * @throws LeaseUnavailableError if the service did not respond within a few seconds. The lease then
   *   ends by itself, after its TTL.
   */
  release(): Promise<void>
  /** For `await using`. Unlike `release`, it never fails. */
  [Symbol.asyncDispose](): Promise<void>
}

export class FencingClient {
  readonly #sidecar: Sidecar

  /**
   * `baseUrl` is the data port of the sidecar, such as `http://127.0.0.1:8080`.
   *
   * @throws TypeError if it is more than an origin, such as a URL with a path, or if
   *   `takeoverTimeout` is not a duration.
   */
  constructor(baseUrl: string | URL, options: ClientOptions = {}) {
    const { prefix = '/_fencing', tokenHeader = 'Fencing-Token', fetch } = options
    const { takeoverTimeout = '70s' } = options
    const base = new URL(baseUrl)
    if (base.href !== `${base.origin}/`) {
      throw new TypeError(
        `The URL of a sidecar must have only a scheme, host and port, such as http://127.0.0.1:8080; ` +
          `this one has more: ${base.origin}${base.pathname}${base.search}${base.hash}`,
      )
    }
    const takeoverTimeoutMs = parseDuration(takeoverTimeout)
    if (takeoverTimeoutMs === undefined) {
      throw new TypeError(`takeoverTimeout must be a duration such as 30s, not ${takeoverTimeout}`)
    }
    // Browsers do not allow calling `fetch` as a method of another object.
    const send: typeof fetch = (...args) => (fetch ?? globalThis.fetch)(...args)
    this.#sidecar = new Sidecar(base, prefix, tokenHeader, takeoverTimeoutMs, send)
  }

  /**
   * Takes a lease, and renews it until it is released or lost. So release it; `withLease` and `await
   * using` do this for you. In Node a lease does not keep the process alive.
   *
   * A `wait` of more than four minutes is split into several requests, and each of them joins the
   * queue at its end.
   *
   * @throws LeaseHeldError, LeaseRequestError, LeaseUnavailableError; LeaseLostError if the lease was
   *   over before its response arrived; the reason of `signal` if that is aborted.
   */
  async acquire(terms: LeaseTerms): Promise<Lease> {
    const { signal } = terms
    const issued = await this.#queue(terms, waitsOf(terms.wait))
    try {
      const fresh = await this.#refresh(issued, signal)
      signal?.throwIfAborted()
      return new HeldLease(this.#sidecar, fresh)
    } catch (error) {
      // The caller never gets this lease and cannot release it.
      this.#sidecar.release(issued).catch(leaveToExpiry)
      throw error
    }
  }

  /**
   * Runs `work` under a lease, and releases the lease when `work` has returned or thrown. Returns the
   * result of `work`.
   *
   * `work` is not stopped from outside. If it does more than call `lease.fetch`, it has to check
   * `lease.signal`.
   *
   * @throws whatever `acquire` or `work` throws.
   */
  async withLease<T>(terms: LeaseTerms, work: (lease: Lease) => T | PromiseLike<T>): Promise<T> {
    const lease = await this.acquire(terms)
    try {
      return await work(lease)
    } finally {
      // A failed release must not hide the result or error of `work`.
      await lease.release().catch(leaveToExpiry)
    }
  }

  async #queue(
    terms: LeaseTerms,
    [wait, ...more]: ReturnType<typeof waitsOf>,
  ): Promise<IssuedLease> {
    const { scope, ttl, holder, signal } = terms
    try {
      return await this.#sidecar.acquire({ scope, ttl, holder, wait }, signal)
    } catch (error) {
      // A 503 may say that older writes took longer than this part of the wait.
      const isBusy = error instanceof LeaseUnavailableError && error.status === 503
      if (!(error instanceof LeaseHeldError || isBusy) || more.length === 0) throw error
      return this.#queue(terms, more)
    }
  }

  /** The TTL counts from before any wait, so much of it may have passed. A renewal starts it again. */
  async #refresh(issued: IssuedLease, signal: AbortSignal | undefined): Promise<IssuedLease> {
    const { ttlMs, until } = issued
    if (until - performance.now() > (ttlMs * 2) / 3) return issued
    const renewed = await retry(ttlMs, ttlMs, signal, () => this.#sidecar.renew(issued, signal))
    if (renewed === undefined) throw new LeaseLostError(issued, 'over')
    return renewed
  }
}

/** How long a release is retried if the service does not respond. */
const RELEASE_WITHIN_MS = 3_000

class HeldLease implements Lease {
  readonly #sidecar: Sidecar
  readonly #lost = new AbortController()
  /** One for each request whose response has not begun. */
  readonly #pending = new Set<AbortController>()
  /** Aborts the bodies of responses that have begun. */
  readonly #bodies = new AbortController()
  #issued: IssuedLease
  #renewal: Timer
  #end: Timer
  /** Why the last renewal failed, if it did. */
  #failure: unknown
  #released: Promise<void> | undefined

  constructor(sidecar: Sidecar, issued: IssuedLease) {
    this.#sidecar = sidecar
    this.#issued = issued
    this.#end = this.#watchTime()
    this.#renewal = this.#renewLater(renewAfterMs(issued.ttlMs, Math.random()))
  }

  get scope(): string {
    return this.#issued.scope
  }

  get token(): string {
    return this.#issued.token
  }

  get signal(): AbortSignal {
    if (performance.now() >= this.#issued.until) this.#lose('expired', this.#failure)
    return this.#lost.signal
  }

  async fetch(input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
    this.signal.throwIfAborted()
    const response = await this.#send(input, init)
    this.#lost.signal.throwIfAborted()
    const refusal = refusalOf(response, this.scope)
    if (refusal !== undefined) throw await this.#refused(refusal, response)
    return response
  }

  release(): Promise<void> {
    return (this.#released ??= this.#release())
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch(leaveToExpiry)
  }

  async #release(): Promise<void> {
    this.#lose('released')
    const { ttlMs } = this.#issued
    await retry(ttlMs, RELEASE_WITHIN_MS, undefined, () => this.#sidecar.release(this.#issued))
  }

  async #send(input: string | URL | Request, init: RequestInit): Promise<Response> {
    const pending = new AbortController()
    this.#pending.add(pending)
    try {
      const signals = [pending.signal, this.#bodies.signal]
      return await this.#sidecar.send(input, init, this.token, signals)
    } catch (error) {
      this.#lost.signal.throwIfAborted()
      throw error
    } finally {
      this.#pending.delete(pending)
    }
  }

  /** The headers prove that the lease is lost. The body only explains why, and may arrive late. */
  async #refused(why: LossReason, response: Response): Promise<LeaseLostError> {
    this.#stop(why)
    const problem = await explanationOf(response)
    this.#bodies.abort(this.#lost.signal.reason)
    return new LeaseLostError(this.#issued, why, { problem })
  }

  /** Only the first loss counts. */
  #lose(why: LossReason, cause?: unknown): void {
    if (this.#lost.signal.aborted) return
    this.#stop(why, cause)
    this.#bodies.abort(this.#lost.signal.reason)
  }

  #stop(why: LossReason, cause?: unknown): void {
    clearTimeout(this.#renewal)
    clearTimeout(this.#end)
    const loss = new LeaseLostError(this.#issued, why, { cause })
    this.#lost.abort(loss)
    for (const request of this.#pending) request.abort(loss)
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
        this.#lose('over')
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

type Timer = ReturnType<typeof setTimeout>

/** A timer that does not keep a Node process alive. */
function background(ms: number, then: () => void): Timer {
  const timer = setTimeout(then, ms)
  // In browsers a timer is a number.
  ;(timer as { unref?: () => void }).unref?.()
  return timer
}

/** Repeats `attempt` while the service is unavailable. The last try begins after `withinMs`. */
async function retry<T>(
  ttlMs: number,
  withinMs: number,
  signal: AbortSignal | undefined,
  attempt: () => Promise<T>,
): Promise<T> {
  const lastAt = performance.now() + withinMs
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (!(error instanceof LeaseUnavailableError) || performance.now() >= lastAt) throw error
    }
    const leftMs = lastAt - performance.now()
    await pause(Math.min(retryAfterMs(ttlMs, Math.random()), leftMs), signal)
  }
}

/** Ends early if `signal` is aborted. */
function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', end)
      resolve()
    }
    const timer = setTimeout(end, ms)
    signal?.addEventListener('abort', end)
  })
}

/** A lease that could not be released ends by itself, after its TTL. */
function leaveToExpiry(): void {
  return
}
