/**
 * The API may build URLs from its own address, its own port, or `upstream.host`. Those do not lead to the proxy, so a worker
 * that follows one is not fenced. In response headers, they get the client's scheme and host.
 *
 * The port alone proves little. nginx puts its own behind the name in `Host`, but another service may have the same number
 * there. So such a URL changes only if a write is likely to go there, and nothing speaks for another service.
 */
import { unescape } from 'node:querystring'
import type { Config } from '../../../config/config.ts'
import { hostOf } from '../../../http/framing.ts'
import { namesOf, RequestHeaders } from '../../../http/headers.ts'
import { isTls } from '../../../http/net/drop.ts'
import type { Routes } from '../../routing/route.ts'
import type { LocationMapper, Outgoing } from './exchange.ts'
import type { ResponseHead } from './http1/parser.ts'
import { beginsLogin, endsLogin, gatewayHosts, withPort } from './other-service.ts'
import { clientScheme } from './scheme.ts'

/** What precedes the URL, its scheme, its host and port, and the rest. */
const URL_ALONE = /^()(https?:|wss?:)?\/\/([^/?#\s]+)(.*)$/is
const PATTERNS = new Map([
  ['location', URL_ALONE],
  ['content-location', URL_ALONE],
  ['refresh', /^([\d.]+[\s;,]+(?:url\s*=\s*)?['"]?)(https?:)?\/\/([^/?#\s'"]+)(.*)$/is],
])

const WEBSOCKET = /^ws/i
const REDIRECTS = new Set([301, 302, 303, 307, 308])
const KEEP_METHOD = new Set([307, 308])
const LOOPBACK = ['localhost', '127.0.0.1', '[::1]']

type Api = Pick<Config['upstream'], 'url' | 'socketPath' | 'host' | 'rewritePort'>

/** A URL in a response, and the request that got it. */
interface Link {
  readonly target: URL
  /** The request's URL, as the client has spelled it. */
  readonly source: URL
  readonly headers: RequestHeaders
  readonly status: number
  /** The client goes there by itself. */
  readonly isFollowed: boolean
  /** It sends its write there again. */
  readonly repeatsWrite: boolean
}

export class Locations implements LocationMapper {
  /** The origins of the API. It may take the scheme from `X-Forwarded-Proto`, so each has both. */
  readonly #origins: ReadonlySet<string>
  /** Undefined for a Unix socket. `aliases` are the other names of a loopback address. */
  readonly #address: { scheme: string; port: string; aliases: readonly string[] } | undefined
  readonly #rewritesPort: boolean
  readonly #routes: Routes
  /** Undefined once it has been called. */
  #warn: ((message: string) => void) | undefined

  constructor(
    { host, url, socketPath, rewritePort }: Api,
    routes: Routes,
    warn: (message: string) => void,
  ) {
    const hosts = host === undefined ? [] : [host]
    if (socketPath === undefined) {
      const api = new URL(url)
      const port = portOf(api)
      hosts.push(...[...hosts, api.hostname].map((name) => withPort(name, port)))
      const aliases = LOOPBACK.includes(api.hostname) ? LOOPBACK : []
      this.#address = { scheme: api.protocol, port, aliases }
    }
    this.#origins = new Set(
      hosts.flatMap((one) =>
        ['http:', 'https:'].flatMap((scheme) => parseOrigin(scheme, one) ?? []),
      ),
    )
    this.#rewritesPort = rewritePort
    this.#routes = routes
    this.#warn = warn
  }

  map(outgoing: Outgoing, { status, names }: ResponseHead, passed: string[]): void {
    if (!names.some(hasUrl)) return
    for (const [i, name] of namesOf(passed).entries()) {
      const match = PATTERNS.get(name)?.exec(passed[2 * i + 1] as string)
      if (match) passed[2 * i + 1] = this.#mapUrl(outgoing, match, name, status) ?? match.input
    }
  }

  /** The new value of the header `name`. Undefined if it stays. */
  #mapUrl(
    { req, path, isSafe }: Outgoing,
    match: RegExpExecArray,
    name: string,
    status: number,
  ): string | undefined {
    const headers = new RequestHeaders(req.rawHeaders)
    // An HTTP/1.0 client may name no host.
    const host = hostOf(req.url ?? '', headers)
    const own = `${clientScheme(headers, isTls(req.socket) ? 'https' : 'http')}:`
    const [, before = '', scheme = own, authority = '', rest = ''] = match
    const origin = parseOrigin(scheme.replace(WEBSOCKET, 'http'), authority)
    if (origin === undefined) return undefined
    // The client's own host is not the API. With https, it may be a TLS terminator that has not announced itself.
    if (host !== undefined && [own, 'https:'].some((one) => parseOrigin(one, host) === origin))
      return undefined
    // A URL in Refresh may be in quotes.
    const target = urlAt(origin, name === 'refresh' ? rest.replace(/['"].*/s, '') : rest)
    const source = urlAt(`${own}//${host ?? ''}`, path)
    const isRedirect = name === 'location' && REDIRECTS.has(status)
    const isFollowed = isRedirect || name === 'refresh'
    const repeatsWrite = isRedirect && isSafe !== true && keepsMethod(status, req.method)
    const link = { target, source, headers, status, isFollowed, repeatsWrite }
    if (!this.#origins.has(origin) && !this.#namesApiByPort(link)) return undefined
    if (isRedirect && isSafe === true && targetOf(target) === targetOf(source)) {
      this.#warn?.(loopWarning(origin))
      this.#warn = undefined
      return undefined
    }
    if (host === undefined) return before + rest.replace(/^[/\\]*/, '/')
    return `${before}${WEBSOCKET.test(scheme) ? own.replace('http', 'ws') : own}//${host}${rest}`
  }

  #namesApiByPort(link: Link): boolean {
    if (this.#address === undefined) return false
    const { target, source, headers, isFollowed, repeatsWrite } = link
    const { scheme, port, aliases } = this.#address
    const mayBeApi =
      portOf(target) === port &&
      [source.hostname, ...aliases].includes(target.hostname) &&
      [source.protocol, scheme].includes(target.protocol)
    if (!mayBeApi) return false
    const isTarget = (host: string) => parseOrigin(target.protocol, host) === target.origin
    if (gatewayHosts(headers, source.hostname).some(isTarget)) return false
    if (isFollowed && addsSlash(source, target)) return true
    if (!this.#rewritesPort || (isFollowed && this.#isLoginStep(link))) return false
    return repeatsWrite || this.#isFenced(target.pathname)
  }

  /** An API may use the same names for its parameters, so a redirect that repeats a write needs more evidence. */
  #isLoginStep({ source, target, status, repeatsWrite }: Link): boolean {
    if (!repeatsWrite) return beginsLogin(source, target) || endsLogin(source, target)
    const isTargetFenced = this.#isFenced(target.pathname)
    // The usual response to an expired session is a 302, whatever the method is.
    if (beginsLogin(source, target)) return !(isTargetFenced && KEEP_METHOD.has(status))
    return endsLogin(source, target) && !isTargetFenced && !this.#isFenced(source.pathname)
  }

  /** Whether a route fences or observes some write to `path`. If the path is ambiguous, one may. */
  #isFenced(path: string): boolean {
    const resolution = this.#routes.resolveUpgrade(path, new RequestHeaders([]))
    return resolution.kind !== 'unmatched' && resolution.route?.config.mode !== 'pass'
  }
}

function hasUrl(name: string): boolean {
  return name === 'location' || name === 'content-location' || name === 'refresh'
}

/** Whether a client that follows a redirect uses `method` again. Otherwise it changes to GET (RFC 9110, 15.4). */
function keepsMethod(status: number, method: string | undefined): boolean {
  if (KEEP_METHOD.has(status) || method === 'GET' || method === 'HEAD') return true
  return status !== 303 && method !== 'POST'
}

function portOf({ protocol, port }: URL): string {
  return port === '' ? (protocol === 'https:' ? '443' : '80') : port
}

/** In lower case, and without a default port. Undefined if it is not valid. */
function parseOrigin(scheme: string, authority: string): string | undefined {
  const url = `${scheme}//${authority}`
  return URL.canParse(url) ? new URL(url).origin : undefined
}

/** Never throws: the setter ignores a host that is empty or invalid. */
function urlAt(origin: string, rest: string): URL {
  const [scheme = '', host = ''] = origin.split('//')
  const url = new URL(`${scheme}//unknown.invalid/${rest.replace(/^\//, '')}`)
  url.host = host
  return url
}

function targetOf({ pathname, search }: URL): string {
  return pathname + search
}

/** As in the redirect to a directory. nginx decodes the path, and encodes it again. */
function addsSlash(source: URL, target: URL): boolean {
  return (
    unescape(target.pathname) === `${unescape(source.pathname)}/` &&
    [source.search, ''].includes(target.search)
  )
}

function loopWarning(origin: string): string {
  return `the API redirects a read to the same path at ${origin}. Mapping that URL would cause a loop, so it is left alone, and a client that follows it is not fenced. Set upstream.host, and the scheme of upstream.url, to what the API expects.`
}
