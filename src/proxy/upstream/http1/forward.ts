import type { Outcome, UnknownReason, UnsentReason } from '../../../base/outcome.ts'
import { endWith } from '../../../http/problems.ts'
import { discardBody } from '../../../http/body.ts'
import { onDisconnect } from '../../../http/disconnect.ts'
import type { ResponseHead, Received } from './parser.ts'
import { connectorTo } from '../connect.ts'
import type { Connection, Pool, Borrower } from './connection.ts'
import { SharedPool } from './pool.ts'
import { drop } from '../../../http/net/drop.ts'
import type { Exchange, Forwarder, ForwardSettings, Outgoing } from '../exchange.ts'
import { free } from '../free.ts'
import { Pins, TOO_MANY_PINS, type PinningSettings } from './pins.ts'
import { hasTransferCoding, forwardedHeaders, passInterim, plainPhrase } from '../response.ts'
import { isShareable } from '../reuse.ts'
import { explainTlsRejection } from '../unreachable.ts'
import { BodyCollector, type BodyCollectorEvents, type Upload } from '../upload.ts'
import { Deadlines, type Waiting } from '../deadlines.ts'

/**
 * Carries exchanges with the backend. It handles fields, framing and timeouts, and reports exactly once
 * how each exchange ended.
 *
 * Why not an HTTP client from a library: the barrier has to know whether any byte of a request can have
 * left, whether all of them have, and whether the answer came whole. http-proxy tells none of this, and it
 * forwards a chunked DELETE so that the backend executes the body as a second request (CVE-2026-29057).
 * undici tells it, but costs as much as everything else that happens to a small write. What is hard to get
 * right, the framing of answers, is left to llhttp.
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
  const watch = new Deadlines<HttpExchange>()
  return {
    send(outgoing) {
      const exchange = new HttpExchange(outgoing, settings, watch)
      exchange.begin(outgoing.isWrite ? writes : reads, pins)
      return exchange
    },
    close() {
      for (const exchange of watch.all) exchange.stop()
      writes.close()
      reads.close()
      return Promise.resolve()
    },
  }
}

/** If more bytes than this wait for the client of an overtaken write, it counts as not reading. */
const OVERTAKEN_BUFFER = 1024 * 1024

/** What an exchange waits for. If that stays silent for too long, the exchange ends. */
type Awaited = 'connection' | 'backend' | 'client-body' | 'client-read'

class HttpExchange implements Exchange, Waiting, Borrower, BodyCollectorEvents {
  readonly ended: Promise<Outcome>
  readonly #outgoing: Outgoing
  readonly #settings: ForwardSettings
  readonly #watch: Deadlines<HttpExchange>
  place = 0
  lastSentAt: number | undefined
  #resolve: (ending: Outcome) => void = () => undefined

  /** `sending`: part of the request may have reached the backend. `sent`: all of it was sent. */
  #stage: 'unsent' | 'sending' | 'sent' | 'over' = 'unsent'
  #body: Buffer | undefined
  #collection: BodyCollector | undefined
  #pool: Pool | undefined
  #connection: Connection | undefined
  /** Stops watching whether the client leaves. */
  #stopWatching: (() => void) | undefined

  /** The status of the response; 0 until its head has arrived. */
  #status = 0
  /** The rest of the response is read and dropped. */
  #discarding = false
  /** Whether the response allows another exchange on the connection. */
  #isReusable = false
  /**
   * A 401 that arrives during an upload on a pinned connection. The handshake needs both connections, so
   * the upload goes on, even after the client has the whole response.
   */
  #earlyChallenge: 'begun' | 'passed' | undefined

  // A sign of life only notes the time. The watch compares it later.
  #awaited: Awaited = 'client-body'
  #lastSign = performance.now()
  /** Had already waited too long at the previous look. */
  #expired = false
  /** The latest end. It is set when a newer owner waits or nobody reads the response. */
  #deadline = Infinity

