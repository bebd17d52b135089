/**
 * Which new requests a stop lets in. It serves only while it has to wait anyway, and only what can end in time. A
 * refusal loses nothing, because the client can send the request again. A write that is cut off has an unknown outcome.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { sendContinue } from '../../http/endpoint.ts'
import type { Upstream } from './forward.ts'
import { OpenRequests } from './open-requests.ts'
import type { Request } from './request.ts'
import { AHEAD_BYTES, type Upload } from './upstream/upload.ts'

/** Whether the rest of `shutdownTimeout` is enough for a new request that is expected to take `expectedMs`. */
export interface StopLimits {
  allowsRequest(expectedMs: number): boolean
  /** For a request whose body would be forwarded before it has arrived. */
  allowsUpload(expectedMs: number): boolean
}

const BODY_POLL_MS = 10

export class Stop {
  readonly #upstreams: () => readonly Upstream[]
  readonly #open: OpenRequests
  readonly #limits: StopLimits | undefined
  /** The uploads that `#whenAdmitted` has let in. */
  readonly #admitted = new WeakSet<Upload>()

  /** Without `limits`, it lets nothing in. */
  constructor(upstreams: () => readonly Upstream[], limits: StopLimits | undefined) {
    this.#upstreams = upstreams
    this.#open = new OpenRequests(upstreams)
    this.#limits = limits
  }

  /** See `OpenRequests`. */
  get slowestWriteMs(): number {
    return this.#open.slowestWriteMs
  }

  get admitsWrites(): boolean {
    return this.#allows(this.#open.slowestWriteMs)
  }

  /** Call this regularly. When the stop no longer serves, it ends the requests that might last for ever. */
  poll(): void {
    this.#open.poll()
    if (this.#allows(0)) return
    this.#open.endOverdueReads()
    for (const upstream of this.#upstreams()) void upstream.closeTunnels()
  }

  /** Returns a promise if it needs the body. If that resolves to true, plan the request again, and ask once more. */
  admits(request: Request, isWrite: boolean, hasToken: boolean): boolean | Promise<boolean> {
    const expectedMs = isWrite ? this.#open.slowestWriteMs : 0
    if (!this.#allows(expectedMs)) return false
    const { req, upload } = request
    if (upload !== undefined && !this.#admitted.has(upload))
      return this.#whenAdmitted(request, upload, expectedMs)
    this.#open.addLate(req, hasToken)
    return true
  }

  #allows(expectedMs: number): boolean {
    return this.#open.hasAwaited && this.#limits?.allowsRequest(expectedMs) === true
  }

  /** Reads the body ahead. If it is too long for that, the speed of its beginning shows how long the rest will take. */
  async #whenAdmitted(request: Request, upload: Upload, expectedMs: number): Promise<boolean> {
    const { req, framing } = request
    const bytes = framing.kind === 'length' ? framing.bytes : Infinity
    const began = performance.now()
    const mayStream = () => {
      const uploadMs = (Math.max(performance.now() - began, 1) * bytes) / AHEAD_BYTES
      return this.#limits?.allowsUpload(expectedMs + uploadMs) === true
    }
    const isLong = framing.kind === 'length' && bytes > AHEAD_BYTES
    if (isLong && !mayStream()) return false
    sendContinue(request)
    upload.waits = true
    // The upload pauses the request when it has read as far ahead as it may.
    while (!req.complete && !req.isPaused()) {
      if (req.destroyed || !this.#allows(expectedMs)) return false
      await sleep(BODY_POLL_MS)
    }
    if (!req.complete && !mayStream()) return false
    this.#admitted.add(upload)
    return true
  }
}
