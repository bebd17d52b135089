/** Error responses of the lease API, and responses that do not arrive. */
import type { FastifyError, FastifyReply, FastifyRequest } from 'fastify'
import type { Log } from '../base/log.ts'
import { SEND_JSON } from '../http/json-api.ts'
import { problemOf, type Problem, type ResponseDetails } from '../http/problems.ts'
import { StoreError } from '../store/store.ts'
import { logFailure } from '../telemetry/failure.ts'
import type { LeaseEndpointDependencies } from './dependencies.ts'
import { RELAYED } from './relay.ts'
import type { AcquireBody } from './schemas.ts'
import { mayAskAgain } from './waiting-clients.ts'

export function refuse(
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

export function refuseForbidden(
  { refusals, clients }: LeaseEndpointDependencies,
  request: FastifyRequest,
  reply: FastifyReply,
  { scope, detail }: Pick<ResponseDetails, 'scope' | 'detail'>,
) {
  const { id: requestId, method, raw } = request
  refusals.warn(
    { event: 'lease_refused', result: '403', requestId, method, scope, reason: detail },
    'a request to the lease service was forbidden',
    () => clients.of(raw),
  )
  return refuse(request, reply, 'forbidden', { scope, detail })
}

/** Logs a refusal. Omits the path, which contains the secret lease id. */
export function reportRefusal(
  { refusals, history, clients, scopes }: LeaseEndpointDependencies,
  request: FastifyRequest,
  status: number,
): void {
  // `refuseForbidden` knows the reason.
  if (status === 403) return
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
    const body = request.body as AcquireBody
    const { scope, holder } = body
    const asking = clients.holder(request.raw, holder ?? undefined)
    // A relayed request is recorded by the replica that knows the client. `WaitingClients` records a wait.
    if (request.headers[RELAYED] === undefined && !mayAskAgain(body)) {
      history.note({ event: 'lease_refused', scope: scopes.find(scope) ?? scope, holder: asking })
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

const REFUSED = {
  forbidden: 'The client may not have the lease that it asked for.',
  invalid: 'The request for a lease named a scope that no route allows, or had another error.',
}

/** A 409 and a 5xx are no mistakes of the client or of the settings. */
export function recordAcquire(
  { recorder, clients }: LeaseEndpointDependencies,
  { raw, headers }: FastifyRequest,
  status: number,
): void {
  // A relayed request is recorded by the replica that knows the client.
  if (headers[RELAYED] !== undefined || status >= 500) return
  if (status < 400 || status === 409) {
    recorder.recordValidLeaseRequest()
    return
  }
  const from = clients.of(raw)
  const cause = status === 403 ? 'forbidden' : 'invalid'
  recorder.recordRefusedLeaseRequest(cause, from)
  // Any valid request ends that streak, so a job that runs seldom would not be listed.
  const request = { reason: REFUSED[cause], method: raw.method, sender: from.client ?? from.remote }
  recorder.recordInvalid(request, undefined)
}

/** Maps an error to a problem response. */
export function fail(request: FastifyRequest, reply: FastifyReply, error: FastifyError, log: Log) {
  if (error instanceof StoreError) return refuse(request, reply, 'lease-unavailable')
  const { statusCode: status = 500 } = error
  if (status >= 400 && status < 500) {
    // Fastify itself refuses a malformed media type, and gives no advice.
    const detail = `${status === 415 ? SEND_JSON : error.message}.`
    return refuse(request, reply, 'lease-request', { status, detail })
  }
  logFailure(log, 'lease_failed', error, 'the lease service failed unexpectedly')
  return refuse(request, reply, 'lease-unavailable', { status: 500, detail: 'See the log.' })
}

/** If the body does not arrive in time, tells the client and closes the connection. */
export function refuseLate(
  request: FastifyRequest,
  reply: FastifyReply,
  clientTimeoutMs: number,
): void {
  const { raw } = request
  const late = setTimeout(() => {
    // The body is here, though perhaps unread. Then the disk is slow, not the client.
    if (raw.complete) return
    reply.header('Connection', 'close')
    void refuse(request, reply, 'client-timeout')
  }, clientTimeoutMs)
  for (const end of ['end', 'close']) raw.once(end, () => clearTimeout(late))
}

/**
 * Calls `then` if the grant, which is about to be sent, does not reach the client. With a `retrySecret` it
 * never does, because a replay may have delivered the lease.
 */
export function ifUndelivered(
  { raw, body }: FastifyRequest,
  reply: FastifyReply,
  then: () => void,
): void {
  if (typeof (body as AcquireBody).retrySecret === 'string') return
  // A closed socket needs its own check, because Node counts a response that is written to it as
  // finished.
  if (raw.socket.destroyed) then()
  else {
    reply.raw.once('close', () => {
      if (!reply.raw.writableFinished) then()
    })
  }
}
