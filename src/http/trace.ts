/** Reads and writes the `traceparent` header (W3C Trace Context, level 2). */
import type { IncomingMessage } from 'node:http'

interface Parent {
  readonly traceId: string
  readonly spanId: string
  readonly traceFlags: number
}

/**
 * The parent span of a request. Undefined if the header is missing or invalid. Node joins a
 * repeated header, which makes it invalid.
 */
export function parentOf({ headers }: IncomingMessage): Parent | undefined {
  const { traceparent } = headers
  if (traceparent === undefined) return undefined
  const [, traceId, spanId, flags = ''] = TRACEPARENT.exec(traceparent.toString()) ?? []
  if (traceId === undefined || spanId === undefined) return undefined
  return { traceId, spanId, traceFlags: Number.parseInt(flags, 16) }
}

export function traceIdOf(req: IncomingMessage): string | undefined {
  return parentOf(req)?.traceId
}

/** `VERSION-TRACE-PARENT-FLAGS`. Versions after 00 may append more. */
const TRACEPARENT =
  /^(?!ff)[0-9a-f]{2}-(?!0{32})([0-9a-f]{32})-(?!0{16})([0-9a-f]{16})-([0-9a-f]{2})(?:$|(?<!^00.*)-)/

/**
 * Replaces the request's `traceparent`. Keeps `tracestate` only if the client's trace continues.
 */
export function replaceTrace(
  req: IncomingMessage,
  traceparent: string,
  continuesTrace: boolean,
): void {
  const { headers, rawHeaders } = req
  for (let i = rawHeaders.length - 2; i >= 0; i -= 2) {
    const name = rawHeaders[i]?.toLowerCase()
    if (name === 'traceparent' || (name === 'tracestate' && !continuesTrace))
      rawHeaders.splice(i, 2)
  }
  rawHeaders.push('traceparent', traceparent)
  headers['traceparent'] = traceparent
}
