import net, { isIP, type Socket } from 'node:net'
import { connect as connectTls, createSecureContext } from 'node:tls'
import type { ForwardSettings } from './exchange.ts'
import { createLookup } from './lookup.ts'
import { pathsFromPod, type Source } from './source.ts'
import { explainUnreachable } from './unreachable.ts'

/** The size of Node's socket reads. */
const READ_BYTES = 64 * 1024

/** How long the upstream has to accept a connection. */
export const CONNECT_TIMEOUT_MS = 10_000

/** The retry interval while a Unix socket's backlog is full. */
const FULL_QUEUE_MS = 10

/**
 * Opens an upstream connection, and calls `done` once. Returns a function that aborts the attempt.
 */
export type Connect = (
  done: (...outcome: [null, Socket] | [Error, null]) => void,
  source?: Source,
) => () => void

/**
 * Returns a function that connects to the upstream over TCP or a Unix socket, with TLS for an https
 * URL. The function opens the TCP socket itself, because a socket that `tls.connect` has opened
 * cannot be reset.
 *
 * With `sharesMemory`, all connections without TLS share one read buffer, so a chunk is valid only
 * during its `data` event. Allocating a buffer for each read takes as long as the read.
 *
 * @throws Error if `tls` holds no valid certificate or key.
 */
export function connectorTo(settings: ForwardSettings, sharesMemory = false): Connect {
  const { socketPath, tls, responseTimeoutMs } = settings
  const { protocol, hostname, port } = new URL(settings.url)
  const isSecure = protocol === 'https:'
  const host = hostname.replace(/^\[|\]$/g, '')
  const { lookup, forget } = createLookup(settings)
  const address = {
    ...(socketPath === undefined
      ? { host, port: port === '' ? (isSecure ? 443 : 80) : Number(port) }
      : { path: socketPath }),
    lookup,
    // Before Node 22, the default is a quarter of this.
    highWaterMark: READ_BYTES,
  }
  // The certificate must match the upstream's name, not the client's Host header.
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
  const paths = { default: [], pod: pathsFromPod(settings) }
  const limitMs = Math.min(CONNECT_TIMEOUT_MS, responseTimeoutMs)
  /** Lets the next connection resume the TLS session. */
  let session: Buffer | undefined

  return (done, source = 'default') => {
    let pathIndex = 0
    let refusal: Error | undefined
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
        // With a full backlog, TCP waits but a Unix socket fails.
        again = setTimeout(open, FULL_QUEUE_MS)
        return
      }
      if (error.code === 'ECONNREFUSED' && ++pathIndex < paths[source].length) {
        refusal = error
        open()
        return
      }
      stop()
      forget()
      socket?.destroy()
      // A refusal says more than the failure of a family that the Pod may lack.
      const cause = error.syscall === 'connect' ? (refusal ?? error) : error
      done(explainUnreachable(cause, settings), null)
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
        .connect({ ...address, ...paths[source][pathIndex], ...(onread && { onread }) })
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
          // Node would otherwise report a TLS alert after the handshake as an ordinary EOF.
          encrypted.destroy(error)
        })
        encrypted.once('secureConnect', () => succeed(encrypted))
      })
    }
    const timer = setTimeout(
      () =>
        fail(Object.assign(new Error(`no connection within ${limitMs} ms`), { code: 'ETIMEDOUT' })),
      limitMs,
    )
    open()
    return () => {
      if (isOver) return
      stop()
      socket?.destroy()
    }
  }
}
