import type { Outcome, UnknownReason, UnsentReason } from '../../../base/outcome.ts'
import { READS } from '../../../config/config.ts'
import { endWith } from '../../../http/problems.ts'
import { discardBody } from '../../../http/body.ts'
import { onDisconnect } from '../../../http/disconnect.ts'
import type { ResponseHead, Received } from './parser.ts'
import { connectorTo } from '../connect.ts'
import type { Connection, Pool, Borrower } from './connection.ts'
import { SharedPool } from './pool.ts'
import { drop } from '../../../http/net/drop.ts'
import type { Exchange, Forwarder, ForwardSettings, OpenRead, Outgoing } from '../exchange.ts'
import { free } from '../free.ts'
import { Pins, TOO_MANY_PINS, type PinningSettings } from './pins.ts'
import { flushHead, hasTransferCoding, passHead, passInterim, passTrailers } from '../response.ts'
import { readKindOf } from '../read-kind.ts'
import { isShareable } from '../reuse.ts'
import { explainTlsRejection } from '../unreachable.ts'
import { BodyCollector, type BodyCollectorEvents, type Upload } from '../upload.ts'
import { Deadlines, type Waiting } from '../deadlines.ts'

/**
 * The HTTP/1.1 client for the upstream. It handles headers, framing and timeouts, and reports the
 * outcome of each exchange exactly once.
 *
 * Why not a library: the barrier has to know whether any byte of a request may have been sent,
 * whether all were, and whether the response was complete. http-proxy reports none of this, and it
 * forwards a chunked DELETE so that the upstream executes the body as a second request
 * (CVE-2026-29057). undici reports it, but doubles the cost of a small write. The hard part, response
 * framing, is left to llhttp.
 */

/**
 * `connect` opens the connections.
 *
 * @throws TypeError if `url` is not a valid URL. The configuration has checked that.
 */
export function createForwarder(
  settings: PinningSettings,
  connect = connectorTo(settings, true),
): Forwarder {
  // Separate, so that reads that never end (event streams) cannot take connections from writes.
  const writes = new SharedPool(settings, connect, settings.maxConnections)
  const reads = new SharedPool(settings, connect, settings.maxReads)
  const { pins = new Pins() } = settings
  const deadlines = new Deadlines<HttpExchange>()
  return {
    send(outgoing) {
      const exchange = new HttpExchange(outgoing, settings, deadlines)
      exchange.begin(outgoing.isWrite ? writes : reads, pins)
      return exchange
    },
    openReads: () => deadlines.all.flatMap((exchange) => exchange.asOpenRead() ?? []),
    close() {
      for (const exchange of deadlines.all) exchange.stop()
      writes.close()
      reads.close()
      return Promise.resolve()
    },
  }
}

/** The client of an overtaken write is disconnected if more bytes than this are buffered for it. */
const OVERTAKEN_BUFFER = 1024 * 1024

/** A download delivers this much in a few seconds. The heartbeats of a feed do not. */
const PROGRESS_BYTES = 1024

/** What an exchange is waiting for. Each has an inactivity timeout. */
type Awaited = 'connection' | 'upstream' | 'client-body' | 'client-read'

class HttpExchange implements Exchange, Waiting, Borrower, BodyCollectorEvents {
  readonly ended: Promise<Outcome>
  readonly #outgoing: Outgoing
  readonly #settings: ForwardSettings
  readonly #deadlines: Deadlines<HttpExchange>
  index = 0
  lastSentAt: number | undefined
  #resolve: (outcome: Outcome) => void = () => undefined

  /** `sending`: part of the request may have reached the upstream. `sent`: all of it was sent. */
  #stage: 'unsent' | 'sending' | 'sent' | 'over' = 'unsent'
  #body: Buffer | undefined
  #collection: BodyCollector | undefined
  #pool: Pool | undefined
  #connection: Connection | undefined
  /** Stops watching for a client disconnect. */
  #stopWatching: (() => void) | undefined

  /** The status of the response; 0 until its head has arrived. */
  #status = 0
  #responseHead: ResponseHead | undefined
  #bytesSinceProgress = 0
  #progressAt = 0
  /** The rest of the response is read and discarded. */
  #discarding = false
  /** Whether the response allows another exchange on the connection. */
  #isReusable = false
  /**
   * A 401 that arrives during an upload on a pinned connection. The handshake needs both connections,
   * so the upload continues, even after the client has the complete response.
   */
  #earlyChallenge: 'begun' | 'passed' | undefined

