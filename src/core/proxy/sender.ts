import type { Sender } from '../../model/sender.ts'
import type { Clients } from '../../http/client.ts'
import { readablePath } from '../../http/target.ts'
import type { Request } from './request.ts'

/**
 * Describes a request's sender for the log, the history and the records. The result is cached in
 * the request, because computing it is expensive (see `Clients.of`).
 */
export function describeSender(clients: Clients, request: Request): Sender {
  if (request.sender !== undefined) return request.sender
  const { req, id, method, target } = request
  const { remote, client, traceId } = clients.of(req)
  request.sender = { requestId: id, method, path: readablePath(target), remote, client, traceId }
  return request.sender
}
