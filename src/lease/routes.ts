import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import fastify, {
  type FastifyError,
  type FastifyInstance,
  type FastifyReply,
  type FastifyRequest,
  type FastifySchemaValidationError,
} from 'fastify'
import { problemOf, type ResponseDetails, type Problem } from '../http/problems.ts'
import { onDisconnect } from '../http/disconnect.ts'
import { formatDuration, parseDuration } from '../base/duration.ts'
import { logFailure } from '../telemetry/failure.ts'
import type { Log } from '../base/log.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { Clients } from '../http/client.ts'
import type { LeasableScopes } from '../routing/leasable.ts'
import { withoutOrigin } from '../http/target.ts'
import { MAX_SCOPE_BYTES } from '../routing/scope.ts'
import { traceIdOf } from '../http/trace.ts'
import type { Seals } from '../fence/seal.ts'
import { StoreError } from '../store/store.ts'
import { formatToken, type Token } from '../base/token.ts'
import type { LeaseEndpointDependencies, LeaseEndpointSettings } from './dependencies.ts'
import type { Lease } from './lease.ts'
import type { Leases } from './leases.ts'
import { RELAYED, type Relay } from './relay.ts'

const MAX_BODY = 32 * 1024

const ACQUIRE = {
  body: {
    type: 'object',
    additionalProperties: false,
    required: ['scope'],
    properties: {
      scope: { type: 'string', minLength: 1, maxLength: 4096 },
      holder: { type: 'string', minLength: 1, maxLength: 256 },
      ttl: { type: 'string' },
      wait: { type: 'string' },
    },
  },
} as const
interface AcquireBody {
  scope: string
  holder?: string
  ttl?: string
  wait?: string
}

const LOOK_UP = {
  querystring: {
    type: 'object',
    additionalProperties: false,
    required: ['scope'],
    properties: { scope: { type: 'string', minLength: 1, maxLength: 4096 } },
  },
} as const

interface LeaseParams {
  lease: string
}

interface LookUpQuery {
  scope: string
}

export interface LeaseRoutes {
  /** Resolves when the request is over. */
  handle(req: IncomingMessage, res: ServerResponse, requestId: string): Promise<void>
  close(): Promise<void>
}

export async function createLeaseRoutes(
  dependencies: LeaseEndpointDependencies,
  settings: () => LeaseEndpointSettings,
): Promise<LeaseRoutes> {
  const { leases, scopes, seals, clients, metrics, log, relay } = dependencies
  const { prefix } = settings()
  const ids = new WeakMap<IncomingMessage, string>()
  let take: (req: IncomingMessage, res: ServerResponse) => void = () => undefined
  const app = fastify({
    logger: false,
    bodyLimit: MAX_BODY,
    routerOptions: { maxParamLength: 8192 },
    genReqId: (req) => ids.get(req) ?? '',
    // This server does not listen. The proxy hands over the requests.
    serverFactory: (handler) => {
      take = handler
      return createServer()
    },
    // Reject invalid input instead of correcting it silently.
    ajv: { customOptions: { removeAdditional: false, coerceTypes: false, useDefaults: false } },
    schemaErrorFormatter: schemaError,
    frameworkErrors: (error, request, reply) => void fail(request, reply, error, log),
  })
  app.setErrorHandler<FastifyError>((error, request, reply) => fail(request, reply, error, log))
  app.setNotFoundHandler((request, reply) =>
    refuse(request, reply, 'lease-request', {
      status: 404,
      detail: `The lease service has POST and GET ${prefix}/leases, POST ${prefix}/leases/{lease}/renew and DELETE ${prefix}/leases/{lease}.`,
    }),
  )
  app.addHook('onRequest', (request, reply, done) => {
    reply.headers({ 'Cache-Control': 'no-store', 'X-Request-Id': request.id })
    refuseLate(request, reply, settings().clientTimeoutMs)
    done()
  })
  app.addHook('onResponse', (request, reply, done) => {
    if (reply.statusCode >= 400) reportRefusal(dependencies, request, reply.statusCode)
    done()
  })
  takeJsonOnly(app)
  app.addHook('preHandler', async (request, reply) => {
    if (request.is404 || (await leases.decides())) return
    await relayToLeader(relay, clients, request, reply)
  })

  app.post<{ Body: AcquireBody }>(`${prefix}/leases`, { schema: ACQUIRE }, (request, reply) =>
    acquire(dependencies, settings(), request, reply),
  )
  app.post<{ Params: LeaseParams }>(`${prefix}/leases/:lease/renew`, (request, reply) =>
    renew(leases, seals, request, reply, metrics),
  )
  app.delete<{ Params: LeaseParams }>(`${prefix}/leases/:lease`, (request, reply) =>
    release(leases, request, reply),
  )
  app.get<{ Querystring: LookUpQuery }>(`${prefix}/leases`, { schema: LOOK_UP }, (request, reply) =>
    lookUp(leases, scopes, request, reply),
  )

  await app.ready()
  return {
    async handle(req, res, requestId) {
      if (res.closed) return
      ids.set(req, requestId)
      req.url = withoutOrigin(req.url ?? '')
      const closed = new Promise((resolve) => res.once('close', resolve))
      take(req, res)
      await closed
    },
    async close() {
      await app.close()
    },
  }
}

