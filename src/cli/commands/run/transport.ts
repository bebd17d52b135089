/** Connections to the proxy. */
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { isIP } from 'node:net'
import { codeOf } from '../../../base/errors.ts'
import type { RunSettings } from './settings.ts'

/** Idle connections close before a server would close them, so that no request races with that. */
const IDLE_MS = 4_000

export function createAgent({ url, tls }: RunSettings): http.Agent {
  const options = { keepAlive: true, timeout: IDLE_MS }
  if (url.protocol === 'http:') return new http.Agent(options)
  // Node would take the name from the Host header. An address is verified, but not sent (RFC 6066, 3).
  const servername = isIP(hostnameOf(url)) === 0 ? url.hostname : ''
  return new https.Agent({ ...options, ...tls, servername })
}

/** Without the brackets of an IPv6 address. */
export function hostnameOf(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, '')
}

/** A `fetch` for lease requests. The global one can send neither a client certificate nor another `Host`. */
export function createFetch(settings: RunSettings): typeof fetch {
  const agent = createAgent(settings)
  const { url, host = url.host } = settings
  return async (input, { method, headers, body, signal } = {}) => {
    const request = (url.protocol === 'http:' ? http : https).request(
      input instanceof Request ? input.url : input,
      {
        agent,
        method,
        headers: { ...Object.fromEntries(new Headers(headers)), host },
        signal: signal ?? undefined,
      },
    )
    // An error after the response's head also fails its body.
    request.on('error', () => undefined).end(body)
    const [response] = (await once(request, 'response')) as [http.IncomingMessage]
    const { statusCode: status = 0 } = response
    if (status === 204) response.resume()
    return new Response(status === 204 ? null : response, { status })
  }
}

/** An error's message on one line. The error for a name with several addresses has only a code. */
export function reasonOf(error: Error): string {
  return error.message === '' ? (codeOf(error) ?? error.name) : error.message.trim()
}
