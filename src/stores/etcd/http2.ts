import {
  connect,
  type ClientHttp2Session,
  type ClientHttp2Stream,
  type OutgoingHttpHeaders,
} from 'node:http2'
import net from 'node:net'
import tls, { type ConnectionOptions } from 'node:tls'
import type { GrpcTransportOptions } from '@connectrpc/connect-node'

type SessionManager = NonNullable<GrpcTransportOptions['sessionManager']>

/**
 * One HTTP/2 connection for the gRPC transport. It never reconnects.
 *
 * The library's own session manager removes its error listener while an error may still be due, and
 * a GOAWAY then ends the process (https://github.com/connectrpc/connect-es/issues/1768). Here,
 * error listeners are never removed.
 */
export class Http2Connection implements SessionManager {
  readonly authority: string
  /**
   * Resolves when the server has sent its settings. A TCP connection proves nothing, because the
   * kernel accepts it even if the server hangs.
   */
  readonly ready: Promise<void>
  readonly #session: ClientHttp2Session
  readonly #socket: net.Socket

  constructor(endpoint: string, options: ConnectionOptions) {
    const url = new URL(endpoint)
    this.authority = url.origin
    this.#socket = openSocket(url, options)
    this.#session = connect(url, {
      createConnection: () => this.#socket,
      settings: { enablePush: false },
    })
    this.ready = new Promise((resolve, reject) => {
      this.#session.once('remoteSettings', () => resolve())
      // Later errors reach the open streams.
      this.#session.on('error', reject)
      // The session does not report it when the server refuses the client's certificate.
      this.#socket.on('error', reject)
      this.#session.once('close', () => reject(this.#closedError()))
    })
  }

  /** Whether the connection accepts new requests. False after a GOAWAY. */
  get isOpen(): boolean {
    return !this.#session.closed && !this.#session.destroyed
  }

  request(method: string, path: string, headers: OutgoingHttpHeaders): Promise<ClientHttp2Stream> {
    return new Promise((resolve) => {
      const stream = this.#session.request({ ...headers, ':method': method, ':path': path })
      // The transport adds its listener only after this promise has resolved.
      resolve(stream.on('error', () => undefined))
    })
  }

  notifyResponseByteRead(): void {
    // The transport calls this to schedule keepalive pings. Request timeouts replace those pings.
  }

  /** Fails all open requests. */
  close(): void {
    // Close later, because the caller may run inside the callback for a stream that the server has
    // reset. If another stream is destroyed there, Node 20 loops in nghttp2 until it runs out of
    // memory.
    setImmediate(() => {
      this.#session.destroy(this.#closedError())
      // The session only ends its socket, which stays open for as long as the server hangs.
      this.#socket.destroy()
    })
  }

  #closedError(): Error {
    return new Error(`the connection to ${this.authority} was closed`)
  }
}

function openSocket({ protocol, hostname, port }: URL, options: ConnectionOptions): net.Socket {
  const host = hostname.replace(/^\[|\]$/g, '')
  if (protocol === 'http:') return net.connect({ host, port: port === '' ? 80 : Number(port) })
  return tls.connect({
    host,
    port: port === '' ? 443 : Number(port),
    ALPNProtocols: ['h2'],
    // The server name must not be an address (RFC 6066, section 3).
    ...(net.isIP(host) === 0 && { servername: host }),
    ...options,
  })
}