  constructor(outgoing: Outgoing, settings: ForwardSettings, watch: Deadlines<HttpExchange>) {
    this.#outgoing = outgoing
    this.#settings = settings
    this.#watch = watch
    this.ended = new Promise((resolve) => (this.#resolve = resolve))
    watch.add(this)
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
      this.#breakOff(this.#cutShort('overtaken'))
      return
    }
    this.#limit()
    this.#keepUpOrDiscard()
    this.#connection?.resume()
  }

  cut(): void {
    this.#breakOff(this.#cutShort('unavailable'))
  }

  get endsBy(): number {
    return this.#waitsUntil
  }

  /** Breaks the exchange off because the proxy stops. */
  stop(): void {
    this.#breakOff(this.#cutShort('stopping'))
  }

  // Called by the collection of a short body.

  collecting(): void {
    this.#lastSign = performance.now()
  }

  collected(body: Buffer): void {
    this.#body = body
    this.#request()
  }

  #request(): void {
    this.#await('connection')
    this.#pool?.request(this)
  }

  // Called by the connections, in this order.

  /** If the client leaves before a connection is free, nothing must be sent. */
  wait(): void {
    if (this.#stopWatching !== undefined) return
    const { req, upload } = this.#outgoing
    if (upload !== undefined) upload.waits = true
    this.#stopWatching = onDisconnect(req.socket, () => {
      if (this.#stage === 'unsent') this.#breakOff({ kind: 'unsent', why: 'left' })
    })
  }

