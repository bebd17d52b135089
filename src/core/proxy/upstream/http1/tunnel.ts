import {
  Agent,
  type ClientRequest,
  type IncomingMessage,
  type OutgoingHttpHeaders,
} from 'node:http'
import type { Socket } from 'node:net'
import { asError } from '../../../../base/errors.ts'
import type { EndedBy, ExchangeFacts } from '../../../../model/outcome.ts'
import { flushHead } from '../../../../http/body.ts'
import { namesOf } from '../../../../http/headers.ts'
import { connectorTo, type Connect } from '../connect.ts'
import { drop } from '../../../../http/net/drop.ts'
import { allowFirstRequest } from '../../../../http/net/first-request.ts'
import type { Exchange, Forwarder, ForwardSettings, Outgoing } from '../exchange.ts'
import { FrameScanner } from './frames.ts'
import { Pins, TOO_MANY_PINS, type Pin, type PinningSettings } from './pins.ts'
import { MAX_HEAD_BYTES, type ResponseHead } from './parser.ts'
import { isProxyHeader, passHead, passInterim, passTrailers } from '../response.ts'
import { sourceFor } from '../source.ts'
import { explainTlsRejection } from '../unreachable.ts'
import { createUpgrader, onResponse } from './upgrade.ts'

/**
 * Forwards upgraded connections (WebSocket) with http-proxy. A tunnel is one exchange. It counts as
 * a write in flight until the upstream connection closes.
 */
export function createTunnel(settings: PinningSettings): Forwarder {
  const { pins = new Pins() } = settings
  const connect = connectorTo(settings)
  const open = new Map<IncomingMessage, Tunnel>()
  let closed = false
  const proxy = createUpgrader((proxyReq, req) => open.get(req)?.watch(proxyReq))
  return {
    send(outgoing) {
      const tunnel = new Tunnel(outgoing, settings)
      const { req, upgrade } = outgoing
      if (upgrade === undefined) throw new Error('a tunnel needs an upgrade request')
      if (closed) {
        tunnel.abortFor('stopping')
        return tunnel
      }
      if (upgrade.socket.destroyed) {
        tunnel.onClientClose()
        return tunnel
      }
      if (!tunnel.usePin(pins)) return tunnel
      open.set(req, tunnel)
      void tunnel.ended.then(() => open.delete(req))
      req.url = outgoing.path
      const received = req.headers
      // http-proxy looks for `upgrade` in lower case.
      req.headers = toObject([...outgoing.headers, 'Connection', 'Upgrade', 'upgrade', 'websocket'])
      // On an error, http-proxy would otherwise close the client's connection before the response.
      upgrade.socket.destroySoon = () => undefined
      try {
        const options = { agent: tunnel.agent(connect) }
        proxy.ws(req, upgrade.socket, upgrade.head, options, (error) => tunnel.fail(error))
        tunnel.begin()
      } catch (error) {
        tunnel.fail(asError(error))
      }
      // Restore the original headers, because reports read the client's address from them.
      req.headers = received
      return tunnel
    },
    close() {
      closed = true
      for (const tunnel of open.values()) tunnel.abortFor('stopping')
      return Promise.resolve()
    },
  }
}

/**
 * How many WebSocket handshakes may get a 401 without closing a pinned client connection. Negotiate
 * needs two. There is a limit because http-proxy leaks two listeners on the socket each time.
 */
const MAX_CHALLENGES = 4

class Tunnel implements Exchange {
  readonly ended: Promise<ExchangeFacts>
  readonly #outgoing: Outgoing
  readonly #settings: ForwardSettings
  readonly #frames = new FrameScanner()
  #resolve: (facts: ExchangeFacts) => void = () => undefined
  #proxyReq: ClientRequest | undefined
  #upstream: Socket | undefined
  #pin: Pin | undefined
  #stopConnecting: (() => void) | undefined
  /** The handshake counts as sent as soon as the connection is open. */
  #sent: ExchangeFacts['sent'] = 'nothing'
  #lastSentAt: number | undefined
  #deadline: NodeJS.Timeout
  #isOver = false

