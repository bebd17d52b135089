import { readText } from './body.ts'
import { LeaseHeldError, LeaseRequestError, LeaseUnavailableError, type Problem } from './errors.ts'
import { acquireTimeoutMs, parseDuration, parseRetryAfterMs, renewalTimeoutMs } from './timing.ts'

/** The body of a request for a lease. */
export interface LeaseRequest {
  readonly scope: string
  readonly ttl: string | undefined
  readonly holder: string | undefined
  readonly wait: string | undefined
}

/** A lease as the service issued or renewed it. */
export interface IssuedLease {
  readonly id: string
  readonly scope: string
  readonly token: string
  readonly ttlMs: number
  /** When it ends, by `performance.now()`. Counted from before the request, so the service ends it later. */
  readonly until: number
}

type Fetch = typeof globalThis.fetch

/** Sends a client's requests to its sidecar and interprets the responses. */
export class Sidecar {
  readonly #base: URL
  readonly #leases: string
  readonly #tokenHeader: string
  readonly #takeoverTimeoutMs: number
  readonly #fetch: Fetch

  constructor(
    base: URL,
    prefix: string,
    tokenHeader: string,
    takeoverTimeoutMs: number,
    fetch: Fetch,
  ) {
    this.#base = base
    this.#leases = `${base.origin}${prefix}/leases`
    this.#tokenHeader = tokenHeader
    this.#takeoverTimeoutMs = takeoverTimeoutMs
    this.#fetch = fetch
  }

  /** Rejects with the signal's reason or a `LeaseError`. */
  async acquire(request: LeaseRequest, signal: AbortSignal | undefined): Promise<IssuedLease> {
    const { scope, wait } = request
    const sentAt = performance.now()
    const timeoutMs = acquireTimeoutMs(wait, this.#takeoverTimeoutMs)
    const response = await this.#request(scope, 'POST', '', timeoutMs, signal, request)
    if (response.status === 409) {
      const { detail = '' } = problemOf(response.body)
      const retryAfterMs = parseRetryAfterMs(response.headers.get('Retry-After'))
      throw new LeaseHeldError(scope, detail, retryAfterMs)
    }
    return issuedLease(response, scope, sentAt)
  }

  /** Resolves to the renewed lease, or to undefined if it has ended. Rejects like `acquire`. */
  async renew(
    { scope, id, ttlMs }: IssuedLease,
    signal: AbortSignal | undefined,
  ): Promise<IssuedLease | undefined> {
    const sentAt = performance.now()
    const path = `/${encodeURIComponent(id)}/renew`
    const response = await this.#request(scope, 'POST', path, renewalTimeoutMs(ttlMs), signal)
    if (response.status === 410) return undefined
    const renewed = issuedLease(response, scope, sentAt)
    if (renewed.id !== id) throw unusable(scope, response.status)
    return renewed
  }

  /** Succeeds even if the lease was already over. Rejects with a `LeaseError`. */
  async release({ scope, id, ttlMs }: IssuedLease): Promise<void> {
    const path = `/${encodeURIComponent(id)}`
    const response = await this.#request(scope, 'DELETE', path, renewalTimeoutMs(ttlMs), undefined)
    if (response.status !== 410 && response.status !== 204) refuse(response, scope)
  }

  /** Sends a request with the token. Any of `signals` aborts it. Throws a `TypeError` for another origin. */
  send(
    input: string | URL | Request,
    init: RequestInit,
    token: string,
    signals: readonly AbortSignal[],
  ): Promise<Response> {
    const [target, given]: [URL | Request, Partial<Request>] =
      typeof input === 'string' || input instanceof URL
        ? [new URL(input, this.#base), {}]
        : [input, input]
    const { origin } = target instanceof URL ? target : new URL(target.url)
    if (origin !== this.#base.origin) {
      throw new TypeError(`The token is for ${this.#base.origin} and is not sent to ${origin}.`)
    }
    const headers = new Headers(init.headers ?? given.headers)
    headers.set(this.#tokenHeader, token)
    const own = init.signal ?? given.signal
    return this.#fetch(target, {
      ...init,
      headers,
      // Following a redirect could leak the token to another origin: fetch keeps custom headers.
      redirect: init.redirect === 'error' ? 'error' : 'manual',
      // `fetch` leaves a listener on its signal until garbage is collected. A signal that lives as long
      // as the lease would gather thousands of them, so each request gets a new one.
      signal: AbortSignal.any(own ? [...signals, own] : [...signals]),
    })
  }

  /** Resolves to any response below 500. Rejects like `acquire`. */
  async #request(
    scope: string,
    method: string,
    path: string,
    timeoutMs: number,
    signal: AbortSignal | undefined,
    body?: object,
  ): Promise<HttpResponse> {
    // The timer and the caller's signal hold this controller. `AbortSignal.any` and
    // `AbortSignal.timeout` would hold theirs only weakly.
    const ending = new AbortController()
    const onAbort = () => ending.abort(signal?.reason)
    const onTimeout = () =>
      ending.abort(new Error(`no response within ${Math.round(timeoutMs)} ms`))
    const timer = setTimeout(onTimeout, timeoutMs)
    signal?.addEventListener('abort', onAbort)
    try {
      signal?.throwIfAborted()
      const response = await this.#fetch(`${this.#leases}${path}`, {
        ...(body && {
          body: JSON.stringify(body),
          headers: { 'Content-Type': 'application/json' },
        }),
        method,
        redirect: 'error',
        signal: ending.signal,
      })
      const { status, headers } = response
      const reply: HttpResponse = {
        status,
        headers,
        body: parse(await readText(response, ending.signal)),
      }
      if (status < 500) return reply
      const { detail = '' } = problemOf(reply.body)
      throw new LeaseUnavailableError(
        scope,
        `Responded with ${status}. ${detail}`.trimEnd(),
        status,
      )
    } catch (error) {
      signal?.throwIfAborted()
      if (error instanceof LeaseUnavailableError) throw error
      const cause = ending.signal.aborted ? (ending.signal.reason as unknown) : error
      const message = `No response from the lease service at ${this.#leases}.`
      throw new LeaseUnavailableError(scope, message, undefined, { cause })
    } finally {
      clearTimeout(timer)
      signal?.removeEventListener('abort', onAbort)
    }
  }
}

