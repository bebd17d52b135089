import { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { TLSSocket } from 'node:tls'

/**
 * Closes a connection at once, and makes the kernel forget what it has not sent yet. After an ordinary
 * close, it would send that whenever the other side reads on, up to some megabytes. And an HTTP/1.0
 * answer that ends with its connection would look complete.
 *
 * A Unix socket cannot be reset. What was written to it is already in the reader's queue, which holds
 * about 200 KiB. The reader gets that, and then an ordinary end.
 */
export function drop(socket: Socket): void {
  const carrier = transportOf(socket)
  // Only an open TCP connection has another side with an address. And in the moment in which our side
  // ends, a reset fails, and Node would lose the connection for ever.
  const isEnding = socket.writableEnded && socket.writableLength === 0 && !socket.writableFinished
  if (carrier.remoteAddress === undefined || isEnding) socket.destroy()
  else if (carrier === socket) socket.resetAndDestroy()
  else {
    // The TLS socket has to close its carrier itself. If the carrier is gone before, and this is called
    // during the handshake, Node frees memory that OpenSSL still uses.
    carrier.destroy = () => {
      Reflect.deleteProperty(carrier, 'destroy')
      return carrier.resetAndDestroy()
    }
    socket.destroy()
  }
}

/** The TCP connection or Unix socket that carries TLS, or `socket` itself if that is one. */
export function transportOf(socket: Socket): Socket {
  // Node's types lack this.
  const parent: unknown = Reflect.get(socket, '_parent')
  return parent instanceof Socket ? parent : socket
}

/** Does not ask for the class, because plain HTTP need not load TLS. */
export function isTls(socket: Duplex): socket is TLSSocket {
  return 'encrypted' in socket
}