  // Activity only updates a timestamp, which `check` compares later.
  #awaited: Awaited = 'client-body'
  #lastActivityAt = performance.now()
  /** The timeout had already expired at the previous check. */
  #expired = false
  /** A hard deadline, set when a newer owner is waiting or the response is being discarded. */
  #deadline = Infinity

  constructor(outgoing: Outgoing, settings: ForwardSettings, deadlines: Deadlines<HttpExchange>) {
    this.#outgoing = outgoing
    this.#settings = settings
    this.#deadlines = deadlines
    this.ended = new Promise((resolve) => (this.#resolve = resolve))
    deadlines.add(this)
  }

  /** Sends the request over a pinned or a shared connection, after collecting a short body. */
  begin(shared: Pool, pins: Pins): void {
    const { req, res, framing, upload } = this.#outgoing
    if (req.socket.destroyed) {
      this.#finish({ kind: 'unsent', why: 'left' })
      return
    }
    const pin = pins.of(this.#outgoing, this.#settings)
    if (pin === 'full') {
      this.#finish(TOO_MANY_PINS)
      return
    }
    this.#pool = pin ?? shared
    res.on('close', this.#onClientClose)
    const length = framing.kind === 'length' ? framing.bytes : 0
    if (length > 0 && upload === undefined) {
      this.#collection = new BodyCollector(req, length, this)
      this.#await('client-body')
      return
    }
    this.#request()
  }

  overtake(): void {
    if (this.#stage === 'over') return
    const mayFinish = this.#stage === 'sending' && this.#outgoing.onTakeover === 'finish'
    if (this.#stage !== 'sent' && !mayFinish) {
      this.#abort(this.#abortedOutcome('overtaken'))
      return
    }
    this.#limit()
    this.#keepUpOrDiscard()
    this.#connection?.resume()
  }

  abort(): void {
    this.#abort(this.#abortedOutcome('unavailable'))
  }

  get endsBy(): number {
    return this.#waitsUntil
  }

  /** Aborts the exchange because the proxy is stopping. */
  stop(): void {
    this.#abort(this.#abortedOutcome('stopping'))
  }

  /** Undefined for a write. A POST on a route with `mode: pass` may be one, until it has a response. */
  asOpenRead(): OpenRead | undefined {
    const { isWrite, req } = this.#outgoing
    const head = this.#responseHead
    if (isWrite || (head === undefined && !READS.has(req.method ?? ''))) return undefined
    return {
      kind: head === undefined ? 'unknown' : readKindOf(head),
      // A slow client can take many seconds to empty the socket's buffer.
      progressAt: this.#awaited === 'client-read' ? performance.now() : this.#progressAt,
      stop: () => this.stop(),
    }
  }

  // Called by the BodyCollector.

  collecting(): void {
    this.#lastActivityAt = performance.now()
  }

  collected(body: Buffer): void {
    this.#body = body
    this.#request()
  }

  #request(): void {
    this.#await('connection')
    this.#pool?.request(this)
  }

  // Called by the pool and the connection, in this order.

  /** If the client disconnects before a connection is free, nothing must be sent. */
  wait(): void {
    if (this.#stopWatching !== undefined) return
    const { req, upload } = this.#outgoing
    if (upload !== undefined) upload.waits = true
    this.#stopWatching = onDisconnect(req.socket, () => {
      if (this.#stage === 'unsent') this.#abort({ kind: 'unsent', why: 'left' })
    })
  }

  take(connection: Connection): boolean {
    if (!this.#continueOrAbort()) return false
    this.#stopWatching?.()
    this.#connection = connection
    connection.begin(this)
    const { upload } = this.#outgoing
    if (upload === undefined) {
      this.#advance('sent')
      connection.write(this.#head() + (this.#body?.toString('latin1') ?? ''))
    } else {
      upload.waits = false
      this.#await('client-body')
      this.#streamBody(upload, connection)
    }
    return true
  }

  get isForHead(): boolean {
    return this.#outgoing.req.method === 'HEAD'
  }

  get #isPinned(): boolean {
    return this.#pool?.isPinned === true
  }

  get #isSent(): boolean {
    return this.#stage === 'sent' && this.#connection?.hasQueued === false
  }

  receive({ heads, body, trailers, isComplete, keepsAlive }: Received): void {
    if (this.#earlyChallenge === 'passed') throw new Error('the upstream did not read the request')
    this.#lastActivityAt = performance.now()
    // Most responses arrive in one read, and are forwarded in one write.
    const isAtOnce = isComplete && heads.length > 0 && trailers === undefined
    const text = isAtOnce ? body.map((chunk) => chunk.toString('latin1')).join('') : undefined
    for (const head of heads) {
      if (head.status < 200) this.#passInterim(head)
      else {
        if (keepsAlive || !isComplete) this.#planReuse(head)
        this.#passHead(head, text)
      }
    }
    if (this.#status === 0) return
    const { res } = this.#outgoing
    if (!this.#discarding && !res.destroyed) {
      if (trailers !== undefined) passTrailers(res, trailers)
      if (text === undefined) this.#passChunks(body, isComplete)
      else endWith(res, text)
    }
    if (!isComplete) return
    this.#isReusable &&= keepsAlive
    if (this.#earlyChallenge === 'begun' && keepsAlive && this.#stage === 'sending')
      this.#sendRest()
    else this.#complete(this.#isSent)
  }

  fail(cause: Error): void {
    const refusal = this.#status === 0 ? explainTlsRejection(cause, this.#settings) : undefined
    if (this.#earlyChallenge === 'passed') this.#complete(false)
    else if (this.#stage === 'unsent' || refusal !== undefined) {
      this.#finish({ kind: 'unsent', why: 'unreachable', cause: refusal ?? cause })
    } else this.#finish({ kind: 'unknown', why: 'reset', cause })
  }

  #planReuse(head: ResponseHead): void {
    this.#isReusable = this.#isPinned || (this.#isSent && isShareable(this.#outgoing, head))
    const isChallenge = this.#isPinned && head.status === 401 && this.#outgoing.res.shouldKeepAlive
    if (isChallenge && this.#stage === 'sending') this.#earlyChallenge = 'begun'
  }

  /** Lets the upload outlast its response. From now on, only the socket reports a client disconnect. */
  #sendRest(): void {
    this.#earlyChallenge = 'passed'
    const { req, res } = this.#outgoing
    res.off('close', this.#onClientClose)
    req.socket.once('close', this.#onClientClose)
    this.#stopWatching = () => void req.socket.off('close', this.#onClientClose)
  }

  /** Ends the exchange after a complete response. */
  #complete(isSent: boolean): void {
    if (this.#stage === 'over') return
    const status = this.#status
    this.#finish(
      isSent ? { kind: 'responded', status } : { kind: 'responded', status, early: true },
    )
    // The exchange is over, so the upstream must not get more of this request.
    if (!isSent) this.#connection?.drop()
    else if (this.#isReusable) this.#connection?.release()
    else this.#connection?.close()
    if (!isSent && this.#earlyChallenge !== undefined) {
      // The handshake has failed, so the rest of the body is discarded.
      this.#outgoing.req.resume().socket.end()
    }
  }

  /** Checks whether the request may still be sent, and aborts it if not. */
  #continueOrAbort(): boolean {
    if (this.#outgoing.mayContinue?.() === false) this.abort()
    return this.#stage !== 'over'
  }

  /** Notes that bytes are about to be handed to the connection. */
  #advance(stage: 'sending' | 'sent'): void {
    this.#stage = stage
    this.#await('upstream')
    this.lastSentAt = this.#lastActivityAt
  }

  #head(): string {
    const { req, path, headers, framing } = this.#outgoing
    // Some servers send a body after a HEAD, so a shared connection closes.
    const closes = this.isForHead && !this.#isPinned
    let head = `${req.method} ${path} HTTP/1.1\r\nConnection: ${closes ? 'close' : 'keep-alive'}\r\n`
    let hasHost = false
    for (let i = 0; i + 1 < headers.length; i += 2) {
      hasHost ||= headers[i] === 'Host'
      head += `${headers[i]}: ${headers[i + 1]}\r\n`
    }
    // An HTTP/1.0 client may omit Host.
    if (!hasHost) head += `Host: ${new URL(this.#settings.url).host}\r\n`
    if (framing.kind === 'length') head += `Content-Length: ${framing.bytes}\r\n`
    else if (framing.kind === 'chunked') head += 'Transfer-Encoding: chunked\r\n'
    return `${head}\r\n`
  }

  /**
   * Sends the request and streams its body.
   *
   * The end of the body is held back until nothing else is queued in this process. After a process
   * pause, queued data is sent before any of our code runs. The upstream does not apply an incomplete
   * request.
   */
  #streamBody(upload: Upload, connection: Connection): void {
    const { framing } = this.#outgoing
    const isChunked = framing.kind === 'chunked'
    let left = framing.kind === 'length' ? framing.bytes : Infinity
    let text = this.#head()
    let end = '0\r\n\r\n'
    let isQueued = false
    const finish = () => {
      if (!this.#continueOrAbort()) return
      this.#advance('sent')
      connection.write(text + end)
      if (this.#earlyChallenge === 'passed') this.#complete(true)
    }
    upload.on('data', (chunk: Buffer) => {
      if (!this.#continueOrAbort()) return
      this.#advance('sending')
      left -= chunk.length
      if (left === 0) end = chunk.toString('latin1', chunk.length - 1)
      if (isChunked) text += `${chunk.length.toString(16)}\r\n`
      upload.pause()
      isQueued = true
      const bytes = left === 0 ? chunk.subarray(0, -1) : chunk
      connection.writeChunk(text, bytes, isChunked ? '\r\n' : '', () => {
        free(chunk)
        isQueued = false
        if (this.#stage === 'over') return
        this.lastSentAt = performance.now()
        if (upload.readableEnded) finish()
        else {
          this.#await('client-body')
          upload.resume()
        }
      })
      text = ''
    })
    // If the body was read ahead, this fires while its last chunk is still queued.
    upload.on('end', () => {
      if (!isQueued) finish()
    })
  }

  #passInterim(head: ResponseHead): void {
    const { req, res } = this.#outgoing
    if (!this.#discarding && req.httpVersion === '1.1') passInterim(res, head)
  }

  /** `text` is the whole body, if that is known already. */
  #passHead(head: ResponseHead, text = ''): void {
    // The coding is not forwarded, so the client would misread the body.
    if (hasTransferCoding(head)) throw new Error('unknown transfer coding')
    this.#status = head.status
    this.#responseHead = head
    const { req, res } = this.#outgoing
    if (this.#discarding || res.destroyed) return
    if (this.#stage !== 'sent' && this.#earlyChallenge === undefined) discardBody(req, res)
    passHead(this.#outgoing, head, text.length)
  }

  #passChunks(body: readonly Buffer[], isComplete: boolean): void {
    const { res } = this.#outgoing
    // An event stream or a long poll: the client gets the head before there is a body.
    if (body.length === 0 && !isComplete) flushHead(res)
    let isTaken = true
    for (const chunk of body) {
      const copy = Buffer.from(chunk)
      isTaken = res.write(copy, () => free(copy))
      this.#bytesSinceProgress += chunk.length
    }
    if (this.#bytesSinceProgress >= PROGRESS_BYTES) {
      this.#bytesSinceProgress = 0
      this.#progressAt = this.#lastActivityAt
    }
    if (isComplete) res.end()
    if (isComplete || isTaken) return
    if (this.#deadline !== Infinity) {
      this.#keepUpOrDiscard()
      return
    }
    this.#await('client-read')
    this.#connection?.pause()
    res.once('drain', () => {
      if (this.#stage === 'over') return
      this.#await('upstream')
      this.#progressAt = this.#lastActivityAt
      this.#connection?.resume()
    })
  }

  // Client events and timeouts.

  readonly #onClientClose = (): void => {
    if (this.#stage === 'over') return
    // The upstream is carrying out the write. The exchange continues without the client.
    if (this.#outgoing.isWrite && this.#stage === 'sent') this.#discard()
    else this.#abort(this.#abortedOutcome('left'))
  }

  #await(awaited: Awaited): void {
    this.#awaited = awaited
    this.#lastActivityAt = performance.now()
    this.#deadlines.checkBy(this.#lastActivityAt + this.#allowedMs())
  }

  /** How long `#awaited` may be silent. */
  #allowedMs(): number {
    const { clientTimeoutMs, responseTimeoutMs, readTimeoutMs } = this.#settings
    if (this.#awaited === 'upstream' && !this.#outgoing.isWrite) return readTimeoutMs
    const isClient = this.#awaited === 'client-body' || this.#awaited === 'client-read'
    return isClient ? clientTimeoutMs : responseTimeoutMs
  }

  /**
   * Times out only if two consecutive checks find the wait too long. After a process pause, pending
   * input is read between the two.
   */
  check(now: number): number {
    const expired = this.#waitsUntil <= now
    if (!expired || !this.#expired) {
      this.#expired = expired
      return this.#waitsUntil
    }
    this.#expired = false
    if (this.#deadline > now) this.#onTimeout()
    else this.#abort({ kind: 'unknown', why: this.#isOvertakenUpload ? 'overtaken' : 'timeout' })
    return this.#stage === 'over' ? Infinity : this.#waitsUntil
  }

  get #waitsUntil(): number {
    return Math.min(this.#lastActivityAt + this.#allowedMs(), this.#deadline)
  }

  /** With `onTakeover: finish`. If it fails, its client should learn of the newer owner, and not retry. */
  get #isOvertakenUpload(): boolean {
    return this.#stage === 'sending' && this.#deadline !== Infinity && !this.#discarding
  }

  #onTimeout(): void {
    switch (this.#awaited) {
      case 'connection': {
        const why = this.#pool?.isOpening === true ? 'unreachable' : 'busy'
        this.#abort({ kind: 'unsent', why, cause: new Error('no connection in time') })
        return
      }
      case 'client-body':
        this.#abort(this.#abortedOutcome(this.#isOvertakenUpload ? 'overtaken' : 'client-timeout'))
        return
      case 'client-read':
        this.#discard()
        return
      case 'upstream':
        this.#abort({ kind: 'unknown', why: 'timeout' })
        return
      default:
        this.#awaited satisfies never
    }
  }

  #abortedOutcome(why: UnsentReason & UnknownReason): Outcome {
    return this.#stage === 'unsent' ? { kind: 'unsent', why } : { kind: 'unknown', why }
  }

  /** The client of an overtaken write must not keep newer owners waiting by reading slowly. */
  #keepUpOrDiscard(): void {
    if (this.#outgoing.res.writableLength > OVERTAKEN_BUFFER) this.#discard()
  }

  /** Ends the exchange within `responseTimeout`, even if the upstream keeps sending. */
  #limit(): void {
    this.#deadline = Math.min(this.#deadline, performance.now() + this.#settings.responseTimeoutMs)
    this.#deadlines.checkBy(this.#deadline)
  }

  /**
   * Disconnects the client. The rest of a write's response is read and discarded. A read is aborted,
   * because its response may never end and would occupy a connection.
   */
  #discard(): void {
    if (this.#discarding) return
    this.#discarding = true
    this.#limit()
    this.#resetClient()
    this.#await('upstream')
    if (this.#outgoing.isWrite) this.#connection?.resume()
    else this.#abort({ kind: 'unknown', why: 'left' })
  }

  /**
   * Resets the client connection. After an ordinary close, a truncated HTTP/1.0 response would look
   * complete.
   */
  #resetClient(): void {
    drop(this.#outgoing.req.socket)
  }

  #abort(outcome: Outcome): void {
    if (this.#stage === 'over') return
    if (this.#earlyChallenge === 'passed') {
      this.#complete(false)
      return
    }
    this.#finish(outcome)
    if (this.#connection === undefined) this.#pool?.cancel(this)
    else if (this.#outgoing.isWrite) this.#connection.drop()
    else this.#connection.close()
  }

  #finish(outcome: Outcome): void {
    if (this.#stage === 'over') return
    this.#stage = 'over'
    this.#deadlines.delete(this)
    this.#collection?.stop()
    this.#outgoing.upload?.destroy()
    this.#stopWatching?.()
    const { res } = this.#outgoing
    if (outcome.kind !== 'responded' && res.headersSent) this.#resetClient()
    this.#resolve(outcome)
  }
}
