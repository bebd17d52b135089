import type { Socket } from 'node:net'
import { asError } from '../../../base/errors.ts'
import { drop, isTls } from '../../../http/net/drop.ts'
import { ResponseParser, type ResponseHead, type Received } from './parser.ts'
import type { ForwardSettings } from '../exchange.ts'

/** An exchange that needs a connection. */
export interface Borrower {
  /** Whether the request is a HEAD. */
  readonly isForHead: boolean
  /** Sends the request over `connection`, or returns false if that is no longer wanted. */
  take(connection: Connection): boolean
  /** Reports that no connection is free. May be called several times. */
  wait(): void
  /** Gets the response, part by part. After its end, the taker releases or closes the connection. */
  receive(received: Received): void
  /** Reports that the answer will not come, or not to its end. */
  fail(cause: Error): void
}

/** Owns connections, and lends each to one exchange at a time. */
export interface Pool {
  /** Whether all its exchanges come from one client connection. */
  readonly isPinned: boolean
  /** Whether a connection is opening. */
  readonly isOpening: boolean
  /** Gives `taker` a connection when its turn comes, but not in this very call. */
  request(taker: Borrower): void
  /** Withdraws the request of `taker`. */
  cancel(taker: Borrower): void
  /** Called by a connection that can carry another exchange. */
  giveBack(connection: Connection): void
  /** Called by a connection that has closed, or has given up its socket. */
  lose(connection: Connection): void
}

/** An open connection. It carries one exchange at a time. */
export class Connection {
  readonly #socket: Socket
  readonly #settings: ForwardSettings
  readonly #pool: Pool
  readonly #parser = new ResponseParser()
  #taker: Borrower | undefined
  /** Something was sent for the current exchange. */
  #hasAsked = false
  /** How long it may be idle, as the backend says in its answers. */
  #idleMs = 0
  #usableUntil: number

  constructor(socket: Socket, settings: ForwardSettings, pool: Pool) {
    this.#socket = socket
    this.#settings = settings
    this.#pool = pool
    this.#parser.trustsBodiless = pool.isPinned
    this.#usableUntil = performance.now() + settings.keepAliveMs
    socket.on('data', this.#onData).on('end', this.#onEnd).on('close', this.#onClose)
  }

  /** Whether another exchange may begin here. */
  isUsable(now: number): boolean {
    return now < this.#usableUntil && !this.#socket.destroyed
  }

  /**
   * Whether written bytes still wait for room in the kernel. A TLS socket cannot tell: it confirms even
   * a completed write a turn later, and the response can come first.
   */
  get hasQueued(): boolean {
    return this.#socket.writableLength > 0 && !isTls(this.#socket)
  }

  /** Begins an exchange. Answers are for `taker` from now on. */
  begin(taker: Borrower): void {
    this.#taker = taker
    this.#parser.isForHead = taker.isForHead
  }

  /** Sends a text in which each character stands for one byte. */
  write(text: string): void {
    this.#hasAsked = true
    this.#socket.write(text, 'latin1')
  }

  /**
   * Sends a text and then a part of a body. Calls `done` when nothing of it is queued in this process any
   * more, or the connection has closed.
   */
  writePart(text: string, part: Buffer, done: () => void): void {
    this.#hasAsked = true
    this.#socket.cork()
    if (text !== '') this.#socket.write(text, 'latin1')
    this.#socket.write(part, done)
    this.#socket.uncork()
  }

  /** Lets the backend wait before it sends more. */
  pause(): void {
    this.#socket.pause()
  }

  resume(): void {
    this.#socket.resume()
  }

  /** Ends the exchange, and returns the connection to its pool. */
  release(): void {
    this.#taker = undefined
    this.#hasAsked = false
    this.#usableUntil = performance.now() + this.#idleMs
    this.#pool.giveBack(this)
  }

  /** Leaves the pool, and returns the open socket. The connection must be idle. */
  detach(): Socket {
    this.#parser.free()
    this.#pool.lose(this)
    return this.#socket
      .off('data', this.#onData)
      .off('end', this.#onEnd)
      .off('close', this.#onClose)
  }

  /** Closes the connection. Its exchange learns no more. */
  close(): void {
    this.#taker = undefined
    this.#socket.destroy()
  }

  /** Closes the connection in the middle of a request, as `drop` does. */
  drop(): void {
    this.#taker = undefined
    drop(this.#socket)
  }

  readonly #onData = (input: Buffer): void => {
    // Some servers send a 408 before they close a connection that is silent.
    if (this.#hasAsked) this.#pass(() => this.#parser.read(input))
    else this.#fail(new Error('the backend answered before it was asked'))
  }

  /** The end of the connection is also that of an answer without a length. */
  readonly #onEnd = (): void => {
    if (this.#hasAsked && !this.#isReset) this.#pass(() => this.#parser.end())
    this.#fail(new Error('the backend closed the connection'))
  }

  readonly #onClose = (): void => {
    this.#parser.free()
    this.#pool.lose(this)
    this.#fail(this.#socket.errored ?? new Error('the connection was closed'))
  }

  #pass(read: () => Received): void {
    const taker = this.#taker
    if (taker === undefined) return
    try {
      const received = read()
      for (const head of received.heads) this.#idleMs = idleMsAfter(head, this.#settings)
      taker.receive(received)
    } catch (error) {
      // Whatever a backend sends, it costs no more than its connection.
      this.#fail(asError(error))
    }
  }

  #fail(cause: Error): void {
    const taker = this.#taker
    this.close()
    taker?.fail(cause)
  }

  /**
   * Whether the connection was reset. Node takes a reset that arrives together with the last bytes for an
   * orderly end (libuv stops reading before the error). But after a reset the connection no longer has
   * another side. A Unix socket never has an address, and its other side cannot reset it.
   */
  get #isReset(): boolean {
    return this.#settings.socketPath === undefined && this.#socket.remoteAddress === undefined
  }
}

/** The backend may ask for less than the configuration (`Keep-Alive: timeout=1`), not for more. */
function idleMsAfter({ headers, names }: ResponseHead, { keepAliveMs }: ForwardSettings): number {
  const at = names.indexOf('keep-alive')
  if (at === -1) return keepAliveMs
  const [, seconds] = /timeout=(\d+)/.exec(headers[2 * at + 1] ?? '') ?? []
  return seconds === undefined
    ? keepAliveMs
    : Math.min(keepAliveMs, Number(seconds) * 1000 - MARGIN_MS)
}

/** A request has to arrive before the backend closes an idle connection. */
const MARGIN_MS = 500
