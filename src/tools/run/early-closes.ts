/**
 * Handles the clients of the local URL that do not wait for their response. One that half-closes
 * still gets it. One that closes has its requests aborted, which is reported, because it
 * may take them for done. They cannot be forwarded instead: the guards cannot tell whose socket a
 * closed one was, and a client that has given up may already have sent a newer write.
 *
 * Neither can they fail the run. The client may be another user's, or may have tried again.
 */
import type http from 'node:http'
import type { Socket } from 'node:net'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { isReadOnly } from '../../model/methods.ts'
import type { Forwarder } from './forwarder.ts'
import { findPeer, hasClosed } from './proc.ts'
import { describeRequest } from './refusals.ts'

/** Node accepts a connection, reads its request, and reads its end in a turn of its loop each. */
const QUIET_TURNS = 3

/** A process that the command has left may keep connecting. */
const MAX_TURNS = 100

export class EarlyCloses {
  readonly #forwarder: Forwarder
  readonly #say: (message: string) => void
  /** The unfinished responses of each open connection. */
  readonly #pending = new Map<Socket, Set<http.ServerResponse>>()
  readonly #said = new Set<string>()
  #quietTurns = 0

  constructor(forwarder: Forwarder, say: (message: string) => void) {
    this.#forwarder = forwarder
    this.#say = say
  }

  watch(socket: Socket): void {
    const pending = new Set<http.ServerResponse>()
    this.#pending.set(socket, pending)
    this.#quietTurns = 0
    socket.once('end', () => {
      // Without socket tables, a half-close cannot be told from a close.
      if (pending.size > 0 && findPeer(socket) === undefined) socket.destroy()
    })
    socket.once('close', () => {
      const isByClient = socket.readableEnded || socket.errored !== null
      if (!this.#pending.delete(socket) || !isByClient) return
      // A client that leaves in the middle of its request knows that it has not sent it.
      for (const { req, headersSent } of pending)
        if (req.complete && !headersSent) this.#report(req)
    })
  }

  /** Call it for a request that is handed to the forwarder. */
  noteTaken(res: http.ServerResponse): void {
    const pending = this.#pending.get(res.req.socket)
    pending?.add(res)
    res.once('finish', () => pending?.delete(res))
  }

  /** Call it for a request of a connection that the guard has not admitted. */
  noteRefused(req: http.IncomingMessage): void {
    if (hasClosed(req.socket)) this.#report(req)
  }

  /** Reports what the command has sent just before its exit. Call it before the forwarder stops. */
  async finish(): Promise<void> {
    this.#quietTurns = 0
    for (let turn = 0; turn < MAX_TURNS && this.#quietTurns++ < QUIET_TURNS; turn++)
      await nextTurn()
    for (const [socket, pending] of this.#pending)
      for (const res of pending) if (!res.headersSent && hasClosed(socket)) this.#report(res.req)
    this.#pending.clear()
  }

  #report(req: http.IncomingMessage): void {
    const { method = '' } = req
    const isWrite = !['GET', 'HEAD', 'OPTIONS'].includes(method) && !isReadOnly(method)
    const isSent = this.#forwarder.hasSent(req)
    if (isSent && !isWrite) return
    const what = isSent ? 'may not have been applied' : 'was not forwarded'
    if (!this.#said.has(what + String(isWrite)))
      this.#say(
        `${describeRequest(req)} ${what}, because its client closed the connection first. Let the client wait for the response.`,
      )
    this.#said.add(what + String(isWrite))
  }
}
