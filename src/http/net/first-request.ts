import type { Socket } from 'node:net'

/**
 * Lets Node's HTTP client send its first request on a connection that we have opened ourselves.
 *
 * Node 24.24 fails a request with "socket hang up" if its socket is connected and has unread bytes.
 * That check is meant for reused connections. On a new one, the bytes can be part of the TLS
 * handshake, or an early response. So this skips the check once.
 */
export function allowFirstRequest(socket: Socket): void {
  // Node's types omit `_handle`.
  const handle = Reflect.get(socket, '_handle') as { hasPendingRead?: () => boolean } | null
  if (handle?.hasPendingRead === undefined) return
  handle.hasPendingRead = () => {
    delete handle.hasPendingRead
    return false
  }
}
