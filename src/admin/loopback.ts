import type { IncomingMessage } from 'node:http'
import { isIPv4 } from 'node:net'
import { RequestHeaders } from '../http/headers.ts'
import { authorityOf } from '../http/target.ts'

/**
 * Whether a request comes from this machine itself (or from the Pod, or through a forwarded port).
 *
 * A loopback connection does not prove it, for two reasons. A web page elsewhere can point its own
 * name to 127.0.0.1 and read the answers through a browser on this machine (DNS rebinding). Such a
 * browser still names the page's host, so every host in the request has to be loopback. And a proxy
 * on this machine may forward requests from anywhere, so a request with a proxy's fields is
 * refused.
 *
 * A page elsewhere could also ask under the name `localhost`. Its browser keeps the answers from it, but answering
 * takes work, again and again. Browsers say so (Fetch Metadata), and only links from elsewhere may lead here.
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

function isLoopbackHost(host: string): boolean {
  const [, name = ''] = /^(\[[^\]]*\]|[^:]*)(?::[0-9]*)?$/.exec(host.toLowerCase()) ?? []
  return name === 'localhost' || name === '[::1]' || (isIPv4(name) && isLoopback(name))
}

/** A socket that takes both families shows an IPv4 address as ::ffff:127.0.0.1. */
function isLoopback(address: string): boolean {
  const plain = address.replace(/^::ffff:/i, '')
  return plain === '::1' || (isIPv4(plain) && plain.startsWith('127.'))
}
