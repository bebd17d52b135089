import type { Socket } from 'node:net'
import { drop, isTls } from '../net/drop.ts'
import { AnswerParser, type AnswerHead, type Received } from './answer-parser.ts'
import type { Connect } from './connect.ts'
import { asError, type ForwardSettings } from './exchange.ts'

/** An exchange that needs a connection. */
export interface Taker {
  /** Whether the request is a HEAD. */
  readonly isForHead: boolean
  /** Whether the whole request was sent. */
  readonly isSent: boolean
  /** Sends the request over `connection`, or returns false if that is no longer wanted. */
  take(connection: Connection): boolean
  /** Reports that no connection is free. May be called several times. */
  wait(): void
  /** Gets the answer, part by part. */
  receive(received: Received): void
  /** Reports that the answer will not come, or not to its end. */
  fail(cause: Error): void
}

/**
 * Connections to the backend, up to a limit. When all are in use, exchanges queue in the order of
 * their arrival.
 */
export class Connections {
  readonly #settings: ForwardSettings
  readonly #connect: Connect
  readonly #limit: number
  readonly #open = new Set<Connection>()
  /** For each connection that is opening, what breaks that off. */
  readonly #opening = new Set<() => void>()
  /**
   * A stack: the connection used last is taken first, so that the others can become idle and close.
   */
  readonly #free: Connection[] = []
  readonly #queue: Taker[] = []
  #serving: NodeJS.Immediate | undefined
  #closingIdle: NodeJS.Timeout | undefined

  constructor(settings: ForwardSettings, connect: Connect, limit: number) {
    this.#settings = settings
    this.#connect = connect
    this.#limit = limit
  }

  /** Whether a connection is opening. */
  get isOpening(): boolean {
    return this.#opening.size > 0
  }

  /** Gives `taker` a connection when its turn comes, but not in this very call. */
  request(taker: Taker): void {
    this.#queue.push(taker)
    this.#serveSoon()
  }

  /** Removes `taker` from the queue. */
  cancel(taker: Taker): void {
    const at = this.#queue.indexOf(taker)
    if (at !== -1) this.#queue.splice(at, 1)
  }

  close(): void {
    clearImmediate(this.#serving)
    clearTimeout(this.#closingIdle)
    for (const stop of this.#opening) stop()
    for (const connection of this.#open) connection.close()
  }

  /** Called by a connection that can carry another exchange. */
  giveBack(connection: Connection): void {
    this.#free.push(connection)
    this.#closingIdle ??= setTimeout(this.#closeIdle, this.#settings.keepAliveMs).unref()
    this.#serveSoon()
  }

  /** Called by a connection that has closed. */
  lose(connection: Connection): void {
    this.#open.delete(connection)
    const at = this.#free.indexOf(connection)
    if (at !== -1) this.#free.splice(at, 1)
    this.#serveSoon()
  }

  /**
   * First lets the event loop read everything that has arrived. The backend may have closed a connection
   * that still looks free, above all if this process was paused. A write that is sent there is lost, and
   * nobody can tell whether it is.
   */
  #serveSoon(): void {
    if (this.#queue.length > 0) this.#serving ??= setImmediate(this.#serve)
  }

  readonly #serve = (): void => {
    this.#serving = undefined
    const now = performance.now()
    while (this.#queue.length > 0) {
      const connection = this.#free.pop()
      if (connection === undefined) break
      if (!connection.isUsable(now)) connection.close()
      else if (this.#queue.shift()?.take(connection) === false) this.#free.push(connection)
    }
    for (const taker of this.#queue) taker.wait()
    while (
      this.#queue.length > this.#opening.size &&
      this.#opening.size + this.#open.size < this.#limit
    ) {
      this.#openOne()
    }
  }

  #openOne(): void {
    const stop = this.#connect((error, socket) => {
      this.#opening.delete(stop)
      if (error === null) {
        const connection = new Connection(socket, this.#settings, this)
        this.#open.add(connection)
        this.giveBack(connection)
        return
      }
      // If fewer wait than connections are opening, all of them can still get one.
      if (this.#queue.length > this.#opening.size) this.#queue.shift()?.fail(error)
      this.#serveSoon()
    })
    this.#opening.add(stop)
  }

  readonly #closeIdle = (): void => {
    this.#closingIdle = undefined
    const now = performance.now()
    for (const connection of this.#free) if (!connection.isUsable(now)) connection.close()
    if (this.#free.length > 0) {
      this.#closingIdle = setTimeout(this.#closeIdle, this.#settings.keepAliveMs).unref()
    }
  }
}

/** An open connection. It carries one exchange at a time. */
export class Connection {
  readonly #socket: Socket
  readonly #settings: ForwardSettings
  readonly #pool: Connections
  readonly #parser = new AnswerParser()
  #taker: Taker | undefined
  /** Something was sent for the current exchange. */
  #hasAsked = false
  /** How long it may be idle, as the backend says in its answers. */
  #idleMs = 0
  #usableUntil: number

  constructor(socket: Socket, settings: ForwardSettings, pool: Connections) {
    this.#socket = socket
    this.#settings = settings
    this.#pool = pool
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
  begin(taker: Taker): void {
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
    const { isSent } = taker
    try {
      const received = read()
      taker.receive(received)
      // It may have closed the connection.
      if (this.#taker === undefined) return
      for (const head of received.heads) this.#idleMs = idleMsAfter(head, this.#settings)
      if (!received.isWhole) return
      if (isSent) this.#finish(received.keepsAlive)
      // Newer owners may write now, so the backend must not get more of this request.
      else this.drop()
    } catch (error) {
      // Whatever a backend sends, it costs no more than its connection.
      this.#fail(asError(error))
    }
  }

  #finish(staysOpen: boolean): void {
    // After a HEAD, some servers send a body, which would look like the next answer.
    if (!staysOpen || this.#parser.isForHead) {
      this.close()
      return
    }
    this.#taker = undefined
    this.#hasAsked = false
    this.#usableUntil = performance.now() + this.#idleMs
    this.#pool.giveBack(this)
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
function idleMsAfter({ fields, names }: AnswerHead, { keepAliveMs }: ForwardSettings): number {
  const at = names.indexOf('keep-alive')
  if (at === -1) return keepAliveMs
  const [, seconds] = /timeout=(\d+)/.exec(fields[2 * at + 1] ?? '') ?? []
  return seconds === undefined
    ? keepAliveMs
    : Math.min(keepAliveMs, Number(seconds) * 1000 - MARGIN_MS)
}

/** A request has to arrive before the backend closes an idle connection. */
const MARGIN_MS = 500
