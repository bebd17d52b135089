import { parseJson, readError } from './body.ts'
import { LeaseLostError, type LossReason } from './errors.ts'
import { decodeScope, isOvertaken, type ScopedToken } from './headers.ts'
import { isFromProxy, problemOf } from './refusal.ts'
import type { Sidecar } from './sidecar.ts'

interface Held extends ScopedToken {
  readonly signal: AbortSignal
  lose(why: LossReason): void
}

/** Sends requests under one or more leases, and aborts them when any of these is lost. */
export class Requests {
  readonly #sidecar: Sidecar
  readonly #leases: readonly Held[]
  readonly #lost = new AbortController()
  /** One for each request whose response has not begun. */
  readonly #pending = new Set<AbortController>()
  /** Aborts the bodies of responses that have begun. */
  readonly #bodies = new AbortController()
  /**
   * Keeps each clone alive as long as its original. In some versions of Node, garbage-collecting a
   * clone cancels the body of the original.
   */
  readonly #clones = new WeakMap<Response, Response>()
  #isReadingRefusal = false

  constructor(sidecar: Sidecar, leases: readonly Held[]) {
    this.#sidecar = sidecar
    this.#leases = leases
    for (const { signal } of leases)
      signal.addEventListener('abort', () => this.#abort(signal.reason))
  }

  /** Aborted by the first loss. Reading it makes each lease check the clock. */
  get signal(): AbortSignal {
    for (const { signal } of this.#leases) if (signal.aborted) this.#abort(signal.reason)
    return this.#lost.signal
  }

  async fetch(input: string | URL | Request, init: RequestInit): Promise<Response> {
    this.signal.throwIfAborted()
    const response = await this.#send(input, init)
    this.#lost.signal.throwIfAborted()
    const result = response.headers.get('Fencing-Result')
    if (!isOvertaken(result, response.status)) return response
    const lease = this.#refusedIn(response)
    if (lease === undefined) return response
    const isRefused = await isFromProxy({
      header: (name) => response.headers.get(name) ?? undefined,
      text: () => readError(this.#copy(response)),
    })
    this.#lost.signal.throwIfAborted()
    if (!isRefused) return response
    // Report the loss before reading the refusal's body, which may arrive late.
    this.#isReadingRefusal = true
    lease.lose(result)
    const text = await readError(response)
    const problem = text === undefined ? undefined : problemOf(parseJson(text))
    this.#bodies.abort(this.#lost.signal.reason)
    throw new LeaseLostError(lease, result, { problem })
  }

  #copy(response: Response): Response {
    const clone = response.clone()
    this.#clones.set(response, clone)
    return clone
  }

  /**
   * Returns the lease that a refusal ends, if any. The token of a single lease may have been sent
   * to another scope, and a refusal there does not end the lease.
   */
  #refusedIn({ headers }: Response): Held | undefined {
    const scopes = (headers.get('Fencing-Scope') ?? '').split(', ').map(decodeScope)
    const named = this.#leases.find(({ scope }) => scopes.includes(scope))
    return named ?? (this.#leases.length > 1 ? this.#leases[0] : undefined)
  }

  async #send(input: string | URL | Request, init: RequestInit): Promise<Response> {
    const pending = new AbortController()
    this.#pending.add(pending)
    try {
      const signals = [pending.signal, this.#bodies.signal]
      const checkLease = () => this.signal.throwIfAborted()
      return await this.#sidecar.send(input, init, this.#leases, signals, checkLease)
    } catch (error) {
      this.#lost.signal.throwIfAborted()
      throw error
    } finally {
      this.#pending.delete(pending)
    }
  }

  #abort(loss: unknown): void {
    this.#lost.abort(loss)
    for (const request of this.#pending) request.abort(loss)
    if (!this.#isReadingRefusal) this.#bodies.abort(loss)
  }
}
