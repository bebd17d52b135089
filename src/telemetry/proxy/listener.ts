/**
 * Reports input that never becomes a request: failed TLS handshakes, and what the parser refuses.
 */
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { isTls, transportOf } from '../../http/net/drop.ts'
import { readBrokenHead, type Unparsed } from '../../http/parse-error.ts'
import { NO_CERTIFICATE } from '../../evidence/records/types.ts'
import type { ListenerEvents } from '../../core/proxy/events.ts'
import type { ReportDependencies } from './dependencies.ts'
import { countIfWrite, recordInvalid } from './records.ts'

type Telemetry = Pick<
  ReportDependencies,
  'metrics' | 'refusals' | 'accessLog' | 'clients' | 'recorder'
>

export function reportListener(telemetry: Telemetry): ListenerEvents {
  return {
    handshakeFailed: (socket, error) => reportHandshake(telemetry, error, socket),
    headUnparsed(socket, refusal, error, response) {
      reportUnparsed(telemetry, socket, refusal, response)
      const { method = refusal.method, headers } = readBrokenHead(error)
      const { remote, client = remote } = peerOf(telemetry, socket)
      telemetry.recorder.recordInvalid({ reason: refusal.detail, method, sender: client }, headers)
      countIfWrite(telemetry.recorder, method)
    },
    bodyUnparsed: (socket, refusal) => logRefusal(telemetry, socket, refusal),
    requestBroken: (req, { detail }) => recordInvalid(telemetry, req, detail),
    pipelineTooLong(req, refusal) {
      reportUnparsed(telemetry, req.socket, refusal)
      recordInvalid(telemetry, req, refusal.detail)
    },
  }
}

function reportUnparsed(
  telemetry: Telemetry,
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
  telemetry: Telemetry,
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

function peerOf({ clients }: Telemetry, socket: Socket) {
  const { address, identity } = clients.peerOf(socket)
  return { remote: address, client: identity }
}

/** Cause and fix, by OpenSSL error code. */
const HANDSHAKE_ERRORS: Readonly<Record<string, string>> = {
  ERR_SSL_HTTP_REQUEST: 'a client sent plain HTTP: give it a URL that begins with https://',
  ERR_SSL_NO_APPLICATION_PROTOCOL:
    'a client offered only HTTP/2 (as gRPC does) or another protocol in ALPN: this port speaks only HTTP/1',
  [NO_CERTIFICATE]: 'a client presented no certificate: give it one that tls.clientCa has signed',
  ERR_SSL_TLSV1_ALERT_UNKNOWN_CA:
    'a client does not trust tls.cert: give it the certificate of the issuing CA',
}

/**
 * Counts and logs a failed TLS handshake. A reset does not count as a refusal, because resets come
 * from TCP health checks and from clients that disconnect.
 */
function reportHandshake(
  { metrics, refusals, recorder }: Telemetry,
  error: NodeJS.ErrnoException,
  socket: Duplex,
): void {
  if (!isTls(socket)) return
  // Why the client certificate was rejected. It is a code, although Node types it as an Error.
  const certificateError = socket.authorizationError as Error | null
  if (error.code === 'ECONNRESET' && certificateError === null) return
  const result = String(certificateError ?? error.code)
  metrics.of('none').count('refused')
  // Node has already closed a TLS socket with a bad certificate. Only its transport has the
  // address.
  const remote = transportOf(socket).remoteAddress
  const reason =
    certificateError === null
      ? (HANDSHAKE_ERRORS[result] ?? 'a client could not connect over TLS')
      : "a client's certificate was refused: it must be valid, and signed by tls.clientCa"
  refusals.warn({ event: 'handshake_failed', result, remote }, reason)
  recorder.recordInvalid({ reason, sender: remote ?? 'unknown' }, undefined)
  if (certificateError !== null || result === NO_CERTIFICATE) recorder.recordFailedHandshake(result)
}
