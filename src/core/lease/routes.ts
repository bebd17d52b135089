/** The HTTP side of the lease API: validates a request, and checks its permission. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import fastify, { type FastifyError, type FastifyRequest } from 'fastify'
import { isPreflight, ownCorsHeaders } from '../../http/cors.ts'
import { acceptJson, schemaError } from '../../http/json-api.ts'
import { credentialsOf, type Denial } from '../../http/permissions.ts'
import { withoutOrigin } from '../../http/target.ts'
import type { LeaseEndpointDependencies, LeaseEndpointSettings } from './dependencies.ts'
import { atLeader } from './leader.ts'
import { acquire, lookUp, release, renew, type ByLease, type ByScope } from './operations.ts'
import { RELAYED } from './relay.ts'
import { sendLeaseError, sendLeaseProblem, refuseForbidden, refuseLate } from './responses.ts'
import { ACQUIRE, LOOK_UP, RELEASE, RENEW, requestedScope, type AcquireBody } from './schemas.ts'
import { limitMsOf, quoteDurations } from './terms.ts'
import { WaitingClients } from './waiting-clients.ts'

export const MAX_BODY = 32 * 1024

export interface LeaseRoutes {
  /** Handles a request. Resolves when the response is complete or the connection has closed. */
  handle(req: IncomingMessage, res: ServerResponse, requestId: string): Promise<void>
  close(): Promise<void>
}

export async function createLeaseRoutes(
  dependencies: LeaseEndpointDependencies,
  settings: () => LeaseEndpointSettings,
): Promise<LeaseRoutes> {
  const { leases, log, events } = dependencies
  const { prefix } = settings()
  const waiting = new WaitingClients(dependencies)
  const ids = new WeakMap<IncomingMessage, string>()
  /** The acquires that were refused at their client's own deadline. */
  const tries = new WeakSet<FastifyRequest>()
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
    frameworkErrors: (error, request, reply) => void sendLeaseError(request, reply, error, events),
  })
  app.setErrorHandler<FastifyError>((error, request, reply) =>
    sendLeaseError(request, reply, error, events),
  )
  app.setNotFoundHandler((request, reply) =>
    isPreflight(request.raw)
      ? refuseForbidden(events, request, reply, { detail: UNLISTED_ORIGIN })
      : sendLeaseProblem(request, reply, 'lease-request', {
          status: 404,
          detail: `The lease service has POST and GET ${prefix}/leases, POST ${prefix}/leases/{lease}/renew and DELETE ${prefix}/leases/{lease}.`,
        }),
  )
  app.addHook('onRequest', (request, reply, done) => {
    reply.headers({ 'Cache-Control': 'no-store', 'X-Request-Id': request.id })
    refuseLate(request, reply, settings().clientTimeoutMs)
    done()
  })
  app.addHook('onSend', (request, reply, body, done) => {
    // If the leader is another replica, only the body tells its 503s apart.
    const isBusy = reply.statusCode === 503 && String(body).includes('problem:lease-busy"')
    if (isBusy && limitMsOf(request) < leases.takeoverTimeoutMs) tries.add(request)
    done()
  })
  app.addHook('onResponse', (request, reply, done) => {
    const { statusCode } = reply
    if (tries.has(request)) events.tried(request)
    else {
      if (request.routeOptions.schema === ACQUIRE) events.acquireEnded(request, statusCode)
      // A declined request goes to the next leader, so its client is not refused.
      if (statusCode >= 400 && !reply.hasHeader(RELAYED)) events.refused(request, statusCode)
    }
    done()
  })
  acceptJson(app, log)
  app.addHook('preValidation', (request, _reply, done) => {
    quoteDurations(request.body)
    done()
  })
  app.addHook('preHandler', async (request, reply) => {
    if (request.is404) return
    const denial = await denialOf(dependencies, settings(), request)
    if (denial === undefined) return
    await refuseForbidden(events, request, reply, denial)
    // Keep Fastify from running the operation, even if the refusal could not be sent.
    reply.hijack()
  })

  app.post<{ Body: AcquireBody }>(`${prefix}/leases`, { schema: ACQUIRE }, (request, reply) =>
    atLeader(dependencies, request, reply, async () => {
      await waiting.watch(request, reply)
      return acquire(dependencies, settings(), request, reply)
    }),
  )
  app.post<ByLease>(`${prefix}/leases/:lease/renew`, { schema: RENEW }, (request, reply) =>
    atLeader(dependencies, request, reply, () => renew(dependencies, settings(), request, reply)),
  )
  app.delete<ByLease>(`${prefix}/leases/:lease`, { schema: RELEASE }, (request, reply) =>
    atLeader(dependencies, request, reply, () => release(dependencies, request, reply)),
  )
  app.get<ByScope>(`${prefix}/leases`, { schema: LOOK_UP }, (request, reply) =>
    atLeader(dependencies, request, reply, () => lookUp(dependencies, request, reply)),
  )

  await app.ready()
  return {
    async handle(req, res, requestId) {
      if (res.closed) return
      ids.set(req, requestId)
      req.url = withoutOrigin(req.url ?? '')
      const closed = new Promise((resolve) => res.once('close', resolve))
      const cors = ownCorsHeaders(res)
      for (let i = 0; i < cors.length; i += 2) res.setHeader(cors[i] ?? '', cors[i + 1] ?? '')
      take(req, res)
      await closed
    },
    async close() {
      await app.close()
      waiting.close()
    },
  }
}

const UNLISTED_ORIGIN = "This page's origin is not in the proxy's setting cors.origins."

/**
 * Why the client may not use the request's scope, or undefined if it may. Both the relaying replica
 * and the leader check the permission, because their settings can differ during a rollout.
 */
async function denialOf(
  { relay, clients }: LeaseEndpointDependencies,
  { permissions }: LeaseEndpointSettings,
  request: FastifyRequest,
): Promise<Denial | undefined> {
  const scope = requestedScope(request)
  if (permissions === undefined || scope === undefined) return undefined
  // The certificate on a relayed request belongs to a replica, so it must not authorize the client.
  const credentials =
    relay !== undefined && RELAYED in request.headers
      ? await relay.credentialsOf(request)
      : credentialsOf(request.raw, clients)
  return permissions.check(credentials, [{ scope }])
}