/** Relays the request to the leader, and sends its response to the client. */
async function relayToLeader(
  relay: Relay | undefined,
  clients: Clients,
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<void> {
  const { method, routeOptions, raw } = request
  const isAcquire = method === 'POST' && routeOptions.schema === ACQUIRE
  const body = request.body as AcquireBody
  // The leader cannot see the client's address or certificate.
  const terms = isAcquire ? { holder: clients.holder(raw, body.holder), body } : undefined
  const stopWatching = onDisconnect(raw.socket, () => raw.socket.destroy())
  const response = await relay?.pass(request, reply, terms)
  stopWatching()
  if (response === undefined) {
    await refuse(request, reply, 'lease-unavailable', { detail: NO_LEADER })
    return
  }
  const { location } = response.headers
  if (location !== undefined) ifUnsent(request, reply, () => void relay?.release(location))
  await reply.code(response.status).headers(response.headers).send(response.body)
}

const NO_LEADER = 'The leader is not responding. Another replica may take over soon. Try again.'

/** Calls `then` if the response, which is about to be sent, does not reach the client. */
function ifUnsent({ raw }: FastifyRequest, reply: FastifyReply, then: () => void): void {
  // A closed socket needs its own check, because Node counts a response that is written to it as
  // finished.
  if (raw.socket.destroyed) then()
  else {
    reply.raw.once('close', () => {
      if (!reply.raw.writableFinished) then()
    })
  }
}

async function acquire(
  { leases, scopes, whenNamed, seals, clients, metrics, relay }: LeaseEndpointDependencies,
  settings: LeaseEndpointSettings,
  request: FastifyRequest<{ Body: AcquireBody }>,
  reply: FastifyReply,
) {
  // Fetch the key before the grant: a lease whose token cannot be sealed is useless.
  const seal = await seals.sealer()
  const { body, raw } = request
  const holder = (await relay?.holderOf(request)) ?? clients.holder(raw, body.holder)
  const terms = termsOf(body, holder, settings)
  if ('error' in terms) return refuse(request, reply, 'lease-request', { detail: terms.error })
  const refuseBusy = (scope: string) => {
    metrics.leaseTimeouts.inc()
    return refuse(request, reply, 'lease-busy', { scope })
  }
  if (!(await whenNamed(terms.scope))) return refuseBusy(terms.scope)
  const scope = scopes.find(terms.scope)
  if (scope === undefined) {
    const detail = scopes.explain(terms.scope)
    return refuse(request, reply, 'lease-request', { scope: terms.scope, detail })
  }
  const about = { requestId: request.id, traceId: traceIdOf(raw) }
  const acquiring = leases.acquire(scope, { ...terms, ...about })
  reply.raw.once('close', () => acquiring.leave())
  const { socket } = request.raw
  // Destroy the socket on a disconnect, because a half-closed one would stay open.
  const stopWatching = onDisconnect(socket, () => socket.destroy())
  const response = await acquiring.response
  stopWatching()
  switch (response.is) {
    case 'granted': {
      const { lease } = response
      ifUnsent(request, reply, () => leases.abandon(lease.id))
      reply.code(201).header('Location', `${settings.prefix}/leases/${lease.id}`)
      return described(scope, lease, seal)
    }
    case 'held': {
      const { lease } = response
      const seconds = lease && Math.max(1, Math.ceil(leases.remainingMs(lease) / 1000))
      return refuse(request, reply, 'lease-held', {
        scope,
        retryAfter: seconds,
        detail: lease && `Held by ${lease.holder} for another ${seconds} s, unless renewed. Try again later, or ask with a longer "wait".`, // prettier-ignore
      })
    }
    case 'full':
      return refuse(request, reply, 'lease-full', { scope })
    case 'busy':
      return refuseBusy(scope)
    case 'unavailable':
      return refuse(request, reply, 'lease-unavailable', { scope })
    default:
      return response satisfies never
  }
}

async function renew(
  leases: Leases,
  seals: Seals,
  request: FastifyRequest<{ Params: LeaseParams }>,
  reply: FastifyReply,
  metrics: Metrics,
) {
  const seal = await seals.sealer()
  const renewed = leases.renew(request.params.lease)
  metrics.leaseRenewals.inc({ result: renewed === undefined ? 'over' : 'renewed' })
  if (renewed !== undefined) return reply.send(described(renewed.scope, renewed.lease, seal))
  return refuse(request, reply, 'lease-over')
}

async function release(
  leases: Leases,
  request: FastifyRequest<{ Params: LeaseParams }>,
  reply: FastifyReply,
) {
  if (await leases.release(request.params.lease)) return reply.code(204).send()
  return refuse(request, reply, 'lease-over')
}

function lookUp(
  leases: Leases,
  scopes: LeasableScopes,
  request: FastifyRequest<{ Querystring: LookUpQuery }>,
  reply: FastifyReply,
) {
  const scope = scopes.find(request.query.scope) ?? request.query.scope.normalize('NFC')
  const lease = leases.find(scope)
  if (lease === undefined) return refuse(request, reply, 'lease-none', { scope })
  const { holder, token } = lease
  const remaining = formatDuration(Math.ceil(leases.remainingMs(lease)))
  return reply.send({ scope, holder, token: formatToken(token), remaining })
}

interface Terms {
  readonly scope: string
  readonly holder: string
  readonly ttlMs: number
  readonly waitMs: number
}

/** Reads the body of an acquire, and checks what a schema cannot. */
function termsOf(
  body: AcquireBody,
  holder: string,
  { minTtlMs, maxTtlMs, defaultTtlMs }: LeaseEndpointSettings,
): Terms | { error: string } {
  const ttl = durationOf(body.ttl, defaultTtlMs, minTtlMs, maxTtlMs)
  if ('error' in ttl) return { error: `ttl ${ttl.error}` }
  const wait = durationOf(body.wait, 0, 0, maxTtlMs)
  if ('error' in wait) return { error: `wait ${wait.error}` }
  if (![body.scope, body.holder ?? '', holder].every(isText)) {
    return { error: 'scope and holder must be well-formed Unicode without control characters.' }
  }
  const scope = body.scope.normalize('NFC')
  if (Buffer.byteLength(scope) > MAX_SCOPE_BYTES) {
    const error = `scope must not be longer than ${MAX_SCOPE_BYTES} bytes: no route makes a longer one.`
    return { error }
  }
  return { scope, holder, ttlMs: ttl.ms, waitMs: wait.ms }
}

function durationOf(
  text: string | undefined,
  fallbackMs: number,
  atLeastMs: number,
  atMostMs: number,
): { ms: number } | { error: string } {
  const ms = text === undefined ? fallbackMs : parseDuration(text)
  if (ms !== undefined && ms >= atLeastMs && ms <= atMostMs) return { ms }
  const range = `from ${formatDuration(atLeastMs)} to ${formatDuration(atMostMs)}`
  return { error: `must be a duration such as 15s, ${range}.` }
}

function isText(text: string): boolean {
  return text.isWellFormed() && !/\p{Cc}/u.test(text)
}

/** The response body for the holder. No other response contains the seal. */
function described(
  scope: string,
  { id, token, ttlMs }: Lease,
  seal: (scope: string, token: Token) => string,
): Record<string, string> {
  return {
    lease: id,
    scope,
    token: seal(scope, token),
    number: formatToken(token),
    ttl: formatDuration(ttlMs),
  }
}

function refuse(
  { id }: FastifyRequest,
  reply: FastifyReply,
  problem: Problem,
  details: Omit<ResponseDetails, 'requestId'> = {},
) {
  const { status, headers, body } = problemOf(problem, { ...details, requestId: id })
  reply.code(status)
  for (let i = 0; i < headers.length; i += 2) reply.header(headers[i] ?? '', headers[i + 1])
  // Sent as bytes, because fastify adds a charset to text, and JSON has none (RFC 8259, 11).
  return reply.send(Buffer.from(body))
}

/** Logs a refusal. Omits the path, which contains the secret lease id. */
function reportRefusal(
  { refusals, history, clients }: LeaseEndpointDependencies,
  request: FastifyRequest,
  status: number,
): void {
  const about = { result: status.toString(), requestId: request.id }
  const client = () => clients.of(request.raw)
  if (status === 410 && request.method === 'POST') {
    refusals.warn(
      { event: 'lease_renewal_failed', ...about },
      'a holder tried to renew a lease that has ended',
      client,
    )
    return
  }
  const line = { event: 'lease_refused', ...about, method: request.method }
  // Contention is normal, so it is not logged as a warning.
  if (status === 409) {
    const { scope, holder } = request.body as AcquireBody
    const asking = clients.holder(request.raw, holder)
    // A relayed request is recorded by the replica that knows the client.
    if (request.headers[RELAYED] === undefined) {
      history.note({ event: 'lease_refused', scope, holder: asking })
    }
    refusals.info(
      { ...line, scope },
      'a lease was refused, because another client holds the scope',
      client,
    )
  } else if (status === 404 || status === 410) {
    refusals.info(line, 'a request to the lease service found no such lease or path', client)
  } else refusals.warn(line, 'a request to the lease service was refused', client)
}

/** Maps an error to a problem response. */
function fail(request: FastifyRequest, reply: FastifyReply, error: FastifyError, log: Log) {
  if (error instanceof StoreError) return refuse(request, reply, 'lease-unavailable')
  const { statusCode: status = 500 } = error
  if (status === 415) {
    const detail = 'Send it as JSON, with Content-Type: application/json.'
    return refuse(request, reply, 'lease-request', { status, detail })
  }
  if (status >= 400 && status < 500) {
    return refuse(request, reply, 'lease-request', { status, detail: `${error.message}.` })
  }
  logFailure(log, 'lease_failed', error, 'the lease service failed unexpectedly')
  return refuse(request, reply, 'lease-unavailable', { status: 500, detail: 'See the log.' })
}

/** If the body does not arrive in time, tells the client and closes the connection. */
function refuseLate(request: FastifyRequest, reply: FastifyReply, clientTimeoutMs: number): void {
  const { raw } = request
  const late = setTimeout(() => {
    // The body is here, though perhaps unread. Then the disk is slow, not the client.
    if (raw.complete) return
    reply.header('Connection', 'close')
    void refuse(request, reply, 'client-timeout')
  }, clientTimeoutMs)
  for (const end of ['end', 'close']) raw.once(end, () => clearTimeout(late))
}

/** Accepts JSON only. Some clients send renewals and releases, which need no body, with an empty one. */
function takeJsonOnly(app: FastifyInstance): void {
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('application/json', { parseAs: 'string' }, (_request, body, done) => {
    try {
      const text = body.toString()
      done(null, text === '' ? undefined : JSON.parse(text))
    } catch {
      done(Object.assign(new Error('The body is not JSON'), { statusCode: 400 }))
    }
  })
}

/** Describes the first schema violation in a request. */
function schemaError([first]: FastifySchemaValidationError[], where: string): Error {
  const { keyword = '', instancePath = '', message = 'is invalid', params } = first ?? {}
  const whole = where === 'body' ? 'The body' : 'The query'
  const subject = instancePath === '' ? whole : instancePath.slice(1)
  const messages: Readonly<Record<string, string>> = {
    additionalProperties: `has ${JSON.stringify(params?.['additionalProperty'])}, which is unknown`,
    required: `lacks ${JSON.stringify(params?.['missingProperty'])}`,
    minLength: 'must not be empty',
    maxLength: 'is too long',
    type: instancePath === '' ? 'must be a JSON object' : 'must be a string, in quotes',
  }
  return new Error(`${subject} ${messages[keyword] ?? message}`)
}
