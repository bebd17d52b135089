/** Sends the error responses of the lease API, and detects grants that do not reach the client. */
import type { FastifyError, FastifyReply, FastifyRequest } from 'fastify'
import { SEND_JSON } from '../../http/json-api.ts'
import { problemOf, type Problem, type ResponseDetails } from '../../http/problems.ts'
import { StoreError } from '../store/store.ts'
import type { LeaseApiEvents } from './events.ts'
import type { AcquireBody } from './schemas.ts'

export function sendLeaseProblem(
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
  events: LeaseApiEvents,
  request: FastifyRequest,
  reply: FastifyReply,
  { scope, detail }: Pick<ResponseDetails, 'scope' | 'detail'>,
) {
  events.forbidden(request, scope, detail)
  return sendLeaseProblem(request, reply, 'forbidden', { scope, detail })
}

/** Maps an error to a problem response. */
export function sendLeaseError(
  request: FastifyRequest,
  reply: FastifyReply,
  error: FastifyError,
  events: LeaseApiEvents,
) {
  if (error instanceof StoreError) return sendLeaseProblem(request, reply, 'lease-unavailable')
  const { statusCode: status = 500 } = error
  if (status >= 400 && status < 500) {
    // Fastify itself refuses a malformed media type, and gives no advice.
    const detail = `${status === 415 ? SEND_JSON : error.message}.`
    return sendLeaseProblem(request, reply, 'lease-request', { status, detail })
  }
  events.failed(error)
  return sendLeaseProblem(request, reply, 'lease-unavailable', {
    status: 500,
    detail: 'See the log.',
  })
}

/** If the body does not arrive in time, tells the client and closes the connection. */
export function refuseLate(
  request: FastifyRequest,
  reply: FastifyReply,
  clientTimeoutMs: number,
): void {
  const { raw } = request
  const late = setTimeout(() => {
    // The body has arrived, even if it is still unread. So the disk is slow, not the client.
    if (raw.complete) return
    reply.header('Connection', 'close')
    void sendLeaseProblem(request, reply, 'client-timeout')
  }, clientTimeoutMs)
  for (const end of ['end', 'close']) raw.once(end, () => clearTimeout(late))
}

/**
 * Calls `then` if the grant, which is about to be sent, does not reach the client. Never calls
 * `then` for a request with a `retrySecret`, because a replay may have delivered the lease.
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
