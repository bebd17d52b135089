import { discardBody } from '../../../http/body.ts'
import { flushHead } from '../../../http/flush-head.ts'
import { endWith } from '../../../http/problems.ts'
import type { Outgoing } from '../exchange.ts'
import { free } from '../free.ts'
import { passHead, passInterim, passTrailers } from '../response.ts'
import type { Received, ResponseHead } from './parser.ts'

/** A download delivers this much in a few seconds. The heartbeats of a feed do not. */
const PROGRESS_BYTES = 1024

/** Writes the upstream's response to the client. */
export class ResponseWriter {
  /** The final head, once it has arrived. */
  head: ResponseHead | undefined
  trailers: Received['trailers']
  /** The rest of the response is read and discarded. */
  isDiscarding = false
  /** See `OpenRead.progressAt`. */
  progressAt = 0
  readonly #outgoing: Outgoing
  #bytesSinceProgress = 0

  constructor(outgoing: Outgoing) {
    this.#outgoing = outgoing
  }

  /**
   * Passes on what one read has brought. Returns false if the client has to read it before more follows.
   *
   * @param endsUpload whether a final head makes the rest of the client's body useless
   */
  write({ heads, body, trailers, isComplete }: Received, endsUpload: boolean): boolean {
    const { req, res } = this.#outgoing
    this.trailers = trailers
    // Most responses arrive in one read, and are forwarded in one write.
    const isAtOnce = isComplete && heads.length > 0 && trailers === undefined
    const text = isAtOnce ? body.map((chunk) => chunk.toString('latin1')).join('') : undefined
    for (const head of heads) {
      if (head.status >= 200) this.#writeHead(head, text?.length ?? 0, endsUpload)
      else if (!this.isDiscarding && req.httpVersion === '1.1') passInterim(this.#outgoing, head)
    }
    if (this.head === undefined || this.isDiscarding || res.destroyed) return true
    if (trailers !== undefined) passTrailers(res, trailers)
    if (text === undefined) return this.#writeChunks(body, isComplete)
    endWith(res, text)
    return true
  }

  #writeHead(head: ResponseHead, bytes: number, endsUpload: boolean): void {
    this.head = head
    const { req, res } = this.#outgoing
    if (this.isDiscarding || res.destroyed) return
    if (endsUpload) discardBody(req, res)
    passHead(this.#outgoing, head, bytes)
  }

  #writeChunks(body: readonly Buffer[], isComplete: boolean): boolean {
    const { res } = this.#outgoing
    // An event stream or a long poll: the client gets the head before there is a body.
    if (body.length === 0 && !isComplete) flushHead(res)
    let isTaken = true
    for (const chunk of body) {
      const copy = Buffer.from(chunk)
      isTaken = res.write(copy, () => free(copy))
      this.#bytesSinceProgress += chunk.length
    }
    if (this.#bytesSinceProgress >= PROGRESS_BYTES) {
      this.#bytesSinceProgress = 0
      this.progressAt = performance.now()
    }
    if (isComplete) res.end()
    return isComplete || isTaken
  }
}