  take(connection: Connection): boolean {
    if (!this.#goesOn()) return false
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
      this.#sendParts(upload, connection)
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

  receive({ heads, body, isWhole, keepsAlive }: Received): void {
    if (this.#earlyChallenge === 'passed') throw new Error('the upstream did not read the request')
    this.#lastSign = performance.now()
    // Most answers come in one piece, and go on so.
    const isAtOnce = isWhole && heads.length > 0
    const text = isAtOnce ? body.map((part) => part.toString('latin1')).join('') : undefined
    for (const head of heads) {
      if (head.status < 200) this.#passInterim(head)
      else {
        if (keepsAlive || !isWhole) this.#planReuse(head)
        this.#passHead(head, text)
      }
    }
    if (this.#status === 0) return
    const { res } = this.#outgoing
    if (!this.#discarding && !res.destroyed) {
      if (text === undefined) this.#passParts(body, isWhole)
      else endWith(res, text)
    }
    if (!isWhole) return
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

  /** Lets the upload outlast its response. From now on, only the socket shows that the client leaves. */
  #sendRest(): void {
    this.#earlyChallenge = 'passed'
    const { req, res } = this.#outgoing
    res.off('close', this.#onClientClose)
    req.socket.once('close', this.#onClientClose)
    this.#stopWatching = () => void req.socket.off('close', this.#onClientClose)
  }

  /** Ends the exchange after a whole response. */
  #complete(isSent: boolean): void {
    if (this.#stage === 'over') return
    const status = this.#status
    this.#finish(isSent ? { kind: 'answered', status } : { kind: 'answered', status, early: true })
    // The exchange is over, so the upstream must not get more of this request.
    if (!isSent) this.#connection?.drop()
    else if (this.#isReusable) this.#connection?.release()
    else this.#connection?.close()
    if (!isSent && this.#earlyChallenge !== undefined) {
      // The handshake is lost, and nobody needs the rest of the body.
      this.#outgoing.req.resume().socket.end()
    }
  }

  /** Asks whether the request may still be sent. If not, it ends here. */
  #goesOn(): boolean {
    if (this.#outgoing.mayContinue?.() === false) this.cut()
    return this.#stage !== 'over'
  }

  /** Notes that bytes are about to be handed to the connection. */
  #advance(stage: 'sending' | 'sent'): void {
    this.#stage = stage
    this.#await('backend')
    this.lastSentAt = this.#lastSign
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
    // In HTTP/1.0 the client need not send it.
    if (!hasHost) head += `Host: ${new URL(this.#settings.url).host}\r\n`
    if (framing.kind === 'length') head += `Content-Length: ${framing.bytes}\r\n`
    else if (framing.kind === 'chunked') head += 'Transfer-Encoding: chunked\r\n'
    return `${head}\r\n`
  }

  /**
   * Sends the request with its body as that arrives.
   *
   * The end of the body waits until nothing else is queued in this process. If the process is paused, what
   * is queued leaves as soon as it wakes, before any of our code runs. A request without its end is not
   * applied.
   */
  #sendParts(upload: Upload, connection: Connection): void {
    const { framing } = this.#outgoing
    const isChunked = framing.kind === 'chunked'
    let left = framing.kind === 'length' ? framing.bytes : Infinity
    let text = this.#head()
    let end = '0\r\n\r\n'
    let isQueued = false
    const finish = () => {
      if (!this.#goesOn()) return
      this.#advance('sent')
      connection.write(text + end)
      if (this.#earlyChallenge === 'passed') this.#complete(true)
    }
    upload.on('data', (part: Buffer) => {
      if (!this.#goesOn()) return
      this.#advance('sending')
      left -= part.length
      if (left === 0) end = part.toString('latin1', part.length - 1)
      if (isChunked) text += `${part.length.toString(16)}\r\n`
      upload.pause()
      isQueued = true
      connection.writePart(text, left === 0 ? part.subarray(0, -1) : part, () => {
        free(part)
        isQueued = false
        if (this.#stage === 'over') return
        this.lastSentAt = performance.now()
        if (upload.readableEnded) finish()
        else {
          this.#await('client-body')
          upload.resume()
        }
      })
      text = isChunked ? '\r\n' : ''
    })
    // If the body was read ahead, this comes while its last part is still queued.
    upload.on('end', () => {
      if (!isQueued) finish()
    })
  }

  #passInterim({ status, headers, names }: ResponseHead): void {
    const { req, res } = this.#outgoing
    if (!this.#discarding && req.httpVersion === '1.1') passInterim(res, status, headers, names)
  }

  /** `text` is the whole body, if that is known already. */
  #passHead({ status, phrase, headers, names }: ResponseHead, text = ''): void {
    // The coding is not passed on, so the client would misread the body.
    if (hasTransferCoding(headers, names)) throw new Error('unknown transfer coding')
    this.#status = status
    const { req, res, responseHeaders } = this.#outgoing
    if (this.#discarding || res.destroyed) return
    if (this.#stage !== 'sent' && this.#earlyChallenge === undefined) discardBody(req, res)
    const passed = responseHeaders.concat(forwardedHeaders(res, status, headers, names))
    // Otherwise Node would send it in chunks.
    if (text !== '' && !names.includes('content-length')) {
      passed.push('Content-Length', text.length.toString())
    }
    res.sendDate = false
    res.writeHead(status, plainPhrase(status, phrase), passed)
  }

  #passParts(body: readonly Buffer[], isWhole: boolean): void {
    const { res } = this.#outgoing
    // An event stream or a long poll: the client gets the head before there is a body.
    if (body.length === 0 && !isWhole) res.flushHeaders()
    let isTaken = true
    for (const part of body) {
      const copy = Buffer.from(part)
      isTaken = res.write(copy, () => free(copy))
    }
    if (isWhole) res.end()
    if (isWhole || isTaken) return
    if (this.#deadline !== Infinity) {
      this.#keepUpOrDiscard()
      return
    }
    this.#await('client-read')
    this.#connection?.pause()
    res.once('drain', () => {
      if (this.#stage === 'over') return
      this.#await('backend')
      this.#connection?.resume()
    })
  }

  // Called when the client acts, or when time has passed.

  readonly #onClientClose = (): void => {
    if (this.#stage === 'over') return
    // The backend is carrying out the write. The exchange continues without the client.
    if (this.#outgoing.isWrite && this.#stage === 'sent') this.#discard()
    else this.#breakOff(this.#cutShort('left'))
  }

  #await(awaited: Awaited): void {
    this.#awaited = awaited
    this.#lastSign = performance.now()
    this.#watch.lookBy(this.#lastSign + this.#allowedMs())
  }

  /** How long `#awaited` may be silent. */
  #allowedMs(): number {
    const { clientTimeoutMs, responseTimeoutMs } = this.#settings
    const isClient = this.#awaited === 'client-body' || this.#awaited === 'client-read'
    return isClient ? clientTimeoutMs : responseTimeoutMs
  }

  /**
   * Gives up only if the wait was too long at two looks in a row. After a pause of the process,
   * what has arrived meanwhile is read between them.
   */
  look(now: number): number {
    const expired = this.#waitsUntil <= now
    if (!expired || !this.#expired) {
      this.#expired = expired
      return this.#waitsUntil
    }
    this.#expired = false
    if (this.#deadline > now) this.#onSilence()
    else {
      const isOvertakenUpload = this.#stage === 'sending' && !this.#discarding
      this.#breakOff({ kind: 'unknown', why: isOvertakenUpload ? 'overtaken' : 'timeout' })
    }
    return this.#stage === 'over' ? Infinity : this.#waitsUntil
  }

  get #waitsUntil(): number {
    return Math.min(this.#lastSign + this.#allowedMs(), this.#deadline)
  }

  #onSilence(): void {
    switch (this.#awaited) {
      case 'connection': {
        const why = this.#pool?.isOpening === true ? 'unreachable' : 'busy'
        this.#breakOff({ kind: 'unsent', why, cause: new Error('no connection in time') })
        return
      }
      case 'client-body':
        this.#breakOff(this.#cutShort('client-timeout'))
        return
      case 'client-read':
        this.#discard()
        return
      case 'backend':
        this.#breakOff({ kind: 'unknown', why: 'timeout' })
        return
      default:
        this.#awaited satisfies never
    }
  }

  #cutShort(why: UnsentReason & UnknownReason): Outcome {
    return this.#stage === 'unsent' ? { kind: 'unsent', why } : { kind: 'unknown', why }
  }

  /** The client of an overtaken write must not keep newer owners waiting by reading slowly. */
  #keepUpOrDiscard(): void {
    if (this.#outgoing.res.writableLength > OVERTAKEN_BUFFER) this.#discard()
  }

  /** Ends the exchange within `responseTimeout`, even if the backend goes on sending. */
  #limit(): void {
    this.#deadline = Math.min(this.#deadline, performance.now() + this.#settings.responseTimeoutMs)
    this.#watch.lookBy(this.#deadline)
  }

  /**
   * Disconnects the client. The rest of a write's response is read and dropped. A read is broken
   * off, because its response may never end and would keep a connection from others.
   */
  #discard(): void {
    if (this.#discarding) return
    this.#discarding = true
    this.#limit()
    this.#breakClient()
    this.#await('backend')
    if (this.#outgoing.isWrite) this.#connection?.resume()
    else this.#breakOff({ kind: 'unknown', why: 'left' })
  }

  /**
   * Resets the client's connection. In HTTP/1.0 a response can end with its connection, so after an
   * ordinary close a response that was cut short would look complete.
   */
  #breakClient(): void {
    drop(this.#outgoing.req.socket)
  }

  #breakOff(ending: Outcome): void {
    if (this.#stage === 'over') return
    if (this.#earlyChallenge === 'passed') {
      this.#complete(false)
      return
    }
    this.#finish(ending)
    if (this.#connection === undefined) this.#pool?.cancel(this)
    else if (this.#outgoing.isWrite) this.#connection.drop()
    else this.#connection.close()
  }

  #finish(ending: Outcome): void {
    if (this.#stage === 'over') return
    this.#stage = 'over'
    this.#watch.delete(this)
    this.#collection?.stop()
    this.#outgoing.upload?.destroy()
    this.#stopWatching?.()
    const { res } = this.#outgoing
    if (ending.kind !== 'answered' && res.headersSent) this.#breakClient()
    this.#resolve(ending)
  }
}
