/** Explains why Node's server could not read a request. Pure. */
import { METHODS } from 'node:http'
import type { Problem } from './problems.ts'

/** The argument of `clientError`. Errors of the socket have only a code. */
export interface ParseError extends NodeJS.ErrnoException {
  /** A fixed text from llhttp, without any of the input. */
  readonly reason?: string
  /** The last chunk read from the socket. `bytesParsed` is the position of the error in it. */
  readonly rawPacket?: Buffer
  readonly bytesParsed?: number
}

/** The refusal of a request that has no `IncomingMessage`. */
export interface Unparsed {
  readonly problem: Problem
  readonly detail: string
  readonly method?: string | undefined
}

export const HTTP2: Unparsed = {
  problem: 'http-version',
  detail: 'The client speaks HTTP/2 or gRPC, but this port speaks only HTTP/1.1 and HTTP/1.0.',
}

/** Returns undefined if the error concerns the connection rather than the request. */
export function explainParseError(error: ParseError, maxHeaderBytes: number): Unparsed | undefined {
  const { code = '', reason = code, rawPacket } = error
  if (code === 'ERR_HTTP_REQUEST_TIMEOUT') {
    return { problem: 'client-timeout', detail: 'The headers did not arrive within clientTimeout.' }
  }
  if (!code.startsWith('HPE_')) return undefined
  if (code === 'HPE_PAUSED_H2_UPGRADE') return HTTP2
  if (code === 'HPE_HEADER_OVERFLOW') {
    const detail = `The target and headers have more than ${maxHeaderBytes} bytes. Shorten them, or raise maxHeaderSize.`
    return { problem: 'too-many-fields', detail }
  }
  if (code === 'HPE_INVALID_METHOD' && rawPacket?.[0] === TLS_HANDSHAKE) {
    return {
      problem: 'bad-request',
      detail: 'This port does not speak TLS. Use a URL that begins with http://.',
    }
  }
  const detail = `The request is not valid HTTP/1.1 (RFC 9112): ${reason}.`
  return unknownMethod(error) ?? { problem: 'bad-request', detail }
}

/**
 * Guesses the method and header names of an unparsable head from the last chunk read. The result is
 * only for diagnostics, such as finding the sender.
 */
export function readBrokenHead({ rawPacket }: ParseError) {
  const [head = ''] = (rawPacket?.toString('latin1') ?? '').split('\r\n\r\n', 1)
  return {
    method: METHODS.find((method) => head.startsWith(`${method} `)),
    headers: { has: (name: string) => head.toLowerCase().includes(`\n${name}:`) },
  }
}

const TLS_HANDSHAKE = 0x16
const REQUEST_LINE = /^([\w!#$%&'*+.^`|~-]{1,32}) \S+ HTTP\/1\.[01]\r$/
/** The start of a request line whose rest has not arrived. */
const PARTIAL_LINE = /^[A-Z_-]{1,32}(?: [^\r]*)?$/

function unknownMethod({ code, rawPacket, bytesParsed }: ParseError): Unparsed | undefined {
  // llhttp knows the methods of RTSP, such as FLUSH, and refuses them only at the protocol's name.
  if (code !== 'HPE_INVALID_METHOD' && code !== 'HPE_INVALID_CONSTANT') return undefined
  const text = rawPacket?.toString('latin1') ?? ''
  const [line = ''] = text.slice(text.lastIndexOf('\n', bytesParsed) + 1).split('\n', 1)
  // Only a whole request line is quoted, because other text may be part of a body.
  const [, method] = REQUEST_LINE.exec(line) ?? []
  const isUnknown =
    method === undefined
      ? code === 'HPE_INVALID_METHOD' && PARTIAL_LINE.test(line)
      : !METHODS.includes(method)
  if (!isUnknown) return undefined
  const detail = `The proxy's HTTP parser does not know the method ${method ?? 'of this request'}. Use a standard method, in upper case.`
  return { problem: 'unknown-method', detail, method }
}
