/** Handles input that never becomes a request: failed TLS handshakes, and what the parser refuses. */
import { randomUUID } from 'node:crypto'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { refuseHttp2 } from '../http/http2-refusal.ts'
import { isTls, transportOf } from '../http/net/drop.ts'
import {
  HTTP2,
  explainParseError,
  readBrokenHead,
  type ParseError,
  type Unparsed,
} from '../http/parse-error.ts'
import { problemOf, rawFailure } from '../http/problems.ts'
import type { ClientConnection } from './connection.ts'
import type { ReportDependencies } from './report/dependencies.ts'
import { recordInvalid } from './report/records.ts'

export type ListenerTelemetry = Pick<
  ReportDependencies,
  'metrics' | 'refusals' | 'accessLog' | 'clients' | 'recorder'
>

/** Responds to input that Node could not parse, if no other response is pending, and ends the connection. */
export function refuseUnparsed(
  telemetry: ListenerTelemetry,
  connection: ClientConnection,
  error: ParseError,
): void {
  const { socket } = connection
  const refusal = explainParseError(error, connection.maxHeaderBytes)
  if (refusal === undefined) {
    socket.destroy()
    return
  }
  if (!connection.acceptsRequests) return
  connection.stopAccepting()
  const requestId = randomUUID()
  const details = { requestId, detail: refusal.detail }
  const { newest } = connection
  if (newest?.req.complete === false) {
    // The error is in a body, whose request is counted when it ends.
    const isInvalid = error.code !== 'HPE_INVALID_EOF_STATE'
    if (isInvalid) logRefusal(telemetry, socket, refusal)
    if (connection.owesResponse) {
      // If the head came in the same read, a microtask is about to send its refusal.
      queueMicrotask(() => {
        if (isInvalid && !newest.headersSent) recordInvalid(telemetry, newest.req, refusal.detail)
        connection.endAfterResponses()
      })
      return
    }
  } else if (socket.bytesRead > 0) {
    // A connection without any input is a health check, or a spare one of a load balancer.
    const status = connection.owesResponse ? undefined : problemOf(refusal.problem, details).status
    reportUnparsed(telemetry, socket, refusal, { requestId, status })
    const { method = refusal.method, headers } = readBrokenHead(error)
    const { remote, client = remote } = peerOf(telemetry, socket)
    telemetry.recorder.recordInvalid({ reason: refusal.detail, method, sender: client }, headers)
  }
  if (connection.owesResponse) connection.endAfterResponses()
  else if (refusal === HTTP2) {
    const received = error.rawPacket?.subarray(error.bytesParsed) ?? Buffer.alloc(0)
    refuseHttp2(socket, received, problemOf(refusal.problem, details).body)
  } else socket.end(rawFailure(refusal.problem, details))
}

/** Counts and logs a request that the proxy never handles. */
export function reportUnparsed(
  telemetry: ListenerTelemetry,
  socket: Socket,
  refusal: Unparsed,
  response?: { requestId: string; status: number | undefined },
): void {
  const { metrics, accessLog } = telemetry
  metrics.of('none').count('refused')
  logRefusal(telemetry, socket, refusal, response?.requestId)
  accessLog.unparsed({ method: refusal.method, ...response, ...peerOf(telemetry, socket) })
}

function logRefusal(
  telemetry: ListenerTelemetry,
  socket: Socket,
  { problem, detail, method }: Unparsed,
  requestId?: string,
): void {
  telemetry.refusals.warn(
    {
      event: 'request_refused',
      result: problem,
      reason: detail,
      method,
      requestId,
      ...peerOf(telemetry, socket),
    },
    'a request was refused before it reached the fence',
  )
}

function peerOf({ clients }: ListenerTelemetry, socket: Socket) {
  const { address, identity } = clients.peerOf(socket)
  return { remote: address, client: identity }
}

/** Cause and fix, by OpenSSL error code. */
const HANDSHAKE_ERRORS: Readonly<Record<string, string>> = {
  ERR_SSL_HTTP_REQUEST: 'a client sent plain HTTP: give it a URL that begins with https://',
  ERR_SSL_NO_APPLICATION_PROTOCOL:
    'a client offered only HTTP/2 (as gRPC does) or another protocol in ALPN: this port speaks only HTTP/1',
  ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE:
    'a client presented no certificate: give it one that tls.clientCa has signed',
  ERR_SSL_TLSV1_ALERT_UNKNOWN_CA:
    'a client does not trust tls.cert: give it the certificate of the issuing CA',
}

/**
 * Counts and logs a failed TLS handshake. Resets are no refusals: they come from TCP health checks and from
 * clients that disconnect.
 */
export function reportHandshake(
  { metrics, refusals, recorder }: ListenerTelemetry,
  error: NodeJS.ErrnoException,
  socket: Duplex,
): void {
  if (!isTls(socket)) return
  // Why the client certificate was rejected. It is a code, although Node types it as an Error.
  const certificateError = socket.authorizationError as Error | null
  if (error.code === 'ECONNRESET' && certificateError === null) return
  const result = String(certificateError ?? error.code)
  metrics.of('none').count('refused')
  // Node has already closed a TLS socket with a bad certificate. Only its transport has the address.
  const remote = transportOf(socket).remoteAddress
  const reason =
    certificateError === null
      ? (HANDSHAKE_ERRORS[result] ?? 'a client could not connect over TLS')
      : "a client's certificate was refused: it must be valid, and signed by tls.clientCa"
  refusals.warn({ event: 'handshake_failed', result, remote }, reason)
  recorder.recordInvalid({ reason, sender: remote ?? 'unknown' }, undefined)
}
