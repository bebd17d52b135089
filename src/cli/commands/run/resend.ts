/**
 * A proxy that is stopping refuses new requests without forwarding them. Most commands would fail on that 503, so `run`
 * sends the request again, as it waits for a port that is closed.
 */
import type http from 'node:http'

/** A stop refuses a request at its head, so `run` has seldom read more of the body by then. */
export const MAX_KEPT_BYTES = 4 * 1024 * 1024

/** Twice the default of `shutdownTimeout`. */
export const RESEND_WITHIN_MS = 60_000

/** What is needed to send one request again. */
export class Resend {
  /** What has been read of the body. Undefined if the request will not be sent again. */
  #chunks: Buffer[] | undefined = []
  #bytes = 0
  #lastAt: number | undefined
  readonly #req: http.IncomingMessage

  /** The body must already be piped, and none of it read. */
  constructor(req: http.IncomingMessage) {
    this.#req = req
    req.on('data', (chunk: Buffer) => {
      this.#bytes += chunk.length
      if (this.#bytes > MAX_KEPT_BYTES) this.#chunks = undefined
      this.#chunks?.push(chunk)
    })
  }

  /** Writes what earlier attempts have read of the body. Without that, the rest must not pass for the whole. */
  writeTo(outgoing: http.ClientRequest): void {
    if (this.#chunks === undefined)
      outgoing.destroy(new Error('the body is too long to send again'))
    else for (const chunk of this.#chunks) outgoing.write(chunk)
  }

  /** Whether to send the request again after this response. If not, it forgets the body. */
  follows(response: http.IncomingMessage): boolean {
    this.#lastAt ??= performance.now() + RESEND_WITHIN_MS
    if (!isRefusedByStop(this.#req, response) || performance.now() > this.#lastAt)
      this.#chunks = undefined
    return this.#chunks !== undefined
  }
}

function isRefusedByStop(
  { method = '' }: http.IncomingMessage,
  { statusCode, headers }: http.IncomingMessage,
): boolean {
  const { connection, 'fencing-result': result, 'fencing-scope': scope } = headers
  // The API cannot set these headers. A write that was forwarded with the result `unavailable` has a scope.
  if (statusCode !== 503 || connection !== 'close' || scope !== undefined) return false
  if (result !== undefined) return result === 'unavailable'
  // The refusal of a read has no result. If the API has sent this response, a second read does no harm.
  return ['GET', 'HEAD'].includes(method) && headers['content-type'] === 'application/problem+json'
}