interface HttpResponse {
  readonly status: number
  readonly headers: Headers
  /** Undefined if it is not JSON. */
  readonly body: unknown
}

function issuedLease(response: HttpResponse, scope: string, sentAt: number): IssuedLease {
  const { status, body } = response
  if (status >= 400) refuse(response, scope)
  const members: Partial<Record<string, unknown>> = isObject(body) ? body : {}
  const { lease: id, token, scope: granted, ttl } = members
  const ttlMs = typeof ttl === 'string' ? parseDuration(ttl) : undefined
  if (
    typeof id !== 'string' ||
    typeof token !== 'string' ||
    token === '' ||
    typeof granted !== 'string' ||
    ttlMs === undefined
  ) {
    throw unusable(scope, status)
  }
  return { id, token, scope: granted, ttlMs, until: sentAt + ttlMs }
}

function refuse({ status, body }: HttpResponse, scope: string): never {
  throw new LeaseRequestError(scope, status, problemOf(body))
}

/** The response does not come from a lease service. */
function unusable(scope: string, status: number): LeaseUnavailableError {
  return new LeaseUnavailableError(
    scope,
    `Responded with ${status}, but not as a lease service does.`,
    status,
  )
}

/**
 * Whether a response says that `scope` has a newer owner, and how. The scopes are compared, because a
 * client may also use its token for another scope. A refusal there does not end the lease.
 */
export function refusalOf(
  { status, headers }: Response,
  scope: string,
): 'stale' | 'superseded' | undefined {
  const result = headers.get('Fencing-Result')
  if (status !== 409 || (result !== 'stale' && result !== 'superseded')) return undefined
  return decode(headers.get('Fencing-Scope') ?? '') === scope ? result : undefined
}

/** How long to wait for the body of a refusal. */
const EXPLAINED_WITHIN_MS = 1_000

/** The explanation in a refusal's body; undefined if it does not arrive soon. */
export async function explanationOf(response: Response): Promise<Problem | undefined> {
  const late = new AbortController()
  const timer = setTimeout(() => late.abort(), EXPLAINED_WITHIN_MS)
  try {
    return problemOf(parse(await readText(response, late.signal)))
  } catch {
    return undefined
  } finally {
    clearTimeout(timer)
  }
}

function problemOf(body: unknown): Problem {
  return isObject(body) ? body : {}
}

/** Undefined if `text` is not percent-encoded UTF-8. */
function decode(text: string): string | undefined {
  try {
    return decodeURIComponent(text)
  } catch {
    return undefined
  }
}

/** Undefined if `text` is not JSON. */
function parse(text: string): unknown {
  try {
    return JSON.parse(text) as unknown
  } catch {
    return undefined
  }
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}
