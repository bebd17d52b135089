import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'

/**
 * Resets a connection, so that the kernel discards unsent data. After an ordinary close, the kernel
 * would still deliver up to several megabytes whenever the peer reads. A truncated, close-delimited
 * HTTP/1.0 response would also look complete.
 *
 * A Unix socket cannot be reset. Written data is already in the reader's queue, which holds about
 * 200 KiB. The reader gets that data, and then an ordinary EOF.
 */
export function drop(socket: Socket): void {
  const transport = transportOf(socket)
  // Only an open TCP connection has a remote address. A reset also fails while our side is shutting
  // down, and Node would then leak the socket.
  const isEnding = socket.writableEnded && socket.writableLength === 0 && !socket.writableFinished
  if (transport.remoteAddress === undefined || isEnding) socket.destroy()
  else if (transport === socket) socket.resetAndDestroy()
  else {
    // The TLS socket has to close its transport itself. If the transport closes first during the
    // handshake, Node frees memory that OpenSSL still uses.
    transport.destroy = () => {
      Reflect.deleteProperty(transport, 'destroy')
      return transport.resetAndDestroy()
    }
    socket.destroy()
  }
}

/** The TCP or Unix socket under a TLS socket. Any other socket is returned unchanged. */
export function transportOf(socket: Socket): Socket {
  // Node's types omit `_parent`.
  const parent: unknown = Reflect.get(socket, '_parent')
  return parent instanceof Socket ? parent : socket
}

/** Avoids `instanceof`, so that this module does not load `node:tls`. */
export function isTls(socket: Duplex): socket is TLSSocket {
  return 'encrypted' in socket
}
