import type { Socket } from 'node:net'

/**
 * A client that stops sending (FIN) has either left or half-closed, and the wire does not show
 * which. A client that half-closes does so right after its request (`nc -N`); one that leaves does
 * so later. So an end that comes this soon counts as a half-close, and the client gets its answer.
 */
const HALF_CLOSE_MS = 2

/**
 * Calls `then` when the client leaves by ending its side of the connection. Where the request has
 * only just arrived (`isNew`), an end within the first moments is a half-close and is ignored.
 * Returns a function that stops watching.
 */
export function onDisconnect(socket: Socket, then: () => void, isNew = true): () => void {
  let early = isNew
  const onEnd = () => {
    if (!early) then()
  }
  socket.once('end', onEnd)
  if (!isNew) return () => void socket.off('end', onEnd)
  // The timer may fire late. `setImmediate` first lets the loop read an end that arrived in time.
  const timer = setTimeout(() => setImmediate(() => (early = false)), HALF_CLOSE_MS)
  return () => {
    clearTimeout(timer)
    socket.off('end', onEnd)
  }
}
