import type { EndedBy, Facts } from '../../../base/outcome.ts'
import { READS } from '../../../config/config.ts'
import { onDisconnect } from '../../../http/disconnect.ts'
import { drop } from '../../../http/net/drop.ts'
import { BufferedUpload } from '../buffered-upload.ts'
import { connectorTo } from '../connect.ts'
import { Deadlines, type Waiting } from '../deadlines.ts'
import type { Exchange, Forwarder, ForwardSettings, OpenRead, Outgoing } from '../exchange.ts'
import { readKindOf } from '../read-kind.ts'
import { readGrpcStatuses } from '../response.ts'
import { isShareable } from '../reuse.ts'
import { TRAFFIC, type Traffic } from '../traffic.ts'
import { explainTlsRejection } from '../unreachable.ts'
import { BodyCollector, type BodyCollectorEvents } from '../upload.ts'
import type { Borrower, Connection, Pool } from './connection.ts'
import type { Received, ResponseHead } from './parser.ts'
import { Pins, TOO_MANY_PINS, type PinningSettings } from './pins.ts'
import { SharedPool } from './pool.ts'
import { RequestWriter, type WriterEvents } from './request-writer.ts'
import { ResponseWriter } from './response-writer.ts'
import { Timeouts } from './timeouts.ts'

/**
 * The HTTP/1.1 client for the upstream. It handles headers, framing and timeouts, and reports the
 * facts of each exchange exactly once.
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
  const poolFor = (traffic: Traffic) =>
    new SharedPool(settings, connect, settings[TRAFFIC[traffic].connections])
  const pools: Record<Traffic, SharedPool> = {
    'fenced write': poolFor('fenced write'),
    'unfenced write': poolFor('unfenced write'),
    read: poolFor('read'),
  }
  const { pins = new Pins() } = settings
  const deadlines = new Deadlines<HttpExchange>()
  return {
    send(outgoing) {
      const exchange = new HttpExchange(outgoing, settings, deadlines)
      exchange.begin(pools[outgoing.traffic], pins)
      return exchange
    },
    openExchanges: () => deadlines.all,
    isInUse: () => deadlines.all.some((exchange) => exchange.isConnected),
    close() {
      for (const exchange of deadlines.all) exchange.stop()
      for (const pool of Object.values(pools)) pool.close()
      return Promise.resolve()
    },
  }
}

/** The client of an overtaken write is disconnected if more bytes than this are buffered for it. */
const OVERTAKEN_BUFFER = 1024 * 1024

/** One request and its response. It gets a connection, and decides what each event does to the two. */
class HttpExchange implements Exchange, Waiting, Borrower, BodyCollectorEvents, WriterEvents {
  readonly ended: Promise<Facts>
  index = 0
  needsNew = false
  readonly #outgoing: Outgoing
  readonly #treatment: (typeof TRAFFIC)[Traffic]
  readonly #settings: ForwardSettings
  readonly #deadlines: Deadlines<HttpExchange>
  readonly #timeouts: Timeouts
  readonly #request: RequestWriter
  readonly #response: ResponseWriter
  /** Undefined once the exchange is over. */
  #resolve: ((facts: Facts) => void) | undefined
  #pool: Pool | undefined
  #connection: Connection | undefined
  /** Stops collecting the body, or watching for a client disconnect. */
  #stopWatching: (() => void) | undefined
  /** See `#borrowLate`. By `performance.now()`. */
  #mayHalfCloseUntil = 0
  /**
   * What becomes of the connection. `challenged`: a 401 has begun during an upload on a pinned connection. The
   * handshake needs both connections, so the upload continues. `uploading`: the client has that complete response.
   */
  #reuse: 'no' | 'yes' | 'challenged' | 'uploading' = 'no'

