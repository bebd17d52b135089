import { Readable } from 'node:stream'
import { asError } from '../../../base/errors.ts'
import { largestBufferBytes, totalFileBytes } from '../../../config/buffer.ts'
import type { WaitSettings } from '../../../config/settle.ts'
import type { Framing } from '../../../http/framing.ts'
import { Spool, SpoolError, type SpoolSpace } from './spool.ts'
import type { BodyCollectorEvents, Upload } from './upload.ts'

/** The body of a fenced write, as it is sent on a route with `limit` as its `buffer`. */
export function withBuffer(
  { upload, framing }: { readonly upload: Upload | undefined; readonly framing: Framing },
  limit: number,
  space: SpoolSpace,
  config: WaitSettings,
): Upload | BufferedUpload | undefined {
  const length = framing.kind === 'length' ? framing.bytes : 0
  if (upload === undefined || limit === 0 || length > limit) return upload
  const spool = new Spool(space, length, totalFileBytes(largestBufferBytes(config)))
  return new BufferedUpload(upload, limit, spool)
}

/**
 * An upload that is received before it is sent. If its client dies, stalls or is overtaken meanwhile, the upstream
 * gets no fragment, and nothing has to settle. A chunked body may outgrow the limit, and its rest is then streamed.
 *
 * The exchange receives it, after the barrier. So a stale write is refused before its body is read, and a takeover, a
 * timeout or a stop ends it like any other exchange that has sent nothing yet.
 */
export class BufferedUpload extends Readable {
  /** Whether the whole body is here, so that it no longer depends on its client. */
  isWhole = false
  readonly #source: Upload
  readonly #limit: number
  readonly #spool: Spool
  #onReceived: ((chunk?: Buffer) => void) | undefined

  constructor(source: Upload, limit: number, spool: Spool) {
    // It reads at most one chunk ahead.
    super({ highWaterMark: 1 })
    this.#source = source
    this.#limit = limit
    this.#spool = spool
  }

  /** Receives the body. Read the stream only after `collected`. */
  collect(events: BufferEvents): void {
    this.on('error', (error) => events.bufferFailed(error))
    this.#source.waits = false
    this.#source.on('end', () => this.#onReceived?.())
    this.#source.on('data', (chunk: Buffer) => {
      // While this chunk waits for the disk, the rest of the body waits in the kernel and at the client.
      this.#source.pause()
      this.#source.isHeld = true
      this.#onReceived?.(chunk)
    })
    this.#fill(events).catch(this.#fail)
  }

  /** See `Upload.waits`. */
  set waits(waits: boolean) {
    if (this.isWhole) return
    this.#source.waits = waits
    this.#source.isHeld = false
  }

  /** If the body has stalled: the cause, unless that is the client. */
  get stall(): Error | undefined {
    if (!this.#spool.waitsForDisk) return undefined
    return new SpoolError("the disk of the proxy's data directory does not respond")
  }

  override _read(): void {
    this.#next().then((chunk) => this.push(chunk ?? null), this.#fail)
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#spool.close()
    this.#source.destroy()
    done(error)
  }

  async #fill(events: BufferEvents): Promise<void> {
    while (!this.isWhole && this.#spool.bytes <= this.#limit) {
      const chunk = await this.#receive()
      if (chunk === undefined) this.isWhole = true
      else await this.#spool.write(chunk)
      if (this.destroyed) return
      events.collecting()
    }
    // The disk may be slow, so the first chunk is read back before the exchange takes a connection.
    const first = await this.#spool.read()
    if (this.destroyed) return
    if (first !== undefined) this.push(first)
    events.collected()
  }

  async #next(): Promise<Buffer | undefined> {
    const chunk = await this.#spool.read()
    if (chunk !== undefined || this.isWhole) return chunk
    this.#spool.close()
    return this.#receive()
  }

  /** The client's next chunk, or undefined at the end. An async iterator would copy chunks, which then are not freed. */
  #receive(): Promise<Buffer | undefined> {
    if (this.#source.readableEnded) return Promise.resolve(undefined)
    this.#source.isHeld = false
    this.#source.resume()
    return new Promise((resolve) => (this.#onReceived = resolve))
  }

  readonly #fail = (error: unknown): void => void this.destroy(asError(error))
}

export interface BufferEvents extends Pick<BodyCollectorEvents, 'collecting'> {
  /** Called once, when the body is complete or has outgrown the limit, and its first bytes are in memory. */
  collected(): void
  /** The body cannot be stored, or read back. The message is for the client. */
  bufferFailed(error: Error): void
}
