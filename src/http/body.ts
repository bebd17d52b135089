import type { IncomingMessage, OutgoingMessage, ServerResponse } from 'node:http'

/** An unread body up to this size is read and discarded, so that its connection can be reused. */
const WORTH_READING = 64 * 1024
/** How long a client may keep sending after the last response on its connection. */
export const LINGER_MS = 2_000

/**
 * Handles a body that an early response leaves unread. A small one is read and discarded. Otherwise
 * the response closes the connection, and the client may keep sending for LINGER_MS.
 */
export function discardBody(req: IncomingMessage, res: ServerResponse): void {
  const length = Number(req.headers['content-length'] ?? 0)
  const chunked = req.headers['transfer-encoding'] !== undefined
  if (req.complete || (length === 0 && !chunked)) return
  const { socket } = req
  const keep = !chunked && length <= WORTH_READING && req.headers.expect === undefined
  if (!keep) res.shouldKeepAlive = false
  // Listen for 'close', because Node already has a listener for 'finish'. Once V8 has seen
  // long-lived arrays of two listeners, it allocates new ones in the old generation. That retains
  // the whole request until a full garbage collection.
  res.once('close', () => {
    req.resume()
    if (!keep) return
    // Most bodies arrive together with the head, and are parsed before this callback runs.
    setImmediate(() => {
      if (socket.destroyed || req.complete) return
      const timer = setTimeout(() => socket.destroy(), LINGER_MS)
      req.once('close', () => clearTimeout(timer))
    })
  })
}

/** Sends the head before there is a body. `flushHeaders` would encode it as UTF-8. */
export function flushHead(message: OutgoingMessage): void {
  message.write('', 'latin1')
}
