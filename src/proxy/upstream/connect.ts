import net, { isIP, type Socket } from 'node:net'
import { connect as connectTls, createSecureContext } from 'node:tls'
import type { ForwardSettings } from './exchange.ts'
import { explain } from './unreachable.ts'

/** As much as Node reads at once. */
const READ_BYTES = 64 * 1024

/** The longest time that the backend has to accept a connection. */
const CONNECT_TIMEOUT_MS = 10_000

/** How often a Unix socket is tried again while too many connections wait there. */
const FULL_QUEUE_MS = 10

/**
 * Opens a connection to the backend, and reports once whether that worked. Returns a function that
 * breaks it off.
 */
export type Connect = (done: (...outcome: [null, Socket] | [Error, null]) => void) => () => void

/**
 * Returns what connects to the backend: over TCP or a Unix socket, and with TLS if the URL says so.
 *
 * It opens the TCP connection itself and does not leave that to Node's TLS socket, where nothing could
 * reset it.
 *
 * `sharesMemory`: what a connection has read is valid only while it emits `data`. To allocate memory for each
 * read takes as long as the read.
 *
 * @throws Error if `tls` holds no valid certificate or key.
 */
export function connectorTo(settings: ForwardSettings, sharesMemory = false): Connect {
  const { socketPath, tls, responseTimeoutMs } = settings
  const { protocol, hostname, port } = new URL(settings.url)
  const isSecure = protocol === 'https:'
  const host = hostname.replace(/^\[|\]$/g, '')
  const place = {
    ...(socketPath === undefined
      ? { host, port: port === '' ? (isSecure ? 443 : 80) : Number(port) }
      : { path: socketPath }),
    // Before version 22 of Node, its own limit is a quarter of that.
    highWaterMark: READ_BYTES,
  }
  // The certificate has to name the backend. Node would look for the client's Host.
  const name = tls?.serverName ?? host
  const { ca, cert, key } = tls ?? {}
  const secure = isSecure && {
    secureContext: createSecureContext({ ca, cert, key }),
    host: name,
    // An IP address must not be sent as a name (RFC 6066, 3).
    servername: isIP(name) === 0 ? name : '',
    ALPNProtocols: ['http/1.1'],
  }
  const input = sharesMemory && !isSecure ? Buffer.allocUnsafeSlow(READ_BYTES) : undefined
  const limitMs = Math.min(CONNECT_TIMEOUT_MS, responseTimeoutMs)
  /** Spares the next connection a part of the handshake. */
  let session: Buffer | undefined

  return (done) => {
    let socket: Socket | undefined
    let again: NodeJS.Timeout | undefined
    let isOver = false
    const stop = () => {
      isOver = true
      clearTimeout(again)
      clearTimeout(timer)
    }
    const fail = (error: NodeJS.ErrnoException) => {
      if (isOver) return
      if (error.code === 'EAGAIN') {
        // Where TCP would wait for the backend to accept more connections, a Unix socket fails.
        again = setTimeout(open, FULL_QUEUE_MS)
        return
      }
      stop()
      socket?.destroy()
      done(explain(error, settings), null)
    }
    const succeed = (opened: Socket) => {
      if (isOver) return
      stop()
      done(null, opened)
    }
    const open = () => {
      const onread = input && {
        buffer: input,
        callback: (bytes: number) => plain.emit('data', input.subarray(0, bytes)),
      }
      const plain: Socket = net
        .connect({ ...place, ...(onread && { onread }) })
        .on('error', fail)
        .setNoDelay(true)
        .setKeepAlive(true, 60_000)
      socket = plain
      plain.once('connect', () => {
        if (!secure) {
          succeed(plain)
          return
        }
        const encrypted = connectTls({ ...secure, socket: plain, session })
        encrypted.on('session', (next) => (session = next))
        encrypted.on('error', (error: Error) => {
          fail(error)
          // After a late alert, Node would go on and report a mere end.
          encrypted.destroy(error)
        })
        encrypted.once('secureConnect', () => succeed(encrypted))
      })
    }
    const timer = setTimeout(() => fail(new Error(`no connection within ${limitMs} ms`)), limitMs)
    open()
    return () => {
      if (isOver) return
      stop()
      socket?.destroy()
    }
  }
}
