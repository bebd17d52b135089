import type { Socket } from 'node:net'
import { hasConnectionCredentials } from '../authentication.ts'
import { connectorTo, type Connect } from '../connect.ts'
import { Connection, type Pool, type Borrower } from './connection.ts'
import type { ForwardSettings, Outgoing } from '../exchange.ts'

/**
 * NTLM and Negotiate authenticate a connection: every later request on it runs as that user. So
 * once a client connection has sent such credentials, it gets an upstream connection of its own,
 * called its *pin*. The pin carries that client's reads, writes and upgrades, and never those of
 * another client.
 */

/** A client can keep its pin indefinitely, so a request beyond the limit is refused, not queued. */
export const TOO_MANY_PINS =
  'Too many client connections use NTLM or Negotiate (upstream.maxPinnedConnections). Nothing was sent. Try again.'

export interface PinningSettings extends ForwardSettings {
  /**
   * The pins that a proxy's forwarders and tunnels share. If this is undefined, each forwarder
   * creates its own `Pins`.
   */
  readonly pins?: Pins
}

/** The pins of all client connections. They outlive a reload. */
export class Pins {
  readonly #pins = new Map<Socket, Pin>()
  readonly #upstreams = new WeakMap<ForwardSettings, PinTarget>()

  /**
   * Returns the pin that has to carry a request. The client connection must be open. Returns
   * undefined if the request needs no pin, and `full` if a new pin would exceed the limit.
   */
  of({ req, headers }: Outgoing, settings: ForwardSettings): Pin | 'full' | undefined {
    const { socket } = req
    const known = this.#pins.get(socket)
    if (known !== undefined) {
      known.upstream = this.#upstreamOf(settings)
      return known
    }
    if (!hasConnectionCredentials(headers)) return undefined
    if (this.#pins.size >= settings.maxPinnedConnections) return 'full'
    const pin = new Pin(socket, this.#upstreamOf(settings), () => this.#pins.delete(socket))
    this.#pins.set(socket, pin)
    return pin
  }

  #upstreamOf(settings: ForwardSettings): PinTarget {
    const known = this.#upstreams.get(settings)
    if (known !== undefined) return known
    const { url, socketPath, tls } = settings
    const upstream = {
      identity: JSON.stringify([url, socketPath, tls?.ca, tls?.serverName]),
      settings: { ...settings, keepAliveMs: Infinity, maxConnectionAgeMs: Infinity },
      // Do not use the shared read buffer, because a tunnel may take over the socket.
      connect: connectorTo(settings),
    }
    this.#upstreams.set(settings, upstream)
    return upstream
  }
}

interface PinTarget {
  /** Identifies the upstream server. It changes if a reload configures another server. */
  readonly identity: string
  readonly settings: ForwardSettings
  readonly connect: Connect
}

/**
 * The upstream connection of one client connection. If the upstream connection is lost, the next
 * request opens another, and the upstream challenges the client again.
 */
export class Pin implements Pool {
  readonly isPinned = true
  /** The upstream, according to the settings of the newest request. */
  upstream: PinTarget
  /** How many WebSocket handshakes have received a 401. */
  challengedUpgrades = 0
  readonly #client: Socket
  readonly #onEnd: () => void
  #held: { readonly connection: Connection; readonly identity: string; isBusy: boolean } | undefined
  #stopOpening: (() => void) | undefined
  /**
   * The exchange that waits for the connection. There is at most one, because the requests of a
   * client connection are handled in turn.
   */
  #waiting: Borrower | undefined

  constructor(client: Socket, upstream: PinTarget, onEnd: () => void) {
    this.#client = client
    this.upstream = upstream
    this.#onEnd = onEnd
    client.once('close', () => this.#serveSoon())
  }

  get isOpening(): boolean {
    return this.#stopOpening !== undefined
  }

  request(borrower: Borrower): void {
    this.#waiting = borrower
    this.#serveSoon()
  }

  cancel(borrower: Borrower): void {
    if (this.#waiting !== borrower) return
    this.#waiting = undefined
    this.#stopOpening?.()
    this.#stopOpening = undefined
    this.#serveSoon()
  }

  giveBack(): void {
    if (this.#held !== undefined) this.#held.isBusy = false
    this.#serveSoon()
  }

  lose(connection: Connection): void {
    if (this.#held?.connection === connection) this.#held = undefined
    this.#serveSoon()
  }

  /** Gives up the socket of an idle connection, for an upgrade. */
  detach(): Socket | undefined {
    this.#closeIfUnusable()
    return this.#held?.isBusy === false ? this.#held.connection.detach() : undefined
  }

  /** Takes an idle socket that no other client has used. */
  attach(socket: Socket): void {
    if (this.#held !== undefined || socket.destroyed) {
      socket.destroy()
      return
    }
    const { settings, identity } = this.upstream
    this.#held = { connection: new Connection(socket, settings, this), identity, isBusy: false }
    this.#serveSoon()
  }

  /** Defers `#serve`, so that the event loop first notices if the upstream has disconnected. */
  #serveSoon(): void {
    setImmediate(this.#serve)
  }

  readonly #serve = (): void => {
    this.#closeIfUnusable()
    const held = this.#held
    const borrower = this.#waiting
    if (this.#client.destroyed) {
      // A write continues without its client, and keeps the pin until it has ended.
      if (held === undefined) this.#onEnd()
      return
    }
    if (borrower === undefined) return
    if (held?.isBusy === false) {
      this.#waiting = undefined
      held.isBusy = borrower.take(held.connection)
      return
    }
    borrower.wait()
    if (held === undefined && !this.isOpening) this.#open(borrower)
  }

  #open(borrower: Borrower): void {
    this.#stopOpening = this.upstream.connect((error, socket) => {
      this.#stopOpening = undefined
      if (error === null) this.attach(socket)
      else {
        this.#waiting = undefined
        borrower.fail(error)
      }
    }, borrower.source)
  }

  #closeIfUnusable(): void {
    if (this.#held?.isBusy !== false) return
    const { connection, identity } = this.#held
    const isWanted = !this.#client.destroyed && identity === this.upstream.identity
    if (isWanted && connection.isUsable(performance.now())) return
    this.#held = undefined
    connection.close()
  }
}
