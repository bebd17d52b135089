/**
 * What many people would start with: http-proxy 1.18.1, with an agent that keeps connections. Arguments: its
 * port, and the upstream's port.
 */
import http from 'node:http'
import httpProxy from 'http-proxy-original'

const [port, upstreamPort] = process.argv.slice(2)
const proxy = httpProxy.createProxyServer({
  target: `http://127.0.0.1:${String(upstreamPort)}`,
  agent: new http.Agent({ keepAlive: true, maxSockets: 256 }),
})
proxy.on('error', (_error, req) => req.destroy())
http.createServer((req, res) => proxy.web(req, res, {})).listen(Number(port), '127.0.0.1')
