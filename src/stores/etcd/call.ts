import type { ClientHttp2Stream, IncomingHttpHeaders } from 'node:http2'
import { unescape } from 'node:querystring'
import { Code, ConnectError } from '@connectrpc/connect'
import { monotonicClock, resultWithin } from '../../base/clock.ts'

/** The prefix of a gRPC message: one byte for the compression flag, and four for the length. */
const PREFIX_BYTES = 5

const CODES = Object.values(Code).filter((code) => typeof code === 'number')

/**
 * Makes a unary gRPC call on a new stream, and returns the response message. Transactions use this
 * function, because a call through the library's client costs more CPU than the rest of a small
 * commit. After a timeout, the caller must close the connection.
 */
export async function call(
  stream: ClientHttp2Stream,
  message: Uint8Array,
  timeoutMs: number,
): Promise<Buffer> {
  const prefix = Buffer.alloc(PREFIX_BYTES)
  prefix.writeUInt32BE(message.length, 1)
  const exchanging = exchange(stream, Buffer.concat([prefix, message]))
  const response = await resultWithin(monotonicClock, timeoutMs, exchanging, undefined)
  if (response === undefined) throw new ConnectError('timed out', Code.DeadlineExceeded)
  const { headers, body } = response
  if (headers['grpc-status'] !== '0') throw errorOf(headers)
  const length = body.length - PREFIX_BYTES
  if (length < 0 || body[0] !== 0 || body.readUInt32BE(1) !== length) {
    throw new ConnectError('the response is not one uncompressed message', Code.Internal)
  }
  return body.subarray(PREFIX_BYTES)
}

/** `headers` includes the trailers. */
function exchange(stream: ClientHttp2Stream, request: Buffer) {
  return new Promise<{ headers: IncomingHttpHeaders; body: Buffer }>((resolve, reject) => {
    const headers: IncomingHttpHeaders = {}
    const chunks: Buffer[] = []
    const onHeaders = (more: IncomingHttpHeaders) => Object.assign(headers, more)
    stream.on('response', onHeaders).on('trailers', onHeaders).on('error', reject)
    stream.on('data', (chunk: Buffer) => chunks.push(chunk))
    stream.on('close', () => resolve({ headers, body: Buffer.concat(chunks) }))
    stream.end(request)
  })
}

function errorOf(headers: IncomingHttpHeaders): ConnectError {
  const { ':status': status = 'none', 'grpc-status': code, 'grpc-message': message = '' } = headers
  if (code === undefined)
    return new ConnectError(`no gRPC response (HTTP status: ${String(status)})`)
  const known = CODES.find((each) => String(each) === code)
  return new ConnectError(unescape(String(message)), known)
}