  constructor(outgoing: Outgoing, settings: ForwardSettings, deadlines: Deadlines<HttpExchange>) {
    this.#outgoing = outgoing
    this.#treatment = TRAFFIC[outgoing.traffic]
    this.#settings = settings
    this.#deadlines = deadlines
    this.#timeouts = new Timeouts(settings, settings[this.#treatment.timeout], deadlines)
    this.#request = new RequestWriter(outgoing, this.#timeouts, this)
    this.#response = new ResponseWriter(outgoing)
    this.ended = new Promise((resolve) => (this.#resolve = resolve))
    deadlines.add(this)
  }

  /**
   * Sends the request over a pinned or a shared connection. It takes that only when the body is collected, or its first
   * bytes are ready. The head leaves with those, and until then the upstream could close the connection as idle.
   */
  begin(shared: Pool, pins: Pins): void {
    const { req, res, framing, upload } = this.#outgoing
    if (req.socket.destroyed) {
      this.#abort('left')
      return
    }
    const pin = pins.of(this.#outgoing, this.#settings)
    if (pin === 'full') {
      this.#finish({ sent: 'nothing', endedBy: 'busy', detail: TOO_MANY_PINS })
      return
    }
    this.#pool = pin ?? shared
    res.on('close', this.#onClientClose)
    const length = framing.kind === 'length' ? framing.bytes : 0
    if (length > 0 && upload === undefined) {
      const collector = new BodyCollector(req, length, this)
      this.#stopWatching = () => collector.stop()
      this.#timeouts.await('client-body')
    } else if (upload !== undefined) {
      this.#timeouts.await('client-body')
      if (upload instanceof BufferedUpload) upload.collect(this)
      else upload.whenReady(() => this.#borrowLate())
    } else this.#borrow()
  }

  overtake(): void {
    if (this.isOver) return
    const { sent } = this.#request
    const finishes = this.#outgoing.onTakeover === 'finish' || this.#buffered?.isWhole === true
    if (sent === 'nothing' || (sent === 'part' && !finishes)) {
      this.#abort('overtaken')
      return
    }
    this.#timeouts.limit()
    this.#keepUpOrDiscard()
    this.#connection?.resume()
  }

  abort(): void {
    this.#abort('unavailable')
  }

  /** Aborts the exchange because the proxy is stopping. */
  stop(): void {
    this.#abort('stopping')
  }

  get endsBy(): number {
    return this.#timeouts.endsBy
  }

  get isConnected(): boolean {
    return this.#connection !== undefined
  }

  get isOver(): boolean {
    return this.#resolve === undefined
  }

  /** Undefined if a stop has to wait for it. A POST that counts as a read may be a write, until it has a response. */
  asOpenRead(): OpenRead | undefined {
    const { head, progressAt } = this.#response
    const { stopMayEnd } = this.#treatment
    const isRead = stopMayEnd === 'always' && READS.has(this.#outgoing.req.method ?? '')
    if (stopMayEnd === 'never' || (head === undefined && !isRead)) return undefined
    return {
      kind: head === undefined ? 'unknown' : readKindOf(head),
      // A slow client can take many seconds to empty the socket's buffer.
      progressAt: this.#timeouts.awaited === 'client-read' ? performance.now() : progressAt,
      stop: () => this.stop(),
    }
  }

  // Called by the BodyCollector, or the BufferedUpload.

  collecting(): void {
    this.#timeouts.touch()
  }

  collected(body?: Buffer): void {
    this.#stopWatching = undefined
    this.#request.body = body
    this.#borrow()
  }

  bufferFailed(error: Error): void {
    // The detail is shown only if nothing was sent. Otherwise the log has the error.
    this.#abort('busy', error, `${error.message} Nothing was forwarded. Try again.`)
  }

  get #buffered(): BufferedUpload | undefined {
    const { upload } = this.#outgoing
    return upload instanceof BufferedUpload ? upload : undefined
  }

  #borrow(): void {
    this.#timeouts.await('connection')
    this.#pool?.request(this)
  }

  /**
   * A connection could have opened while the body was awaited. So for as long again, a FIN during the opening counts
   * as a half-close, as it does once a request has its connection.
   */
  #borrowLate(): void {
    const now = performance.now()
    this.#mayHalfCloseUntil = now + (now - this.#timeouts.lastActivityAt)
    this.#borrow()
  }

  // Called by the pool, the RequestWriter and the connection, in this order.

  /** If the client disconnects before a connection is free, nothing must be sent. */
  wait(): void {
    if (this.#stopWatching !== undefined) return
    const { req, upload } = this.#outgoing
    if (upload !== undefined) upload.waits = true
    this.#stopWatching = onDisconnect(req.socket, () => {
      if (this.#pool?.isOpening === true && performance.now() < this.#mayHalfCloseUntil) return
      if (this.#request.sent === 'nothing') this.#abort('left')
    })
  }

  take(connection: Connection): boolean {
    if (!this.maySend()) return false
    this.#stopWatching?.()
    this.#connection = connection
    connection.begin(this)
    // Some servers send a body after a HEAD, so a shared connection closes.
    const closes = (this.isForHead || this.#settings.keepAliveMs === 0) && !this.#isPinned
    this.#request.write(connection, closes, this.#settings.url)
    this.#watchReader(true)
    return true
  }

  get isForHead(): boolean {
    return this.#outgoing.req.method === 'HEAD'
  }

  get isRefused(): boolean {
    const status = this.#response.head?.status ?? 0
    return status >= 400 && status < 500 && this.#request.hasBody
  }

  /** Checks whether the request may still be sent, and aborts it if not. */
  maySend(): boolean {
    const { mayContinue, lastCheck } = this.#outgoing
    if (mayContinue?.() === false) this.abort()
    if (this.isOver) return false
    if (this.#request.sent === 'nothing' && lastCheck?.mayBegin() === false) this.abort()
    return !this.isOver
  }

  uploaded(): void {
    if (this.#reuse === 'uploading') this.#complete(true)
    else this.#watchReader(true)
  }

  receive(received: Received): void {
    if (this.#reuse === 'uploading') throw new Error('the upstream did not read the request')
    this.#timeouts.touch()
    const { heads, isComplete, keepsAlive } = received
    const head = heads.at(-1)
    if (head !== undefined && head.status >= 200 && (keepsAlive || !isComplete))
      this.#planReuse(head)
    const endsUpload = this.#request.sent !== 'all' && this.#reuse !== 'challenged'
    if (!this.#response.write(received, endsUpload)) this.#waitForClient()
    if (!isComplete && head !== undefined) this.#watchReader(false)
    if (!isComplete || this.#response.head === undefined) return
    if (keepsAlive && this.#reuse === 'challenged' && this.#request.sent === 'part')
      this.#sendRest()
    else this.#complete(this.#isSent, keepsAlive)
  }

  fail(cause: Error): void {
    if (this.#reuse === 'uploading') {
      this.#complete(false)
      return
    }
    if (this.#mayRepeat) {
      this.#repeat()
      return
    }
    const hasResponse = this.#response.head !== undefined
    const refusal = hasResponse ? undefined : explainTlsRejection(cause, this.#settings)
    // If the upstream's TLS has refused the connection, its HTTP server has read nothing.
    const sent = refusal === undefined ? this.#request.sent : 'nothing'
    const { lastSentAt } = this.#request
    this.#finish({ sent, lastSentAt, endedBy: 'upstream', cause: refusal ?? cause })
  }

  /** Whether a read has met an idle connection that the upstream was closing (RFC 9112, 9.3.1). */
  get #mayRepeat(): boolean {
    const isStale = this.#connection?.mayBeStale === true && !this.#isPinned
    return isStale && this.#outgoing.isSafe === true && !this.#request.hasBody
  }

  /** This happens only once, because a new connection is not stale. */
  #repeat(): void {
    this.#stopWatching?.()
    this.#stopWatching = undefined
    this.#connection = undefined
    this.#request.sent = 'nothing'
    this.needsNew = true
    this.#borrow()
  }

  get #isPinned(): boolean {
    return this.#pool?.isPinned === true
  }

  /** Whether all of the request has left this process. */
  get #isSent(): boolean {
    return this.#request.sent === 'all' && this.#connection?.hasUndelivered === false
  }

  #planReuse(head: ResponseHead): void {
    const isChallenge = head.status === 401 && head.names.includes('www-authenticate')
    const canGoOn = this.#isPinned && this.#outgoing.res.shouldKeepAlive
    if (isChallenge && canGoOn && this.#request.sent === 'part') this.#reuse = 'challenged'
    else if (this.#isPinned || (this.#isSent && isShareable(this.#outgoing, head)))
      this.#reuse = 'yes'
  }

  /** Lets the upload outlast its response. From now on, only the socket reports a client disconnect. */
  #sendRest(): void {
    this.#reuse = 'uploading'
    const { req, res } = this.#outgoing
    res.off('close', this.#onClientClose)
    req.socket.once('close', this.#onClientClose)
    this.#stopWatching = () => void req.socket.off('close', this.#onClientClose)
  }

  // The client, and timeouts.

  /** Node does not report a FIN as a disconnect, and nothing else would end a quiet read. See `onDisconnect`. */
  #watchReader(isNew: boolean): void {
    if (this.#treatment.outlivesClient || this.#request.sent !== 'all') return
    this.#stopWatching?.()
    this.#stopWatching = onDisconnect(
      this.#outgoing.req.socket,
      () => this.#timeouts.abandon(),
      isNew,
    )
  }

  #waitForClient(): void {
    if (this.#timeouts.isLimited) {
      this.#keepUpOrDiscard()
      return
    }
    this.#timeouts.await('client-read')
    this.#connection?.pause()
    this.#outgoing.res.once('drain', () => {
      if (this.isOver) return
      this.#timeouts.await('upstream')
      this.#response.progressAt = this.#timeouts.lastActivityAt
      this.#connection?.resume()
    })
  }

  /** The client of an overtaken write must not keep newer owners waiting by reading slowly. */
  #keepUpOrDiscard(): void {
    if (this.#outgoing.res.writableLength > OVERTAKEN_BUFFER) this.#discard()
  }

  readonly #onClientClose = (): void => {
    if (this.isOver) return
    const { sent } = this.#request
    const needsClient = sent === 'nothing' || (sent === 'part' && this.#buffered?.isWhole !== true)
    // The upstream is carrying out the write. The exchange continues without the client.
    if (this.#treatment.outlivesClient && !needsClient) this.#discard()
    else this.#abort('left')
  }

  /**
   * Disconnects the client. The rest of a write's response is read and discarded. A read is aborted,
   * because its response may never end and would occupy a connection.
   */
  #discard(): void {
    if (this.#response.isDiscarding) return
    this.#response.isDiscarding = true
    this.#timeouts.limit()
    this.#resetClient()
    this.#timeouts.await('upstream')
    if (this.#treatment.outlivesClient) this.#connection?.resume()
    else this.#abort('left')
  }

  check(now: number): number {
    const expiry = this.#timeouts.expiry(now)
    switch (expiry) {
      case undefined:
        break
      case 'connection':
        this.#abort(this.#pool?.isOpening ? 'timeout' : 'busy', new Error('no connection in time'))
        break
      case 'client-body': {
        const stall = this.#buffered?.stall
        if (stall !== undefined) this.bufferFailed(stall)
        else this.#abort(this.#isOvertakenUpload ? 'overtaken' : 'client-timeout')
        break
      }
      case 'client-read':
        this.#discard()
        break
      case 'upstream':
        this.#abort(this.#timeouts.isAbandoned ? 'left' : 'timeout')
        break
      case 'limit':
        this.#abort(this.#isOvertakenUpload ? 'overtaken' : 'timeout')
        break
      default:
        expiry satisfies never
    }
    return this.isOver ? Infinity : this.#timeouts.endsBy
  }

  /** With `onTakeover: finish` or `buffer`. If it fails, its client should learn of the newer owner, and not retry. */
  get #isOvertakenUpload(): boolean {
    return this.#request.sent === 'part' && this.#timeouts.isLimited && !this.#response.isDiscarding
  }

  // The end.

  /** Ends the exchange after a complete response. */
  #complete(isSent: boolean, keepsAlive = true): void {
    if (this.isOver) return
    const { lastSentAt } = this.#request
    const { head, trailers } = this.#response
    this.#finish({
      sent: isSent ? 'all' : 'part',
      lastSentAt,
      status: head?.status,
      hasChallenge: !isSent && head?.names.includes('www-authenticate'),
      grpcStatuses: head && readGrpcStatuses(head, trailers),
      endedBy: 'upstream',
    })
    // The exchange is over, so the upstream must not get more of this request.
    if (!isSent) this.#connection?.drop()
    else if (keepsAlive && this.#reuse !== 'no') this.#connection?.release()
    else this.#connection?.close()
    if (!isSent && (this.#reuse === 'challenged' || this.#reuse === 'uploading')) {
      // The handshake has failed, so the rest of the body is discarded.
      this.#outgoing.req.resume().socket.end()
    }
  }

  #abort(endedBy: EndedBy, cause?: Error, detail?: string): void {
    if (this.isOver) return
    if (this.#reuse === 'uploading') {
      this.#complete(false)
      return
    }
    const { sent, lastSentAt } = this.#request
    this.#finish({ sent, lastSentAt, endedBy, cause, detail })
    if (this.#connection === undefined) this.#pool?.cancel(this)
    else if (this.#treatment.outlivesClient) this.#connection.drop()
    else this.#connection.close()
  }

  #finish(facts: Facts): void {
    const resolve = this.#resolve
    if (resolve === undefined) return
    this.#resolve = undefined
    this.#deadlines.delete(this)
    this.#outgoing.upload?.destroy()
    this.#stopWatching?.()
    if (facts.status === undefined && this.#outgoing.res.headersSent) this.#resetClient()
    resolve(facts)
  }

  /** After an ordinary close, a truncated HTTP/1.0 response would look complete. */
  #resetClient(): void {
    drop(this.#outgoing.req.socket)
  }
}