  constructor(outgoing: Outgoing, settings: ForwardSettings) {
    this.#outgoing = outgoing
    this.#settings = settings
    this.ended = new Promise((resolve) => (this.#resolve = resolve))
    this.#deadline = this.#abortLater()
    outgoing.req.socket.once('close', this.onClientClose)
  }

  /**
   * Finds the client's pin, if the client needs one. If a new pin would exceed the limit, ends the
   * exchange and returns false.
   */
  usePin(pins: Pins): boolean {
    const pin = pins.of(this.#outgoing, this.#settings)
    if (pin === 'full') this.#finish('busy', { detail: TOO_MANY_PINS })
    else this.#pin = pin
    return pin !== 'full'
  }

  /** Provides the connection for the request of http-proxy: the pinned one, or a new one. */
  agent(connect: Connect): Agent {
    const pin = this.#pin
    const agent = new Agent({ keepAlive: pin !== undefined })
    if (pin !== undefined) {
      // After a response other than 101, the socket returns to the pin, not to the agent's pool.
      agent.removeAllListeners('free').once('free', (socket: Socket) => {
        socket.emit('agentRemove')
        pin.attach(socket)
      })
    }
    agent.createConnection = (_options, done) => {
      const opened = (error: Error | null, socket: Socket | null) => {
        if (error === null) this.#beforeSend('all')
        // If the connection failed, there is no socket. Node's types do not allow for that.
        done?.(error, socket as Socket)
      }
      const connected = (error: Error | null, socket: Socket | null) => {
        if (socket !== null) allowFirstRequest(socket)
        opened(error, socket)
      }
      const pinned = pin?.detach()
      const source = sourceFor(this.#outgoing.req.socket, this.#settings)
      if (pinned === undefined) this.#stopConnecting = connect(connected, source)
      // Wait until `watch` has received the request, so that the request can still be aborted.
      else process.nextTick(opened, null, pinned)
      return undefined
    }
    return agent
  }

  /** Called when http-proxy has created its request, before it adds its own listeners. */
  watch(proxyReq: ClientRequest): void {
    this.#proxyReq = proxyReq
    const { req, res, path } = this.#outgoing
    // Restore the path as the client sent it, because http-proxy has parsed and reassembled it.
    proxyReq.path = path
    proxyReq.setHeader('Upgrade', 'websocket')
    // http-proxy has no option for this. Node reads it when the request gets its socket.
    Object.assign(proxyReq, { maxHeaderSize: MAX_HEAD_BYTES })
    proxyReq.on('information', (interim) => passInterim(this.#outgoing, headOf(interim)))
    proxyReq.on('upgrade', (proxyRes: IncomingMessage, upstream: Socket) => {
      clearTimeout(this.#deadline)
      this.#upstream = upstream
      // WebSocket has no half-close, so a FIN means that the client has disconnected.
      if (req.socket.readableEnded) this.#endSoon()
      else req.socket.once('end', this.#endSoon)
      // This listener must run before http-proxy's own, which forwards the bytes.
      req.socket.prependListener('data', this.#onFrames)
      this.#addOurHeaders(proxyRes)
      res.statusCode = 101
      res.detachSocket(req.socket)
      // http-proxy writes the head as a string, and latin1 keeps its bytes unchanged.
      req.socket.setDefaultEncoding('latin1')
      // While the client does not read, http-proxy does not read from the upstream either, and
      // would miss its EOF. The timeout also fires on an idle tunnel, and again after new activity.
      req.socket.setTimeout(this.#settings.clientTimeoutMs).on('timeout', () => {
        if (req.socket.writableLength > 0) this.abortFor('client-timeout')
      })
      let hasEnded = false
      upstream.once('end', () => (hasEnded = true))
      upstream.once('close', () => {
        // After a clean EOF, the client may still be reading the last bytes.
        if (!hasEnded) req.socket.destroy()
        this.#finish('upstream', { status: hasEnded ? 101 : undefined })
      })
    })
  }

  /** Called when http-proxy has added its listeners. */
  begin(): void {
    // Replaces the listener for responses that are not an upgrade. http-proxy's own would keep the
    // complete response in memory for a client that reads slowly.
    if (this.#proxyReq !== undefined)
      onResponse(this.#proxyReq.removeAllListeners('response'), this.#forwardResponse)
  }

  fail(cause: Error): void {
    const refusal =
      this.#upstream === undefined ? explainTlsRejection(cause, this.#settings) : undefined
    // The upstream's TLS has refused the connection, so its HTTP server has read nothing.
    if (refusal !== undefined) this.#sent = 'nothing'
    this.abortFor('upstream', refusal ?? cause)
  }

  get silentSince(): number | undefined {
    const hasResponse = this.#upstream !== undefined || this.#outgoing.res.headersSent
    return hasResponse ? undefined : this.#lastSentAt
  }

  overtake(): void {
    this.abortFor('overtaken')
  }

  abort(): void {
    this.abortFor('unavailable')
  }

  /**
   * Called before the client's bytes are forwarded. A control frame, such as a ping or a close,
   * does not count as sent, because it causes no work in the API.
   */
  readonly #onFrames = (bytes: Buffer): void => {
    this.#beforeSend(this.#frames.hasMessage(bytes) ? 'messages' : undefined)
  }

  #beforeSend(sent: ExchangeFacts['sent'] | undefined): void {
    const { mayContinue, lastCheck } = this.#outgoing
    const isFirst = this.#sent === 'nothing' && !this.#isOver
    if (mayContinue?.() === false || (isFirst && lastCheck?.mayBegin() === false)) this.abort()
    else if (sent !== undefined) {
      this.#sent = sent
      this.#lastSentAt = performance.now()
    }
  }

  readonly #forwardResponse = (proxyRes: IncomingMessage, error: Error | undefined): void => {
    const { req, res } = this.#outgoing
    const head = headOf(proxyRes)
    const { status } = head
    const respondedAfterMs = performance.now() - (this.#lastSentAt ?? -Infinity)
    proxyRes.on('error', () => undefined)
    if (error !== undefined) {
      this.fail(error)
      return
    }
    if (
      status === 401 &&
      this.#pin !== undefined &&
      this.#pin.challengedUpgrades++ < MAX_CHALLENGES
    ) {
      // The client has to send its next credentials on the same connection.
      res.shouldKeepAlive = true
      req.socket.setMaxListeners(req.socket.getMaxListeners() + 2)
    }
    try {
      passHead(this.#outgoing, head)
    } catch (error) {
      // Node may refuse to write a head that it has read.
      this.fail(asError(error))
      return
    }
    flushHead(res)
    proxyRes.on('data', (chunk: Buffer) => {
      this.#deadline.refresh()
      // A response on a socket that Node has handed over emits no 'drain'.
      proxyRes.pause()
      res.write(chunk, () => proxyRes.resume())
    })
    proxyRes.once('close', () => {
      if (!proxyRes.complete) {
        this.abortFor('upstream')
        return
      }
      try {
        passTrailers(res, proxyRes.rawTrailers)
      } catch (error) {
        // With --insecure-http-parser, Node reads trailers that it refuses to write.
        this.fail(asError(error))
        return
      }
      res.end()
      this.#finish('upstream', { status, respondedAfterMs })
    })
  }

  readonly onClientClose = (): void => {
    if (this.#upstream === undefined) this.abortFor('left')
    else {
      this.#endSoon()
      // http-proxy stops reading when the client is gone, and would miss the upstream's end.
      setImmediate(() => this.#upstream?.resume())
    }
  }

  /**
   * Gives the upstream `responseTimeout` to close its connection, which http-proxy half-closes when
   * the client disconnects.
   */
  readonly #endSoon = (): void => {
    clearTimeout(this.#deadline)
    this.#deadline = this.#abortLater()
  }

  #abortLater(): NodeJS.Timeout {
    return setTimeout(() => {
      this.abortFor('timeout', this.#sent === 'nothing' ? new Error('no connection') : undefined)
    }, this.#settings.responseTimeoutMs)
  }

  /** Closes both connections at once. How much the upstream has read remains unknown. */
  abortFor(endedBy: EndedBy, cause?: Error): void {
    this.#finish(endedBy, { cause })
    this.#stopConnecting?.()
    if (this.#upstream !== undefined) drop(this.#upstream)
    this.#proxyReq?.destroy()
    const { req, res } = this.#outgoing
    if (this.#upstream !== undefined) req.socket.destroy()
    // A response that has begun must not look complete.
    else if (res.headersSent) drop(req.socket)
  }

  #finish(
    endedBy: EndedBy,
    more: Pick<ExchangeFacts, 'status' | 'respondedAfterMs' | 'cause' | 'detail'>,
  ): void {
    this.#isOver = true
    clearTimeout(this.#deadline)
    this.#outgoing.req.socket
      .off('close', this.onClientClose)
      .off('end', this.#endSoon)
      .off('data', this.#onFrames)
    this.#resolve({ sent: this.#sent, lastSentAt: this.#lastSentAt, endedBy, ...more })
  }

  /**
   * Rebuilds `proxyRes.headers`, which http-proxy sends, from the raw headers and the proxy's own.
   * In the original object, Node has lower-cased the names and dropped some repeated headers.
   */
  #addOurHeaders(proxyRes: IncomingMessage): void {
    const { headers, names } = headOf(proxyRes)
    const passed = headers.filter((_, i) => !isProxyHeader(names[Math.floor(i / 2)] as string))
    proxyRes.headers = toObject([...passed, ...this.#outgoing.responseHeaders])
  }
}

function headOf(
  message: Pick<IncomingMessage, 'statusCode' | 'statusMessage' | 'rawHeaders'>,
): ResponseHead {
  const { statusCode: status = 0, statusMessage: phrase = '', rawHeaders: headers } = message
  return { status, phrase, headers, names: namesOf(headers) }
}

/**
 * Turns a list of names and values into an object. The values of a repeated header become an array,
 * under the first spelling of its name.
 */
function toObject(headers: readonly string[]): OutgoingHttpHeaders & IncomingMessage['headers'] {
  // The object has no prototype, because a header may be called "constructor".
  const object = Object.create(null) as Record<string, string | string[]>
  const spellings = new Map<string, string>()
  for (const [i, lowerCase] of namesOf(headers).entries()) {
    const name = spellings.get(lowerCase) ?? headers[2 * i] ?? lowerCase
    spellings.set(lowerCase, name)
    const value = headers[2 * i + 1] as string
    const before = object[name]
    object[name] = before === undefined ? value : [before, value].flat()
  }
  return object
}
