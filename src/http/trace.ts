/** The trace that a request belongs to, by its field `traceparent` (W3C Trace Context, level 2). */
import type { IncomingMessage } from 'node:http'

interface Parent {
  readonly traceId: string
  readonly spanId: string
  readonly traceFlags: number
}

/**
 * What the client says that the request is part of. Undefined if it says nothing, or nothing valid. If the
 * field was sent twice, Node joins the two, and that is not valid either.
 */
export function parentOf({ headers }: IncomingMessage): Parent | undefined {
  const [, traceId, spanId, flags = ''] =
    TRACEPARENT.exec(headers['traceparent']?.toString() ?? '') ?? []
  if (traceId === undefined || spanId === undefined) return undefined
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16) }
}

export function traceIdOf(req: IncomingMessage): string | undefined {
  return parentOf(req)?.traceId
}

/** `VERSION-TRACE-PARENT-FLAGS`. Versions later than 00 may add more behind that. */
const TRACEPARENT =
  /^(?!ff)[0-9a-f]{2}-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(?:$|(?<!^00.*)-)/

/**
 * Changes the request as if it had come with this `traceparent`. `tracestate` stays only if the client's
 * trace goes on, because it belongs to that.
 */
export function replaceTrace(req: IncomingMessage, traceparent: string, goesOn: boolean): void {
  const { headers, rawHeaders } = req
  for (let i = rawHeaders.length - 2; i >= 0; i -= 2) {
    const name = rawHeaders[i]?.toLowerCase()
    if (name === 'traceparent' || (name === 'tracestate' && !goesOn)) rawHeaders.splice(i, 2)
  }
  rawHeaders.push('traceparent', traceparent)
  headers['traceparent'] = traceparent
}
