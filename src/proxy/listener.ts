import { IncomingMessage, ServerResponse, createServer, type Server } from 'node:http'
import { createServer as createSecureServer } from 'node:https'
import net, { type Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { setImmediate as afterReading, setTimeout as sleep } from 'node:timers/promises'
import type { SecureContextOptions } from 'node:tls'
import { rawFailure } from '../http/problems.ts'
import type { ServerTls } from '../http/net/certificate.ts'
import { transportOf, drop, isTls } from '../http/net/drop.ts'
import type { Proxy } from './proxy.ts'
import type { ThrottledLog } from '../telemetry/throttled-log.ts'
import { REPLICA, contextForReplicas } from '../http/net/replica-tls.ts'
import { LINGER_MS } from '../http/body.ts'

export interface ListenerSettings {
  readonly clientTimeoutMs: number
  /** Undefined for plain HTTP. */
  readonly tls: ServerTls | undefined
}

export interface Listener {
  readonly server: Server
  /** Shows another certificate to those who connect from now on. Open connections stay open. */
  renew(tls: ServerTls): void
  /** Changes how long it waits for clients, from now on. */
  setTimes(clientTimeoutMs: number): void
  /**
   * Takes no more connections. Requests that still come on open ones are answered, and each answer
   * closes its connection. Resolves when no connection is idle any more, after DRAIN_MS at the latest.
   */
  drain(): Promise<void>
  /** Closes every connection at once. */
  close(): Promise<void>
}

/**
 * How long an idle connection may stay open while the listener drains. A request that was sent before
 * its client could know of the stop arrives within a round trip. And a busy client uses each of its
 * connections within this time, and so is told to close it.
 */
const DRAIN_MS = 1_000

/** How often `drain` looks whether a connection is still idle. */
const DRAIN_LOOK_MS = 20

/**
 * The data port: a plain Node HTTP server, over TLS if there is a certificate, with nothing between its
 * parser and the proxy. The settings stop Node from hiding things from the proxy, or deciding them in
 * its place.
 *
 * Every connection is closed in the same way. After the last answer the proxy ends its side. It
 * then reads and drops what the client still sends, because a reset could overtake the answer (RFC
 * 9112, 9.6). If the client has not closed the connection after LINGER_MS, `closeOverdue` does.
 */
export function createListener(
  proxy: Pick<Proxy, 'handle'>,
  refusals: ThrottledLog,
  { clientTimeoutMs, tls }: ListenerSettings,
): Listener {
  /** The open connections, without the upgraded ones that the proxy is handling. */
  const connections = new Map<Duplex, Connection>()
  const options = {
    IncomingMessage: class extends UpgradableRequest {
      protected get isAlone(): boolean {
        const connection = connections.get(this.socket)
        return connection !== undefined && connection.takesMore && !connection.owesResponse
      }
    },
    // A large upload may take as long as it needs. The proxy itself ends one that stalls.
    requestTimeout: 0,
    connectionsCheckingInterval: Math.min(1_000, Math.ceil(clientTimeoutMs / 4)),
    // The proxy checks Host itself, and says what is wrong with it.
    requireHostHeader: false,
  }
  let forReplicas = tls && contextForReplicas(tls)
  const secure =
    tls &&
    createSecureServer({
      ...options,
      ...contextOf(tls),
      requestCert: tls.clientCa !== undefined,
      SNICallback: (name, use) => use(null, name === REPLICA ? forReplicas : undefined),
      handshakeTimeout: clientTimeoutMs,
      // curl --http1.0 offers nothing else than http/1.0.
      ALPNProtocols: ['http/1.1', 'http/1.0'],
      allowHalfOpen: true,
    })
  const server: Server = secure ?? createServer(options)
  /** The event that brings a connection on which HTTP is spoken. */
  const opened = secure === undefined ? 'connection' : 'secureConnection'
  const setTimes = (clientTimeoutMs: number) => {
    server.headersTimeout = clientTimeoutMs
    server.keepAliveTimeout = Math.max(clientTimeoutMs, 5_000)
  }
  setTimes(clientTimeoutMs)
  // Keep all fields. By default Node drops those beyond a limit, but frames the body by them.
  server.maxHeadersCount = 0
  // A client that ends its side after the request still gets its answer. Node's types lack this.
  Object.assign(server, { httpAllowHalfOpen: true })

  /** Every open connection. Those over TLS are here as TCP connections. */
  const sockets = new Set<Socket>()
  /** TCP connections on which the TLS handshake is not over, by their addresses. */
  const handshakes = new Map<string, Socket>()
  server.on('connection', (socket: Socket) => {
    if (sockets.has(socket)) return
    sockets.add(socket)
    const ends = endsOf(socket)
    if (secure !== undefined && socket.remoteAddress !== undefined) handshakes.set(ends, socket)
    socket.once('close', () => {
      sockets.delete(socket)
      if (handshakes.get(ends) === socket) handshakes.delete(ends)
    })
  })

  server.on('listening', () => {
    const timer = setInterval(() => closeOverdue(connections, server.headersTimeout), LOOK_MS)
    timer.unref()
    server.once('close', () => clearInterval(timer))
  })
  server.on(opened, (socket: Socket) => {
    if (!connections.has(socket)) {
      socket.once('close', () => connections.delete(socket))
      handshakes.delete(endsOf(socket))
    }
    connections.set(socket, new Connection(socket))
    stopParsingAtUpgrades(socket)
    // Node calls this after the last answer, and would close the connection at once.
    socket.destroySoon = () => socket.end()
  })

  const take = (req: IncomingMessage, res: ServerResponse) => {
    const connection = connections.get(req.socket)
    // After an answer that closes the connection, further requests get none and must not be carried
    // out (RFC 9112, 9.6). The client may send them again on another connection.
    if (connection === undefined || !connection.takesMore) {
      req.resume()
      return
    }
    if (res.socket === null && !connection.mayPipeline(res)) return
    connection.newest = res
    if (req instanceof UpgradableRequest && req.saysUpgrade === true) {
      // The upgrade was not granted, but the client may already be using the new protocol. And Node
      // has dropped what it read behind the request.
      connection.takeNoMore()
      res.shouldKeepAlive = false
    }
    // The server is closing: do not keep this connection.
    if (!server.listening) res.shouldKeepAlive = false
    void proxy.handle(req, res)
  }
  server.on('request', take)
  server.on('checkContinue', take)
  server.on('checkExpectation', take)

  /**
   * For an upgrade or a CONNECT. Node gives up the connection, so the answer needs a new response.
   */
  const takeSocket = async (req: IncomingMessage, head: Buffer) => {
    const { socket } = req
    const connection = connections.get(socket)
    const destroy = () => socket.destroy()
    socket.on('error', destroy)
    const res = closingResponse(req)
    // A tunnel may be silent for as long as its ends like.
    connections.delete(socket)
    await proxy.handle(req, res, head)
    if (connection === undefined || socket.destroyed) return
    connections.set(socket, connection)
    if (res.shouldKeepAlive && server.listening && !socket.readableEnded) {
      // The upstream has challenged the client, whose next request continues the authentication.
      res.detachSocket(socket)
      server.emit(opened, socket.off('error', destroy))
    } else socket.end().resume()
  }
  server.on('upgrade', (req, _socket, head) => {
    if (req instanceof UpgradableRequest && !req.asksForConnection)
      reloadConfig(req, head, () => server.emit(opened, req.socket))
    else void takeSocket(req, head)
  })
  server.on('connect', (req, _socket, head) => void takeSocket(req, head))

  server.on('clientError', (error: NodeJS.ErrnoException, socket) => {
    const connection = connections.get(socket)
    if (connection === undefined) reportHandshake(refusals, error, socket)
    if (connection === undefined || error.code === 'ECONNRESET') socket.destroy()
    else if (connection.takesMore) {
      connection.takeNoMore()
      if (connection.owesResponse) connection.endAfterResponses()
      else socket.end(rawFailure(...reasonOf(error)))
    }
  })

  const idle = () => [...connections.values()].filter((connection) => connection.isIdle)
  return {
    server,
    setTimes,
    renew(renewed) {
      secure?.setSecureContext(contextOf(renewed))
      forReplicas = contextForReplicas(renewed)
    },
    async drain() {
      // The method of http.Server also closes idle connections, and with them requests on their way.
      net.Server.prototype.close.call(server)
      // Answers that have not begun can still tell their clients to use another connection.
      for (const { newest } of connections.values()) {
        if (newest?.headersSent === false) newest.shouldKeepAlive = false
      }
      const deadline = performance.now() + DRAIN_MS
      while (performance.now() < deadline && (handshakes.size > 0 || idle().length > 0)) {
        await sleep(DRAIN_LOOK_MS)
      }
      // If the process was busy, there may be requests that arrived in time.
      await afterReading()
      for (const { socket } of idle()) socket.end()
      for (const socket of handshakes.values()) socket.destroy()
    },
    async close() {
      for (const socket of sockets) socket.destroy()
      await new Promise((resolve) => server.close(resolve))
    },
  }
}

function contextOf({ cert, key, clientCa }: ServerTls): SecureContextOptions {
  return { cert, key, ca: clientCa, minVersion: 'TLSv1.2' }
}

/** Both ends of a TCP connection, which no other open one has. Over TLS they are the same. */
function endsOf({ remoteAddress, remotePort, localAddress }: Socket): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`
}

/** What is wrong, and what to do, by the codes of OpenSSL. */
const HANDSHAKES: Readonly<Record<string, string>> = {
  ERR_SSL_HTTP_REQUEST: 'a client spoke plain HTTP: give it a URL that begins with https://',
  ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE:
    'a client showed no certificate: give it one that tls.clientCa has signed',
  ERR_SSL_TLSV1_ALERT_UNKNOWN_CA:
    'a client does not trust tls.cert: give it the certificate of the authority that signed that',
}

/**
 * Logs why a TLS connection did not come about. Health checks that only connect, and clients that
 * change their mind, look like a reset, and are left out.
 */
function reportHandshake(
  refusals: ThrottledLog,
  error: NodeJS.ErrnoException,
  socket: Duplex,
): void {
  if (!isTls(socket)) return
  // What is wrong with the client's certificate: a code, which Node's types take for an error.
  const flaw = socket.authorizationError as Error | null
  if (error.code === 'ECONNRESET' && flaw === null) return
  const result = String(flaw ?? error.code)
  refusals.warn(
    // Node has closed the connection already if the certificate is wrong. Then only its carrier still knows.
    { event: 'handshake_failed', result, remote: transportOf(socket).remoteAddress },
    flaw === null
      ? (HANDSHAKES[result] ?? 'a client could not connect over TLS')
      : "a client's certificate was refused: it must be valid, and signed by tls.clientCa",
  )
}

/**
 * Lets the server read a request again, without the `Upgrade` that is ignored. Node stops reading at
 * such a field, and `head` is what came behind it. Otherwise Node would drop that, and take the rest
 * of a body for a request.
 */
function reloadConfig(req: IncomingMessage, head: Buffer, open: () => void): void {
  const { method, url, httpVersion, rawHeaders, socket } = req
  let text = `${method} ${url} HTTP/${httpVersion}\r\n`
  for (let i = 0; i + 1 < rawHeaders.length; i += 2) {
    const name = rawHeaders[i] as string
    if (name.toLowerCase() !== 'upgrade') text += `${name}: ${rawHeaders[i + 1]}\r\n`
  }
  socket.unshift(Buffer.concat([Buffer.from(`${text}\r\n`, 'latin1'), head]))
  open()
}

/** A response on a connection that Node has given up. By default it is the last one there. */
function closingResponse(req: IncomingMessage): ServerResponse {
  const res = new ServerResponse(req)
  res.assignSocket(req.socket)
  res.shouldKeepAlive = false
  return res
}

/** The parser that Node attaches to a socket. Node's types lack it. */
interface RequestParser {
  onIncoming: (req: UpgradableRequest, keepAlive: boolean) => number
}

/** Tells llhttp to parse nothing behind the head. */
const STOP_AFTER_HEAD = 2

/**
 * Makes every Node give up the connection right behind the head of an upgrade. Node 26 would consume the
 * body first, and `reloadConfig` needs its raw bytes. Declining the upgrade is no alternative: Node then drops
 * what it has read behind the request, so the connection could not be kept.
 */
function stopParsingAtUpgrades(socket: Socket): void {
  const parser = Reflect.get(socket, 'parser') as RequestParser
  const { onIncoming } = parser
  parser.onIncoming = (req, keepAlive) => {
    const isUpgrade = req.upgrade
    const next = onIncoming(req, keepAlive)
    return isUpgrade ? STOP_AFTER_HEAD : next
  }
}

/** How many requests may wait on one connection for earlier answers. */
const MAX_PIPELINED = 100

/** How often `closeOverdue` looks. */
const LOOK_MS = 500

/** What Node's server does not say about a connection. */
class Connection {
  readonly socket: Socket
  /** The answer to the newest request. */
  newest: ServerResponse | undefined
  /** The newest request is the last one that is carried out. */
  #last = false
  /** How many requests wait for earlier answers. */
  #waiting = 0
  /** How many bytes had been sent at the last look, and when that number last changed. */
  #sentBytes = 0
  #changedAt = performance.now()

  constructor(socket: Socket) {
    this.socket = socket
  }

  /** Whether a further request would be carried out. */
  get takesMore(): boolean {
    return !this.#last && this.socket.writable
  }

  takeNoMore(): void {
    this.#last = true
  }

  /**
   * Whether an answer is not written yet, or Node has not finished with it. Answers are written in
   * order, so once the newest is closed, all are.
   */
  get owesResponse(): boolean {
    return this.newest?.closed === false
  }

  /** Whether the client may send a request, and has sent none that is not answered. */
  get isIdle(): boolean {
    return this.takesMore && !this.owesResponse
  }

  /**
   * Counts a request that arrived before the previous one was answered. If too many wait, closes
   * the connection and returns false.
   */
  mayPipeline(res: ServerResponse): boolean {
    // Requests that were read in one piece still arrive after the connection was closed.
    if (this.socket.destroyed || this.#waiting >= MAX_PIPELINED) {
      this.socket.destroy()
      return false
    }
    this.#waiting++
    res.once('socket', () => this.#waiting--)
    return true
  }

  /**
   * Ends the connection after the answers that are due, because what follows cannot be parsed. If
   * the newest request itself is incomplete, it gets no answer.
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

  /**
   * For how long the client has not taken what waits for it: an answer, or the end of the
   * connection.
   */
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
 * Closes the connection if a client does not read its answer, or does not close after the last one.
 */
function closeOverdue(connections: Map<Duplex, Connection>, clientTimeoutMs: number): void {
  const now = performance.now()
  for (const connection of connections.values()) {
    const { socket } = connection
    if (socket.writableFinished) {
      if (connection.stalledMs(now) > LINGER_MS) socket.destroy()
    } else if (connection.stalledMs(now) > clientTimeoutMs) drop(socket)
  }
}

function reasonOf({ code }: NodeJS.ErrnoException): Parameters<typeof rawFailure> {
  const detail = 'The request is not HTTP/1.1 (RFC 9112), or its head is too long or too late.'
  if (code === 'HPE_HEADER_OVERFLOW') return ['too-many-fields', detail]
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT') return ['client-timeout', detail]
  return ['bad-request', detail]
}

/**
 * Decides for which requests Node gives up their connection. Only a WebSocket handshake or a CONNECT
 * takes it over; those with another `Upgrade` (h2c) are read again without it. The request has to be
 * alone on the connection, because Node would lose earlier answers that are not written yet. Otherwise
 * it is handled as an ordinary request (RFC 9110, 7.8), and as the last one.
 */
abstract class UpgradableRequest extends IncomingMessage {
  /**
   * Declared only: the constructor of IncomingMessage sets it before fields of this class exist.
   */
  declare saysUpgrade: boolean | null

  /** Whether all earlier requests are answered and the connection takes another. */
  protected abstract get isAlone(): boolean

  get asksForConnection(): boolean {
    if (this.saysUpgrade !== true) return false
    if (this.method === 'CONNECT') return true
    // HTTP/1.0 has no upgrades (RFC 9110, 7.8).
    if (this.method !== 'GET' || this.httpVersion !== '1.1') return false
    return this.headers.upgrade?.toLowerCase() === 'websocket'
  }

  /** Node's parser sets this, and reads it again before it gives up the connection. */
  get upgrade(): boolean {
    return this.saysUpgrade === true && this.isAlone
  }

  set upgrade(upgrade: boolean | null) {
    this.saysUpgrade = upgrade
  }
}
