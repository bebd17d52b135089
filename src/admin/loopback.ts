import type { IncomingMessage } from 'node:http'
import { isIPv4 } from 'node:net'
import { RequestHeaders } from '../http/headers.ts'
import { authorityOf } from '../http/target.ts'

/**
 * Whether a request comes from this machine, this Pod, or a forwarded port. A loopback connection
 * does not prove that, for three reasons.
 *
 * A remote web page can point its own name to 127.0.0.1, and read responses through a local browser
 * (DNS rebinding). The browser still sends the page's host, so every host in the request must be
 * loopback.
 *
 * A local proxy may forward requests from anywhere, so requests with forwarding headers are
 * rejected.
 *
 * A remote page can also send requests to `localhost`. It cannot read the responses, but it can
 * cause load. Browsers label such requests (Fetch Metadata), and only navigations are accepted from
 * other sites.
 */
export function isLocalRequest(req: IncomingMessage): boolean {
  const { remoteAddress = '', localAddress = '' } = req.socket
  if (!isLoopback(remoteAddress) || !isLoopback(localAddress)) return false
  const headers = new RequestHeaders(req.rawHeaders)
  if (headers.names.some((name) => FORWARDED.test(name))) return false
  const [site = 'none'] = headers.all('sec-fetch-site')
  const isOwn = site === 'none' || site === 'same-origin'
  if (!isOwn && !headers.all('sec-fetch-dest').includes('document')) return false
  const hosts = headers.all('host')
  const target = req.url ?? ''
  // A browser that uses this port as its proxy names the host in the target (RFC 9112, 3.2.2).
  const authority = target.startsWith('/') ? [] : [authorityOf(target) ?? '']
  return hosts.length === 1 && [...hosts, ...authority].every(isLoopbackHost)
}

const FORWARDED = /^(?:x[^a-z0-9](?:forwarded|real)|forwarded$|via$)/

export function isLoopbackHost(host: string): boolean {
  const [, name = ''] = /^(\[[^\]]*\]|[^:]*)(?::[0-9]*)?$/.exec(host.toLowerCase()) ?? []
  return name === 'localhost' || name === '[::1]' || (isIPv4(name) && isLoopback(name))
}

/** A dual-stack socket reports an IPv4 address as ::ffff:127.0.0.1. */
function isLoopback(address: string): boolean {
  const plain = address.replace(/^::ffff:/i, '')
  return plain === '::1' || (isIPv4(plain) && plain.startsWith('127.'))
}
