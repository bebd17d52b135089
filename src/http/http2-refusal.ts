/**
 * Refuses a client that speaks HTTP/2 with prior knowledge (RFC 9113, 3.3). It cannot read an
 * HTTP/1 response, and a gRPC client reconnects without end unless its call gets a status. So each
 * request gets an HTTP/2 response.
 *
 * Why not node:http2: it would expose a second protocol stack to every client, for one fixed
 * response.
 */
import type { Duplex } from 'node:stream'

/** A client that sends no request within these limits gets only a GOAWAY. */
const WAIT_MS = 1_000
const MAX_INPUT_BYTES = 64 * 1024

const FRAME_HEADER_BYTES = 9
const TYPE = { data: 0, headers: 1, settings: 4, goAway: 7 }
const FLAG = { ack: 1, endStream: 1, endHeaders: 4 }
const ERROR = { none: 0, http11Required: 13 }

/**
 * `application/grpc` as text and in HPACK's Huffman code. The first gRPC call on a connection
 * contains one of the two.
 */
const GRPC_TYPES = [Buffer.from('application/grpc'), Buffer.from('1d75d0620d263d4c4d6564', 'hex')]

const GRPC_UNIMPLEMENTED = headerBlock({
  ':status': '200',
  'content-type': 'application/grpc',
  'grpc-status': '12',
  'grpc-message': 'fencing-proxy speaks only HTTP/1.1, not HTTP/2 or gRPC',
})
const VERSION_NOT_SUPPORTED = headerBlock({
  ':status': '505',
  'content-type': 'application/problem+json',
})

/**
 * Responds with the JSON `problem`, and ends the connection. `received` is what has followed the
 * preface.
 */
export function refuseHttp2(socket: Duplex, received: Buffer, problem: string): void {
  let input = Buffer.alloc(0)
  const end = (...frames: Buffer[]) => {
    clearTimeout(timer)
    socket.off('data', onData)
    if (socket.writable) socket.end(Buffer.concat(frames))
  }
  const giveUp = () => end(goAway(0, ERROR.http11Required))
  const onData = (chunk: Buffer) => {
    input = Buffer.concat([input, chunk])
    const streams = requestStreams(input)
    const last = streams.at(-1)
    if (last !== undefined) {
      const isGrpc = GRPC_TYPES.some((type) => input.includes(type))
      const responses = streams.map((id) => (isGrpc ? grpcResponse(id) : response(id, problem)))
      end(frame(TYPE.settings, FLAG.ack, 0), ...responses, goAway(last, ERROR.none))
    } else if (input.length > MAX_INPUT_BYTES) giveUp()
  }
  const timer = setTimeout(giveUp, WAIT_MS).unref()
  // Takes the input away from the HTTP/1 parser.
  socket.removeAllListeners('data').on('data', onData)
  socket.write(frame(TYPE.settings, 0, 0))
  onData(received)
}

/**
 * The most requests that get a response. This many responses fit into the initial flow-control
 * window. The client retries later requests.
 */
const MAX_STREAMS = 100

/** The streams that have a complete HEADERS frame, in order. */
function requestStreams(input: Buffer): number[] {
  const streams = new Set<number>()
  let at = 0
  while (at + FRAME_HEADER_BYTES <= input.length && streams.size < MAX_STREAMS) {
    const next = at + FRAME_HEADER_BYTES + input.readUIntBE(at, 3)
    if (input[at + 3] === TYPE.headers && next <= input.length)
      streams.add(input.readUInt32BE(at + 5))
    at = next
  }
  return [...streams]
}

function grpcResponse(stream: number): Buffer {
  return frame(TYPE.headers, FLAG.endHeaders | FLAG.endStream, stream, GRPC_UNIMPLEMENTED)
}

function response(stream: number, problem: string): Buffer {
  return Buffer.concat([
    frame(TYPE.headers, FLAG.endHeaders, stream, VERSION_NOT_SUPPORTED),
    frame(TYPE.data, FLAG.endStream, stream, Buffer.from(problem)),
  ])
}

function goAway(lastStream: number, error: number): Buffer {
  const payload = Buffer.alloc(8)
  payload.writeUInt32BE(lastStream, 0)
  payload.writeUInt32BE(error, 4)
  return frame(TYPE.goAway, 0, 0, payload)
}

function frame(
  type: number,
  flags: number,
  stream: number,
  payload: Buffer = Buffer.alloc(0),
): Buffer {
  const header = Buffer.alloc(FRAME_HEADER_BYTES)
  header.writeUIntBE(payload.length, 0, 3)
  header.writeUInt8(type, 3)
  header.writeUInt8(flags, 4)
  header.writeUInt32BE(stream, 5)
  return Buffer.concat([header, payload])
}

/**
 * Encodes headers in HPACK: a table size of 0, and then literals (RFC 7541, 6.3 and 6.2.2). Each
 * name and value must be under 127 bytes.
 */
function headerBlock(headers: Readonly<Record<string, string>>): Buffer {
  const literal = (text: string) => String.fromCharCode(text.length) + text
  const fields = Object.entries(headers).map(
    ([name, value]) => `\0${literal(name)}${literal(value)}`,
  )
  return Buffer.from(`\x20${fields.join('')}`, 'latin1')
}
