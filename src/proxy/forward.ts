import type { WriteInfo } from '../base/sender.ts'
import type { Token } from '../base/token.ts'
import { sendContinue } from '../http/endpoint.ts'
import { encodeScope, fencingHeaders, type Result } from '../http/problems.ts'
import type { Request } from './request.ts'
import type { TokenHeader } from './token-header.ts'
import type { Exchange, Forwarder, OpenRead, Outgoing } from './upstream/exchange.ts'
import { upstreamHeaders } from './upstream/headers.ts'
import { WaitGroup } from './wait-group.ts'

/** Options for writes. Reads pass none. */
interface SendOptions extends Partial<Pick<Outgoing, 'mayContinue' | 'onTakeover'>> {
  readonly write?: WriteInfo
  /** For `Fencing-Result`. Undefined if the fence has not decided yet. */
  readonly result?: Result | undefined
}

/** The connections to the upstream that belong to one settings snapshot. */
export class Upstream {
  /** The requests that use these connections, or may still do so. */
  readonly requests = new WaitGroup()
  readonly #http: Forwarder
  readonly #tunnel: Forwarder
  readonly #tokenHeader: TokenHeader
  readonly #host: string | undefined

  /** `tunnel` carries upgraded connections. `host` replaces the client's Host header. */
  constructor(
    http: Forwarder,
    tunnel: Forwarder,
    tokenHeader: TokenHeader,
    host: string | undefined,
  ) {
    this.#http = http
    this.#tunnel = tunnel
    this.#tokenHeader = tokenHeader
    this.#host = host
  }

  /** Sends a request, once. */
  send(request: Request, path: string, options: SendOptions = {}): Exchange {
    const { req, res, id, framing, upload, upgrade, headers } = request
    const { write, result, mayContinue, onTakeover } = options
    sendContinue(request)
    const fencing =
      result === undefined ? scopeHeader(write?.scope) : fencingHeaders(result, write?.scope)
    return (upgrade === undefined ? this.#http : this.#tunnel).send({
      req,
      res,
      path,
      framing,
      upload,
      headers: upstreamHeaders(req, headers, {
        requestId: id,
        upstreamHost: this.#host,
        tokenHeader: this.#tokenHeader.name,
        token: write?.scope === undefined ? this.#withoutSeal(request) : write.token,
        hasSeals: this.#tokenHeader.hasSeals,
        scope: write?.scope,
      }),
      responseHeaders: ['X-Request-Id', id, ...fencing],
      isWrite: write !== undefined,
      upgrade,
      mayContinue,
      onTakeover,
    })
  }

  openReads(): readonly OpenRead[] {
    return this.#http.openReads?.() ?? []
  }

  closeTunnels(): Promise<void> {
    return this.#tunnel.close()
  }

  /** Aborts every exchange and closes every connection. */
  async close(): Promise<void> {
    await Promise.all([this.#http.close(), this.#tunnel.close()])
  }

  /** The token of a request that needs none. Undefined if there is no seal to remove. */
  #withoutSeal({ headers }: Request): Token | undefined {
    if (!this.#tokenHeader.hasSeals) return undefined
    const presented = this.#tokenHeader.read(headers)
    return typeof presented === 'string' ? undefined : presented.token
  }
}

function scopeHeader(scope: string | undefined): string[] {
  return scope === undefined ? [] : ['Fencing-Scope', encodeScope(scope)]
}
