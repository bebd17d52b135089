import type { IncomingMessage } from 'node:http'
import { Readable } from 'node:stream'
import type { Framing } from '../../http/framing.ts'
import { free } from './free.ts'

/**
 * A body of up to this length is collected and sent together with its head. That costs less than a
 * stream. And if the client leaves or stalls before the body is whole, nothing was sent, so the
 * outcome of the write is known. The price is this much memory for each connection.
 */
const COLLECTED_BYTES = 16 * 1024

/** Small chunks are joined up to this length. To write each by itself takes longer than to copy them. */
const JOINED_BYTES = 64 * 1024

/** How much may be read ahead while requests wait: of each body, and of all together. */
const AHEAD_BYTES = 1024 * 1024
const ALL_AHEAD_BYTES = 32 * AHEAD_BYTES

/** How many bytes all requests of a proxy hold in memory because they were read ahead. */
export class ReadAhead {
  bytes = 0
}

/** The body of a request, if it is sent in parts; undefined if it is empty or short. */
export function uploadOf(
  req: IncomingMessage,
  framing: Framing,
  ahead: ReadAhead,
): Upload | undefined {
  const isLong = framing.kind === 'length' && framing.bytes > COLLECTED_BYTES
  return isLong || framing.kind === 'chunked' ? new Upload(req, ahead) : undefined
}

/**
 * A request body on its way to the backend. It is a stream of its own, so that it can be destroyed when
 * an exchange ends early. The request must survive that, since its client still has to get an answer.
 */
export class Upload extends Readable {
  readonly #req: IncomingMessage
  readonly #ahead: ReadAhead
  #isReading = false
  #waits = false
  /** What the client has sent in this turn of the event loop. */
  #arrived: Buffer[] = []
  #arrivedBytes = 0
  /** How much of `#ahead` belongs to this body. */
  #aheadBytes = 0

  constructor(req: IncomingMessage, ahead: ReadAhead) {
    super()
    this.#req = req
    this.#ahead = ahead
    // Whoever destroys the stream with an error already knows about that error.
    this.on('error', () => undefined)
  }

  /**
   * Whether the request still waits before it is sent. Meanwhile its body is read, within limits,
   * because Node notices that a client has left only while it reads.
   */
  set waits(waits: boolean) {
    this.#waits = waits
    // If the body was read to its end, another call would let the stream end before anybody listens.
    if (waits && !this.#isReading) this.read(0)
  }

  override _read(): void {
    this.#giveBack()
    if (!this.#isReading) {
      this.#isReading = true
      this.#req.on('data', this.#onData).on('end', this.#onEnd)
    }
    this.#req.resume()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#req.off('data', this.#onData).off('end', this.#onEnd)
    this.#arrived = []
    this.#arrivedBytes = 0
    this.#giveBack()
    done(error)
  }

  readonly #onData = (part: Buffer): void => {
    this.#arrivedBytes += part.length
    if (this.#arrived.push(part) === 1) setImmediate(this.#pass)
    if (this.#arrivedBytes >= JOINED_BYTES) this.#pass()
  }

  readonly #pass = (): void => {
    if (this.#arrivedBytes === 0) return
    const part = join(this.#arrived)
    this.#arrived = []
    this.#arrivedBytes = 0
    if (this.push(part) || (this.#waits && this.#mayHold(part.length))) return
    this.#req.pause()
  }

  readonly #onEnd = (): void => {
    this.#pass()
    this.push(null)
  }

  #mayHold(bytes: number): boolean {
    if (this.#aheadBytes + bytes > AHEAD_BYTES) return false
    if (this.#ahead.bytes + bytes > ALL_AHEAD_BYTES) return false
    this.#aheadBytes += bytes
    this.#ahead.bytes += bytes
    return true
  }

  #giveBack(): void {
    this.#ahead.bytes -= this.#aheadBytes
    this.#aheadBytes = 0
  }
}

function join(chunks: readonly Buffer[]): Buffer {
  const [first, second] = chunks
  if (first !== undefined && second === undefined) return first
  const joined = Buffer.concat(chunks)
  for (const part of chunks) free(part)
  return joined
}

/** Gathers a small body of known length into one piece. */
export class BodyCollector {
  readonly #req: IncomingMessage
  readonly #bytes: number
  readonly #events: BodyCollectorEvents
  /** One buffer for all parts. A list of one-byte parts would take a hundred times their length. */
  #body: Buffer | undefined
  #filled = 0
  #over = false

  constructor(req: IncomingMessage, bytes: number, events: BodyCollectorEvents) {
    this.#req = req
    this.#bytes = bytes
    this.#events = events
    // Most bodies arrive together with the head, and are parsed by the next tick.
    process.nextTick(this.#takeWhole)
  }

  stop(): void {
    this.#over = true
    this.#req.off('data', this.#onData)
  }

  readonly #takeWhole = (): void => {
    if (this.#over) return
    if (this.#req.readableLength === this.#bytes) {
      this.#over = true
      // Without a size, Node 26 returns only the first buffered chunk.
      this.#events.collected(this.#req.read(this.#bytes) as Buffer)
      return
    }
    this.#events.collecting()
    this.#req.on('data', this.#onData)
  }

  readonly #onData = (part: Buffer): void => {
    this.#body ??= part.length === this.#bytes ? part : Buffer.allocUnsafe(this.#bytes)
    if (this.#body !== part) part.copy(this.#body, this.#filled)
    this.#filled += part.length
    this.#events.collecting()
    if (this.#filled < this.#bytes) return
    this.stop()
    this.#events.collected(this.#body)
  }
}

export interface BodyCollectorEvents {
  /** Called whenever the client still has to send more. */
  collecting(): void
  /** Called once, when the body is whole. */
  collected(body: Buffer): void
}
