import type { ResponseHead } from './http1/parser.ts'
import { authenticatesConnection } from './authentication.ts'
import type { Outgoing } from './exchange.ts'

/** A body has no defined meaning for these methods (RFC 9110, 9.3), so handlers seldom read it. */
const IGNORE_BODY: ReadonlySet<string | undefined> = new Set(['GET', 'DELETE', 'OPTIONS', 'TRACE'])

/**
 * Whether another client may use the connection on which a fully sent request got this response.
 */
export function isShareable({ req, framing }: Outgoing, head: ResponseHead): boolean {
  if (authenticatesConnection(head)) return false
  if (framing.kind === 'none' || (framing.kind === 'length' && framing.bytes === 0)) return true
  // Some servers, such as Python's http.server, take an unread body for the start of the next
  // request.
  return head.status < 300 && !IGNORE_BODY.has(req.method)
}
