import type { IncomingMessage, ServerResponse } from 'node:http'
import type { RequestHeaders } from './headers.ts'
import type { Problem } from './problems.ts'

/** A service of the proxy itself on the data port. Its requests never reach the upstream. */
export interface Endpoint {
  /** Whether the request is for this endpoint. Called for every request, so it must be cheap. */
  covers(request: EndpointRequest): boolean
  /** Responds, and calls one method of `report`. Resolves when the request is over. */
  handle(request: EndpointRequest, report: EndpointReport): Promise<void> | void
}

export interface EndpointRequest {
  readonly req: IncomingMessage
  readonly res: ServerResponse
  readonly id: string
  readonly headers: RequestHeaders
  /** Defined if the client asks for a protocol upgrade. */
  readonly upgrade: object | undefined
}

export interface EndpointReport {
  /** Counts the request under this value of the label `result`. */
  count(result: 'lease' | 'answered'): void
  /** Counts and logs the request as refused, and sends the error response. */
  reject(problem: Problem): void
}

/** Responses that have sent a 100. After a second one, Node's client would resend its body. */
const continued = new WeakSet<ServerResponse>()

/** Sends the 100 that a client waits for, once. HTTP/1.0 has none (RFC 9110, 10.1.1). */
export function sendContinue({ req, res, headers }: EndpointRequest): void {
  if (!headers.has('expect') || req.httpVersion !== '1.1' || continued.has(res)) return
  continued.add(res)
  res.writeContinue()
}
