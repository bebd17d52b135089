/**
 * The API may build URLs from its own address, its own port, or `upstream.host`. Those do not lead to the proxy, so a worker
 * that follows one is not fenced. In response headers, they get the client's scheme and host.
 */
import { hostOf } from '../../http/framing.ts'
import { namesOf, RequestHeaders } from '../../http/headers.ts'
import { isTls } from '../../http/net/drop.ts'
import type { ForwardSettings, LocationMapper, Outgoing } from './exchange.ts'
import type { ResponseHead } from './http1/parser.ts'
import { clientScheme } from './scheme.ts'

/** What precedes the URL, its scheme, its host and port, and the rest. */
const URL_ALONE = /^()(https?:)?\/\/([^/?#\s]+)(.*)$/is
const PATTERNS = new Map([
  ['location', URL_ALONE],
  ['content-location', URL_ALONE],
  ['refresh', /^([\d.]+[\s;,]+(?:url\s*=\s*)?['"]?)(https?:)?\/\/([^/?#\s'"]+)(.*)$/is],
])

const REDIRECTS = new Set([301, 302, 303, 307, 308])
const LOOPBACK = ['localhost', '127.0.0.1', '[::1]']

type Api = Pick<ForwardSettings, 'url' | 'socketPath'> & { readonly host?: string | undefined }

export class Locations implements LocationMapper {
  /** The origins of the API. It may take the scheme from `X-Forwarded-Proto`, so each has both. */
  readonly #origins: ReadonlySet<string>
  /** Undefined for a Unix socket. */
  readonly #port: string | undefined
  /** Undefined once it has been called. */
  #warn: ((message: string) => void) | undefined

  constructor({ host, url, socketPath }: Api, warn: (message: string) => void) {
    const hosts = host === undefined ? [] : [host]
    if (socketPath === undefined) {
      const { protocol, hostname, port } = new URL(url)
      const own = port === '' ? (protocol === 'https:' ? '443' : '80') : port
      const names = [...hosts, ...(LOOPBACK.includes(hostname) ? LOOPBACK : [hostname])]
      hosts.push(...names.map((name) => withPort(name, own)))
      this.#port = own
    }
    this.#origins = new Set(
      hosts.flatMap((one) =>
        ['http:', 'https:'].flatMap((scheme) => parseOrigin(scheme, one) ?? []),
      ),
    )
    this.#warn = warn
  }

  map(outgoing: Outgoing, { status, names }: ResponseHead, passed: string[]): void {
    if (!names.some(hasUrl)) return
    for (const [i, name] of namesOf(passed).entries()) {
      const match = PATTERNS.get(name)?.exec(passed[2 * i + 1] as string)
      if (!match) continue
      const isRedirect = name === 'location' && REDIRECTS.has(status)
      passed[2 * i + 1] = this.#mapUrl(outgoing, match, isRedirect) ?? match.input
    }
  }

  /** The header's new value. Undefined if it stays. */
  #mapUrl(
    { req, path, isSafe }: Outgoing,
    match: RegExpExecArray,
    isRedirect: boolean,
  ): string | undefined {
    const headers = new RequestHeaders(req.rawHeaders)
    // An HTTP/1.0 client may name no host.
    const host = hostOf(req.url ?? '', headers)
    const own = `${clientScheme(headers, isTls(req.socket) ? 'https' : 'http')}:`
    const [, before = '', scheme = own, authority = '', rest = ''] = match
    const origin = parseOrigin(scheme, authority)
    if (origin === undefined || !this.#namesApi(origin, scheme, host)) return undefined
    // The client's own host is not the API. With https, it may be a TLS terminator that has not announced itself.
    if (host !== undefined && [own, 'https:'].some((one) => parseOrigin(one, host) === origin))
      return undefined
    if (isRedirect && isSafe === true && isSameTarget(rest, path)) {
      this.#warn?.(loopWarning(origin))
      this.#warn = undefined
      return undefined
    }
    return before + (host === undefined ? rest.replace(/^[/\\]*/, '/') : `${own}//${host}${rest}`)
  }

  #namesApi(origin: string, scheme: string, clientHost: string | undefined): boolean {
    if (this.#origins.has(origin)) return true
    if (clientHost === undefined || this.#port === undefined) return false
    return parseOrigin(scheme, withPort(clientHost, this.#port)) === origin
  }
}

function hasUrl(name: string): boolean {
  return name === 'location' || name === 'content-location' || name === 'refresh'
}

/** Some servers, such as nginx, put the port on which they listen behind the name in `Host`. */
function withPort(host: string, port: string): string {
  return `${host.replace(/:\d*$/, '')}:${port}`
}

/** In lower case, and without a default port. Undefined if it is not valid. */
function parseOrigin(scheme: string, authority: string): string | undefined {
  const url = `${scheme}//${authority}`
  return URL.canParse(url) ? new URL(url).origin : undefined
}

/** Whether a client that follows a URL with `rest` after its origin asks for `path` again. */
function isSameTarget(rest: string, path: string): boolean {
  const normalize = (text: string) =>
    new URL(`http://host/${text.replace(/^\//, '')}`).href.replace(/#.*/s, '')
  return normalize(rest) === normalize(path)
}

function loopWarning(origin: string): string {
  return `the API redirects a read to the same path at ${origin}. Mapping that URL would cause a loop, so it is left alone, and a client that follows it is not fenced. Set upstream.host, and the scheme of upstream.url, to what the API expects.`
}
