import { STATUS_CODES, type ServerResponse } from 'node:http'
import { endToEnd, listItems } from '../../http/headers.ts'

/**
 * Filters the upstream's response head for the client. `headers` has alternating names and values;
 * `names` has only the names, in lower case.
 */

/**
 * The upstream's reason phrase, or the standard one if that has control characters. With those, Node
 * would throw instead of writing the response.
 */
export function plainPhrase(status: number, phrase: string): string {
  return /^[\t\x20-\x7e\x80-\xff]*$/.test(phrase) ? phrase : (STATUS_CODES[status] ?? '')
}

/** The headers that the client gets. */
export function forwardedHeaders(
  res: ServerResponse,
  status: number,
  headers: readonly string[],
  names: readonly string[],
): string[] {
  const passed = endToEnd(headers, names, status === 204 ? isOursOrLength : isProxyHeader)
  const protocols = status === 426 ? valuesOf('upgrade', headers, names) : []
  if (protocols.length > 0) {
    // A 426 has to name the protocols (RFC 9110, 15.5.22), and Connection has to name that header.
    const connection = res.shouldKeepAlive ? 'Upgrade' : 'close, Upgrade'
    passed.push('Upgrade', protocols.join(', '), 'Connection', connection)
  }
  return passed
}

/**
 * Forwards an interim response (RFC 9110, 15.2), such as 103 Early Hints. Drops it if the client
 * reads too slowly to benefit.
 */
export function passInterim(
  res: ServerResponse,
  status: number,
  headers: readonly string[],
  names: readonly string[],
): void {
  const { socket } = res
  if (socket === null || res.headersSent || socket.writableNeedDrain) return
  const passed = endToEnd(headers, names, isOursOrLength)
  let head = `HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ''}\r\n`
  for (let i = 0; i + 1 < passed.length; i += 2) head += `${passed[i]}: ${passed[i + 1]}\r\n`
  socket.write(`${head}\r\n`, 'latin1')
}

/** Whether the body has a transfer coding other than chunked. No client asked for one. */
export function hasTransferCoding(headers: readonly string[], names: readonly string[]): boolean {
  if (!names.includes('transfer-encoding')) return false
  const codings = listItems(valuesOf('transfer-encoding', headers, names))
  return codings.some((coding) => coding !== 'chunked' && coding !== 'identity')
}

function valuesOf(name: string, headers: readonly string[], names: readonly string[]): string[] {
  return headers.filter((_, i) => i % 2 === 1 && names[(i - 1) / 2] === name)
}

/** Whether only the proxy may set this header. */
export function isProxyHeader(name: string): boolean {
  return name === 'x-request-id' || name.startsWith('fencing-')
}

/** A 1xx or 204 must not have a Content-Length (RFC 9110, 8.6). Forwarding one could confuse the client. */
function isOursOrLength(name: string): boolean {
  return name === 'content-length' || isProxyHeader(name)
}
