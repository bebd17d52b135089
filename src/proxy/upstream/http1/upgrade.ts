import type { ClientRequest, IncomingMessage } from 'node:http'
import httpProxy from 'http-proxy'

/**
 * `begun` is called when http-proxy has created the request to the upstream, before it adds its
 * listeners.
 */
export function createUpgrader(begun: (proxyReq: ClientRequest, req: IncomingMessage) => void) {
  // The tunnels open their connections themselves, so http-proxy needs no address.
  const proxy = httpProxy.createProxyServer({ target: 'http://upstream', ws: true })
  // http-proxy reports errors of the client's socket here. The tunnel notices them as a close.
  proxy.on('error', () => undefined)
  proxy.on('proxyReqWs', begun)
  return proxy
}
