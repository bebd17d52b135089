/** The local URL of a run. */
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import http from 'node:http'
import type { AddressInfo } from 'node:net'
import type { Duplex } from 'node:stream'
import { codeOf } from '../../../base/errors.ts'
import type { Forwarder } from './forwarder.ts'
import { MAX_HEADER_BYTES, refuse, splitUrl } from './messages.ts'
import type { RunSettings } from './settings.ts'

/** Listens until the process ends, and hands requests for the proxy to `forwarder`. */
export async function listen(forwarder: Forwarder, { url, host }: RunSettings): Promise<URL> {
  // Timeouts and limits are the proxy's business.
  const server = http.createServer({
    IncomingMessage: LocalRequest,
    requestTimeout: 0,
    keepAliveTimeout: 0,
    maxHeaderSize: MAX_HEADER_BYTES,
  })
  const local = await bind(server)
  const authorities = [local.host, url.host, host ?? url.host].map(normalize)
  const take = (req: http.IncomingMessage, to: http.ServerResponse | Duplex, head?: Buffer) => {
    to.on('error', () => to.destroy())
    const absolute = splitUrl(req.url)
    if (req.method === 'CONNECT') {
      refuse(to, 405, 'A token cannot be added inside a tunnel. Send the request to FENCING_URL.')
    } else if (absolute !== undefined && !authorities.includes(normalize(absolute.authority))) {
      refuse(to, 403, `Only requests to ${url.host} are forwarded. List other hosts in no_proxy.`)
    } else {
      if (absolute !== undefined) req.url = absolute.rest.replace(/^\/?/, '/')
      forwarder.forward(req, to, head)
    }
  }
  for (const event of ['request', 'checkContinue', 'upgrade', 'connect']) server.on(event, take)
  return local
}

/**
 * The address must not come up again, or a process left from this run could write with a later run's token.
 * Ports are soon reused, but Linux has 16 million loopback addresses.
 */
async function bind(server: http.Server): Promise<URL> {
  const random = [127, randomInt(1, 255), randomInt(256), randomInt(1, 255)].join('.')
  try {
    await once(server.listen(0, random), 'listening')
  } catch (error) {
    if (codeOf(error) !== 'EADDRNOTAVAIL') throw error
    await once(server.listen(0, '127.0.0.1'), 'listening')
  }
  const { address, port } = server.address() as AddressInfo
  return new URL(`http://${address}:${port}`)
}

function normalize(authority: string): string {
  return authority.toLowerCase().replace(/:80$/, '')
}

/**
 * Declines every upgrade but WebSocket. Java and `curl --http2` offer h2c on ordinary requests, and Node 20 has no
 * `shouldUpgradeCallback`.
 */
class LocalRequest extends http.IncomingMessage {
  /** The base class sets `upgrade` before a private field would exist. */
  declare offersUpgrade: boolean

  get upgrade(): boolean {
    if (!this.offersUpgrade) return false
    return (
      this.method === 'CONNECT' ||
      (this.method === 'GET' && this.headers.upgrade?.toLowerCase() === 'websocket')
    )
  }

  set upgrade(isOffered: boolean) {
    this.offersUpgrade = isOffered
  }
}
