import type { IncomingMessage, ServerResponse } from 'node:http'

/** An unread body of up to this length is read and dropped, so that its connection can be kept. */
const WORTH_READING = 64 * 1024
/** How long a client may go on sending after the last answer on its connection. */
export const LINGER_MS = 2_000

/**
 * Deals with a body that an early answer leaves unread. A small one is read and dropped. Otherwise
 * the connection ends with this answer, and the listener lets the client go on sending for a
 * moment.
 */
export function discardBody(req: IncomingMessage, res: ServerResponse): void {
  const length = Number(req.headers['content-length'] ?? 0)
  const chunked = req.headers['transfer-encoding'] !== undefined
  if (req.complete || (length === 0 && !chunked)) return
  const { socket } = req
  const keep = !chunked && length <= WORTH_READING && req.headers.expect === undefined
  if (!keep) res.shouldKeepAlive = false
  // Not at 'finish', which Node itself listens for. Once V8 has seen arrays of two listeners live
  // long, it puts each new one into the old generation. That keeps the whole request in memory
  // until a full collection.
  res.once('close', () => {
    req.resume()
    if (!keep) return
    // Most bodies were read together with the head, and are parsed by then.
    setImmediate(() => {
      if (socket.destroyed || req.complete) return
      const timer = setTimeout(() => socket.destroy(), LINGER_MS)
      req.once('close', () => clearTimeout(timer))
    })
  })
}
