import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { LINGER_MS } from '../../http/body.ts'
import { drop } from '../../http/net/drop.ts'
import type { Unparsed } from '../../http/parse-error.ts'

/** How many requests may wait on one connection for earlier responses. */
export const MAX_PIPELINED = 100

export const TOO_MANY_PIPELINED: Unparsed = {
  problem: 'bad-request',
  detail: `More than ${MAX_PIPELINED} pipelined requests were waiting, so the connection was closed.`,
}

/** The state of a client connection that Node's server does not expose. */
export class ClientConnection {
  readonly socket: Socket
  /** The header size limit with which the connection's parser was created. */
  readonly maxHeaderBytes: number
  /** The response to the newest request. */
  newest: ServerResponse | undefined
  /** Whether the newest request is the last one that will be processed. */
  #last = false
  /** How many requests wait for earlier responses. */
  #waiting = 0
  /** The bytes sent at the last check, and when that number last changed. */
  #sentBytes = 0
  #changedAt = performance.now()

  constructor(socket: Socket, maxHeaderBytes: number) {
    this.socket = socket
    this.maxHeaderBytes = maxHeaderBytes
  }

  /** Whether another request would be processed. */
  get acceptsRequests(): boolean {
    return !this.#last && this.socket.writable
  }

  stopAccepting(): void {
    this.#last = true
  }

  /**
   * Whether a response is pending. Responses are written in order, so it is enough to check the
   * newest.
   */
  get owesResponse(): boolean {
    return this.newest?.closed === false
  }

  /** Whether the connection accepts requests and has none pending. */
  get isIdle(): boolean {
    return this.acceptsRequests && !this.owesResponse
  }

  /** Counts a pipelined request. Returns false if too many are waiting. */
  countPipelined(res: ServerResponse): boolean {
    if (this.#waiting >= MAX_PIPELINED) return false
    this.#waiting++
    res.once('socket', () => this.#waiting--)
    return true
  }

  /**
   * Closes the connection after the pending responses, because further input cannot be parsed. If
   * the newest request is itself incomplete, it gets no response.
   */
  endAfterResponses(): void {
    const { newest, socket } = this
    if (newest === undefined) return
    if (newest.req.complete) {
      newest.shouldKeepAlive = false
      newest.once('close', () => socket.end())
    } else if (newest.socket === null) {
      newest.once('socket', () => socket.destroy())
    } else socket.destroy()
  }

  /** How long the client has failed to read pending output, or to close after our half-close. */
  stalledMs(now: number): number {
    const { bytesWritten, writableLength, writableEnded } = this.socket
    const sentBytes = bytesWritten - writableLength
    if (sentBytes !== this.#sentBytes || (writableLength === 0 && !writableEnded)) {
      this.#sentBytes = sentBytes
      this.#changedAt = now
    }
    return now - this.#changedAt
  }
}

/**
 * Closes connections whose clients do not read their responses, or do not close after the last one.
 */
export function closeOverdue(
  connections: Iterable<ClientConnection>,
  clientTimeoutMs: number,
): void {
  const now = performance.now()
  for (const connection of connections) {
    const { socket } = connection
    if (socket.writableFinished) {
      if (connection.stalledMs(now) > LINGER_MS) socket.destroy()
    } else if (connection.stalledMs(now) > clientTimeoutMs) drop(socket)
  }
}
