import { EventEmitter } from 'node:events'
import http from 'node:http'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import httpProxy from 'http-proxy'
import { isOvertaken } from '../../../client/headers.ts'
import { EXIT, RunError } from './exit.ts'
import {
  MAX_HEADER_BYTES,
  copyHead,
  copyTrailers,
  flushHead,
  refuse,
  responseHeaders,
} from './messages.ts'
import type { Ownership } from './ownership.ts'
import type { RunSettings } from './settings.ts'
import { createAgent, reasonOf } from './transport.ts'

/** Adds the tokens to the command's requests, and streams them to the proxy. It never repeats a request. */
export class Forwarder extends EventEmitter<{ overtaken: [RunError] }> {
  /** Set while the latest request got no response from the proxy. */
  outage: RunError | undefined
  readonly #settings: RunSettings
  readonly #ownership: Ownership
  readonly #say: (message: string) => void
  readonly #proxy
  /** One for each connection of the command, because NTLM and Negotiate authenticate connections. */
  readonly #agents = new Map<Socket, http.Agent>()
  readonly #reported = new Set<string>()
  #isStopped = false

  constructor(settings: RunSettings, ownership: Ownership, say: (message: string) => void) {
    super()
    this.#settings = settings
    this.#ownership = ownership
    this.#say = say
    const { protocol, hostname, port } = settings.url
    const target = {
      protocol,
      hostname,
      host: hostname,
      port: port === '' ? (protocol === 'http:' ? 80 : 443) : Number(port),
    }
    this.#proxy = httpProxy.createProxyServer({
      target,
      selfHandleResponse: true,
      toProxy: true,
      ignorePath: true,
    })
    // Errors are handled on each request.
    this.#proxy.on('error', () => undefined)
    this.#proxy.on('proxyReq', (outgoing, req, res) => this.#exchange(outgoing, req, res))
    this.#proxy.on('proxyReqWs', (outgoing, req, socket) => this.#tunnel(outgoing, req, socket))
  }

  /** For a WebSocket, `to` is the connection, and `head` has the bytes after the handshake. */
  forward(req: http.IncomingMessage, to: http.ServerResponse | Duplex, head?: Buffer): void {
    if (this.#isStopped || this.#ownership.signal.aborted) {
      refuse(to, 409, 'This run no longer owns its scope. Stop working on it.')
      return
    }
    // http-proxy takes `ssl` as the base of its request options, with or without TLS.
    const options = { agent: this.#agentOf(req.socket), ssl: { maxHeaderSize: MAX_HEADER_BYTES } }
    // `copyHead` sets the headers. If http-proxy saw `Expect`, it would send them without a `proxyReq` event.
    req.headers = head === undefined ? {} : { connection: 'Upgrade', upgrade: 'websocket' }
    if (to instanceof http.ServerResponse) this.#proxy.web(req, to, options)
    else this.#proxy.ws(req, to, head, options)
  }

  /** Aborts requests in flight, and refuses all later ones. */
  stop(): void {
    this.#isStopped = true
    for (const socket of this.#agents.keys()) socket.destroy()
  }

  #agentOf(socket: Socket): http.Agent {
    const known = this.#agents.get(socket)
    if (known !== undefined) return known
    const agent = createAgent(this.#settings)
    this.#agents.set(socket, agent)
    socket.once('close', () => {
      this.#agents.delete(socket)
      agent.destroy()
    })
    return agent
  }

  #exchange(
    outgoing: http.ClientRequest,
    req: http.IncomingMessage,
    res: http.ServerResponse,
  ): void {
    this.#prepare(outgoing, req, res)
    copyTrailers(req, outgoing)
    if (outgoing.hasHeader('expect')) {
      // Node writes such a head in the socket's default encoding.
      outgoing.socket?.setDefaultEncoding('latin1')
      outgoing.once('continue', () => res.writeContinue()).flushHeaders()
    }
    outgoing.once('response', (response) => {
      res.writeHead(
        response.statusCode ?? 502,
        response.statusMessage,
        responseHeaders(response, req, this.#settings),
      )
      // The first event of a stream may come much later.
      if (response.headers['content-length'] === undefined) flushHead(res)
      copyTrailers(response, res)
      response.pipe(res)
      response.once('end', () => outgoing.writableEnded || outgoing.destroy())
    })
    // Many clients read an early response only after they have sent their whole body.
    outgoing.once('close', () => req.unpipe().resume())
  }

  #tunnel(outgoing: http.ClientRequest, req: http.IncomingMessage, socket: Duplex): void {
    this.#prepare(outgoing, req, socket)
    outgoing.once('upgrade', () => (this.outage = undefined))
  }

  /** Completes the head of a request, and watches its outcome. */
  #prepare(
    outgoing: http.ClientRequest,
    req: http.IncomingMessage,
    to: http.ServerResponse | Duplex,
  ): void {
    const { socket } = req
    copyHead(req, outgoing, this.#settings)
    for (const [name, value] of Object.entries(this.#ownership.headers))
      outgoing.setHeader(name, value)
    let hasResponse = false
    outgoing.once('response', (response) => {
      hasResponse = true
      this.outage = undefined
      // A truncated response must not look complete.
      response.on('error', () => socket.resetAndDestroy())
      this.#checkResult(response, socket)
    })
    outgoing.once('error', (error) => {
      if (hasResponse || socket.destroyed) return
      const message = `No response from ${this.#settings.url.origin}: ${reasonOf(error)}`
      this.outage = new RunError(EXIT.unreachable, message)
      refuse(to, 502, message)
    })
  }

  #checkResult({ headers, statusCode: status = 0 }: http.IncomingMessage, socket: Socket): void {
    const result = headers['fencing-result']
    if (typeof result !== 'string' || result === 'accepted' || status < 400) return
    const message = `a write failed with ${status} (Fencing-Result: ${result})`
    if (isOvertaken(result, status)) {
      // `stop` spares this connection, so that the command can read why.
      this.#agents.delete(socket)
      this.emit('overtaken', new RunError(EXIT.lost, `${message}: the scope has a newer owner`))
    } else if (!this.#reported.has(result)) {
      this.#reported.add(result)
      this.#say(message)
    }
  }
}
