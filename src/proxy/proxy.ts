import { randomUUID } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Outcome } from '../base/outcome.ts'
import type { WriteInfo } from '../base/sender.ts'
import { REFUSALS, encodeScope, fail, fencingHeaders, type Result } from '../http/problems.ts'
import { drop } from '../http/net/drop.ts'
// eslint-disable-next-line imports/direction -- the proxy dispatches to this endpoint
import type { LeaseEndpoint } from '../lease/dependencies.ts'
import type { Exchange, Forwarder, Outgoing } from './upstream/exchange.ts'
import { upstreamHeaders } from './upstream/headers.ts'
import { ReadAhead, uploadOf } from './upstream/upload.ts'
// eslint-disable-next-line imports/direction -- the proxy dispatches to this endpoint
import { PEER_REQUEST_HEADER, type PeerEndpoint } from '../admin/peers/endpoint.ts'
import { settleRuleOf, type SettleRule, type WaitSettings } from '../config/settle.ts'
import { logFailure } from '../telemetry/failure.ts'
import type { Decision, Fence } from '../fence/fence.ts'
import { Write, type Barrier } from '../fence/barrier.ts'
// eslint-disable-next-line imports/direction -- the proxy dispatches to this endpoint
import { asksForLease } from '../lease/endpoint.ts'
import type { History } from '../telemetry/history/history.ts'
import type { Log } from '../base/log.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { ThrottledLog } from '../telemetry/throttled-log.ts'
import type { ScopeRenames } from '../fence/scope-renames.ts'
import { Report, UNROUTED, type RequestContext } from './report.ts'
import type { Clients } from '../http/client.ts'
import { onDisconnect } from '../http/disconnect.ts'
import { RequestHeaders } from '../http/headers.ts'
import { checkHead, type Framing } from '../http/framing.ts'
import type { Covered, Resolution, Routes } from '../routing/route.ts'
import type { CompiledRoute } from '../routing/scope.ts'
import {
  parsePresented,
  type TokenRejection,
  type PresentedToken,
  type Seals,
} from '../fence/seal.ts'
import { settleMsAfter } from './settle.ts'
import { parseToken, type Token } from '../base/token.ts'
import type { Tracing } from '../telemetry/tracing.ts'

/**
 * The life of a request. `#fenced` has everything that happens to a write, in order. Each step is a
 * part that is called from here. `report.ts` tells the client, the log and the metrics what became of
 * the request.
 */

export interface ProxyDependencies {
  readonly routes: Routes
  readonly unmatchedWrites: 'reject' | 'pass'
  /** The name of the field that carries the token, as configured. */
  readonly tokenHeader: string
  readonly waits: WaitSettings
  readonly fence: Fence
  readonly barrier: Barrier
  /** Whether admitted writes may still be sent. Undefined if nobody shares the store. */
  readonly mayContinue: (() => boolean) | undefined
  /** Whether another replica names the scopes of this route differently. */
  readonly isDisputed: (route: string) => boolean
  readonly names: ScopeRenames
  readonly forwarder: Forwarder
  /** Carries upgraded connections. */
  readonly tunnel: Forwarder
  /** The lease service, if it is on. */
  readonly leaseEndpoint: LeaseEndpoint | undefined
  /** Answers other replicas, if the store is shared. */
  readonly peerEndpoint: PeerEndpoint | undefined
  /** Checks the tokens that the lease service has issued. */
  readonly seals: Seals | undefined
  readonly clients: Clients
  readonly metrics: Metrics
  readonly log: Log
  readonly refusals: ThrottledLog
  readonly history: History
  /** Makes spans, if there is a collector for them. */
  readonly tracing: Tracing | undefined
}

/** One request, with what every step needs to know about it. */
interface Request extends RequestContext {
  readonly method: string
  readonly headers: RequestHeaders
  readonly framing: Framing
  readonly upgrade: Outgoing['upgrade']
  /** It has not waited for anything yet. */
  isNew: boolean
}

export class Proxy {
  readonly #dependencies: ProxyDependencies
  readonly #report: Report
  /** The name of the token field in lower case. */
  readonly #tokenName: string
  readonly #ahead = new ReadAhead()
  /** Writes that are under way without having passed the fence. */
  readonly #unfenced = new Map<Exchange, Request>()
  #stopping = false
  /** The proxy that takes new requests, once that is another one. */
  #successor: (() => Proxy) | undefined
  #active = 0
  #onQuiet: (() => void) | undefined
  #quiet: Promise<void> | undefined

  constructor(dependencies: ProxyDependencies) {
    this.#dependencies = dependencies
    this.#report = new Report(dependencies)
    this.#tokenName = dependencies.tokenHeader.toLowerCase()
    for (const { label, config } of dependencies.routes.all)
      dependencies.metrics.expect(label, config.mode)
  }

  /** Refuses every new request. Resolves when those under way have ended. */
  async stop(): Promise<void> {
    this.#stopping = true
    await this.whenQuiet()
    this.#dependencies.refusals.flush()
  }

  /**
   * The configuration was read again: leaves new requests to `successor`, which may change again. Resolves
   * when those under way here have ended.
   */
  retire(successor: () => Proxy): Promise<void> {
    this.#successor = successor
    return this.whenQuiet()
  }

  /**
   * Aborts the writes that began here unfenced, but that each of `successors` would fence. Otherwise the
   * WebSocket of a stale owner could go on for ever.
   */
  cutUnfenced(successors: readonly Proxy[]): void {
    for (const [exchange, request] of this.#unfenced) {
      if (successors.every((successor) => successor.#fences(request))) exchange.cut()
    }
  }

  /** Resolves when no request is under way. */
  whenQuiet(): Promise<void> {
    if (this.#active === 0) return Promise.resolve()
    return (this.#quiet ??= new Promise((resolve) => (this.#onQuiet = resolve)))
  }

  /**
   * Handles a request until it is over. `upgradeHead` is what arrived behind the head of an
   * upgrade; undefined for other requests. Never rejects.
   */
  async handle(req: IncomingMessage, res: ServerResponse, upgradeHead?: Buffer): Promise<void> {
    this.#active++
    try {
      this.#dependencies.clients.meet(req.socket)
      // Pipelined requests are handled one after the other, because they may depend on each other.
      if (res.socket === null && !(await isNext(req, res))) return
      // The configuration may have been read again meanwhile.
      if (this.#successor !== undefined) await this.#successor().handle(req, res, upgradeHead)
      else {
        this.#dependencies.tracing?.begin(req)
        await this.#serve(req, res, upgradeHead)
      }
    } catch (error) {
      logFailure(
        this.#dependencies.log,
        'request_failed',
        error,
        'a request failed because of an unexpected error',
      )
      drop(req.socket)
    } finally {
      this.#dependencies.tracing?.end(req, res)
      this.#leave()
    }
  }

  #leave(): void {
    this.#active--
    if (this.#active === 0) this.#onQuiet?.()
  }

  /** Handles a request anew that a proxy before this one has held. */
  async #takeOver(request: Request): Promise<void> {
    this.#active++
    try {
      await this.#route(request, request.req.url ?? '')
    } finally {
      this.#leave()
    }
  }

  /**
   * Checks the head, and answers what is not for the backend. Returns a promise only if there is
   * something to wait for.
   */
  #serve(
    req: IncomingMessage,
    res: ServerResponse,
    upgradeHead?: Buffer,
  ): Promise<void> | undefined {
    const { leaseEndpoint, peerEndpoint } = this.#dependencies
    const headers = new RequestHeaders(req.rawHeaders)
    const id = requestId(headers)
    const method = req.method ?? ''
    const target = req.url ?? ''
    const framing = checkHead(req.httpVersion, target, headers)
    if (framing.kind === 'refused') {
      res.shouldKeepAlive = false
      const { problem, detail } = framing
      this.#report.turnAway(req, res, problem, { requestId: id, detail })
      return undefined
    }
    const upgrade = upgradeHead && { socket: req.socket, head: upgradeHead }
    if (upgrade !== undefined && framing.kind !== 'none') {
      // The body would be taken for the first bytes of the new protocol.
      const detail = 'An upgrade must not have a body.'
      this.#report.turnAway(req, res, 'bad-request', { requestId: id, detail })
      return undefined
    }
    const upload = uploadOf(req, framing, this.#ahead)
    const request: Request = {
      req,
      res,
      method,
      headers,
      framing,
      upload,
      id,
      upgrade,
      isNew: true,
    }
    if (this.#respondedHere(request)) return undefined
    if (peerEndpoint !== undefined && headers.has(PEER_REQUEST_HEADER)) {
      return this.#toReplica(request, peerEndpoint)
    }
    if (leaseEndpoint?.covers(target) === true) return this.#toLeases(request, leaseEndpoint)
    if (leaseEndpoint === undefined && asksForLease(method, target)) {
      this.#report.turnAway(req, res, 'leases-off', { requestId: id })
      return undefined
    }
    return this.#route(request, target)
  }

  /** Answers what only the proxy can answer. Returns whether it did. */
  #respondedHere({ req, res, method, headers, id }: Request): boolean {
    const expectation = headers.all('expect')
    if (expectation.length > 1 || (expectation[0] ?? CONTINUE).toLowerCase() !== CONTINUE) {
      this.#report.turnAway(req, res, 'expectation-failed', { requestId: id })
    } else if (method === 'CONNECT') {
      this.#report.turnAway(req, res, 'connect-refused', { requestId: id })
    } else if (
      method === 'OPTIONS' &&
      (req.url === '*' || headers.all('max-forwards')[0] === '0')
    ) {
      // The last recipient answers, for the server as a whole (RFC 9110, 7.6.2 and 9.3.7).
      res.writeHead(204, ['X-Request-Id', id])
      res.end()
      this.#report.count(req, UNROUTED, 'answered')
    } else if (method === 'TRACE' && headers.all('max-forwards')[0] === '0') {
      this.#report.turnAway(req, res, 'trace-refused', { requestId: id })
    } else return false
    return true
  }

  /** Another replica asks what is under way here. Whoever cannot prove to be one is turned away. */
  async #toReplica({ req, res, id }: Request, peerEndpoint: PeerEndpoint): Promise<void> {
    if (await peerEndpoint.handle(req, res)) this.#report.count(req, UNROUTED, 'answered')
    else this.#report.turnAway(req, res, 'not-a-replica', { requestId: id })
  }

  async #toLeases(
    { req, res, id, headers, upgrade }: Request,
    leaseEndpoint: LeaseEndpoint,
  ): Promise<void> {
    this.#report.count(req, UNROUTED, 'lease')
    if (this.#stopping) {
      res.shouldKeepAlive = false
      fail(req, res, 'stopping', { requestId: id })
    } else if (upgrade !== undefined) {
      const detail = 'The lease service does not take upgrades.'
      fail(req, res, 'bad-request', { requestId: id, detail })
    } else {
      if (headers.has('expect') && req.httpVersion === '1.1') res.writeContinue()
      await leaseEndpoint.handle(req, res, id)
    }
  }

  /** Finds the route and the scope, and so whether the request has to pass the fence. */
  #route(request: Request, target: string): Promise<void> | undefined {
    const { unmatchedWrites } = this.#dependencies
    const { req, res, id } = request
    const named = this.#resolve(request, target)
    if (this.#stopping) {
      res.shouldKeepAlive = false
      if (named.kind === 'read') fail(req, res, 'stopping', { requestId: id })
      else this.#report.refuse(request, 'unavailable', { route: 'none' })
      return undefined
    }
    switch (named.kind) {
      case 'read':
        return this.#forwardRead(request, named.path)
      case 'pass':
        return this.#forwardRead(request, named.path, named.route.label)
      case 'write':
        return this.#fenced(request, named)
      case 'unmatched':
        if (unmatchedWrites === 'pass') {
          return this.#forwardUnfenced(request, named.path, { route: 'none' }, 'unmatched')
        }
        this.#report.refuse(request, 'unmatched', { route: 'none' }, { detail: named.detail })
        return undefined
      case 'refused': {
        const known = { route: named.route?.label ?? 'none' }
        if (named.path !== undefined && this.#onlyObserves(named.route)) {
          return this.#forwardUnfenced(request, named.path, known, named.result)
        }
        this.#report.refuse(request, named.result, known, { detail: named.detail })
        return undefined
      }
      default:
        return named satisfies never
    }
  }

  #resolve({ method, headers, upgrade }: Request, target: string): Resolution {
    const { routes } = this.#dependencies
    return upgrade === undefined
      ? routes.resolve(method, target, headers)
      : routes.resolveUpgrade(target, headers)
  }

  /** Whether the request would have to pass the fence here. */
  #fences(request: Request): boolean {
    const named = this.#resolve(request, request.req.url ?? '')
    if (named.kind !== 'write') return false
    const { mode, missingToken } = named.route.config
    const needsNone = missingToken === 'pass' && this.#readToken(request.headers) === 'missing'
    return mode === 'enforce' && !needsNone
  }

  /** One write, in order. */
  async #fenced(request: Request, { path, route, scope }: Covered): Promise<void> {
    const { names, tokenHeader } = this.#dependencies
    const { label } = route
    const observes = route.config.mode === 'observe'

    // 1. The scope is known. 2. Read the token.
    const presented = this.#readToken(request.headers)
    if (typeof presented === 'string') {
      const passes = observes || (presented === 'missing' && route.config.missingToken === 'pass')
      const known = { route: label, scope }
      if (passes) return this.#forwardUnfenced(request, path, known, presented)
      const detail = `${REFUSALS[presented].detail} The field is ${tokenHeader}.`
      this.#report.refuse(request, presented, known, { detail })
      return
    }
    const { token } = presented

    const once = route.config.repeat === 'once'
    const write = new Write(scope, token, label, once, () => this.#report.senderOf(request))
    if (observes) {
      const deciding = this.#decide(write, presented, true)
      if (deciding instanceof Promise) this.#dependencies.routes.lookForLooseNames(route, path)
      const result = this.#observe(request, write, deciding)
      return this.#forwardUnfenced(request, path, { route: label, scope, token }, result, write)
    }
    if (names.holds(label)) {
      const isReleased = await this.#wait(request, write, names.released(), 'barrier')
      if (write.left) {
        this.#report.notLetThrough(request, write, 'left')
        return
      }
      if (!isReleased) {
        this.#report.refuse(request, 'busy', write, { detail: RENAMED })
        return
      }
      // The configuration was read once more, so the scope may have yet another name.
      if (this.#successor !== undefined) return this.#successor().#takeOver(request)
    }
    if (this.#dependencies.isDisputed(label)) {
      this.#report.refuse(request, 'unavailable', write, { detail: DISPUTED })
      return
    }
    names.begin(label)
    let settleMs = 0
    try {
      settleMs = await this.#admit(request, path, route, write, presented)
    } finally {
      names.end(label, settleMs)
    }
  }

  /** Returns how long the write may still take effect. */
  async #admit(
    request: Request,
    path: string,
    route: CompiledRoute,
    write: Write,
    presented: PresentedToken,
  ): Promise<number> {
    const { fence, barrier, waits, mayContinue } = this.#dependencies
    const { label } = route

    // 3. Decide and record. A newer token is admitted only when its mark is on disk.
    const deciding = this.#decide(write, presented, false)
    // The first write of each scope waits for the disk, and hardly any other.
    if (deciding instanceof Promise) this.#dependencies.routes.lookForLooseNames(route, path)
    const decision =
      deciding instanceof Promise ? await this.#wait(request, write, deciding, 'commit') : deciding
    if (decision.verdict !== 'admitted') {
      this.#report.notAdmitted(request, write, decision)
      return 0
    }

    // 4. Wait at the barrier until older writes have ended.
    const turning = barrier.turn(write)
    const turn =
      turning instanceof Promise ? await this.#wait(request, write, turning, 'barrier') : turning
    if (turn !== 'go') {
      await fence.giveBack(write)
      this.#report.notLetThrough(request, write, turn)
      return 0
    }

    // 5. Forward, once. 6. Leave the barrier when the exchange with the backend is over.
    const meter = this.#dependencies.metrics.of(label)
    meter.inFlight++
    let ending: Outcome = { kind: 'unknown', why: 'reset' }
    let lastSentAt: number | undefined
    let settleMs: number
    try {
      // The mark may have risen since the barrier opened.
      if (write.overtakenBy === undefined) {
        const began = performance.now()
        const exchange = this.#send(
          request,
          path,
          write,
          'accepted',
          mayContinue,
          route.config.onTakeover,
        )
        write.exchange = exchange
        write.sentAt = began
        write.settleMs = route.config.settle ?? waits.fence.settleMs
        ending = await exchange.ended
        lastSentAt = exchange.lastSentAt
        this.#report.exchanged(request, label, began, ending)
      } else ending = { kind: 'unsent', why: 'overtaken' }
    } finally {
      write.exchange = undefined
      meter.inFlight--
      const rule = this.#settleRule(request, route)
      const sinceSentMs = lastSentAt === undefined ? 0 : performance.now() - lastSentAt
      settleMs = settleMsAfter(ending, rule, sinceSentMs)
      barrier.end(write, settleMs)
      if (request.upgrade === undefined)
        this.#report.settle.observe(label, rule, ending, sinceSentMs)
      if (ending.kind === 'unsent') await fence.giveBack(write)
    }
    this.#report.writeEnded(request, write, ending)
    return settleMs
  }

  /** The rule in effect now. A reload may have changed it while the write was under way. */
  #settleRule(request: Request, route: CompiledRoute): SettleRule {
    const current = this.#successor?.()
    if (current !== undefined) {
      const named = current.#resolve(request, request.req.url ?? '')
      if (named.kind === 'write') return current.#settleRule(request, named.route)
    }
    return settleRuleOf(this.#dependencies.waits, route.config)
  }

  /** The one token of the request, or why there is none. */
  #readToken(headers: RequestHeaders): PresentedToken | 'missing' | 'malformed' {
    const values = headers.all(this.#tokenName)
    if (values.length === 0) return 'missing'
    if (values.length > 1) return 'malformed'
    const text = values[0] as string
    if (this.#dependencies.seals !== undefined) return parsePresented(text) ?? 'malformed'
    const token = parseToken(text)
    return token === undefined ? 'malformed' : { token, seal: undefined }
  }

  /**
   * Asks the fence about a write. With leases on, its token must have been issued for this very scope.
   * Otherwise a stale owner could read the newest number somewhere, and send that.
   */
  #decide(write: Write, presented: PresentedToken, observes: boolean): Decided | Promise<Decided> {
    const { fence, seals } = this.#dependencies
    const decide = () => (observes ? fence.observe(write) : fence.decide(write))
    const flaw = seals?.flawOf(write.scope, presented)
    if (flaw instanceof Promise) return flaw.then((found) => found ?? decide())
    return flaw ?? decide()
  }

  /**
   * What the fence says about a write that is forwarded in any case. A promise if that has to wait
   * for the disk; the write does not wait for it.
   */
  #observe(
    request: Request,
    write: Write,
    deciding: Decided | Promise<Decided>,
  ): Result | Promise<Result> {
    const resultOf = (decision: Decided): Result => {
      const { verdict } = decision
      if (verdict === 'stale' || verdict === 'unissued') {
        this.#report.badToken(request, 'observe', write, decision)
      }
      return verdict === 'admitted' || verdict === 'left' ? 'accepted' : verdict
    }
    return deciding instanceof Promise ? deciding.then(resultOf) : resultOf(deciding)
  }

  /**
   * Waits for a commit or at the barrier, and watches the client meanwhile. If the client leaves,
   * the wait ends and the write is never sent.
   */
  async #wait<T>(
    request: Request,
    write: Write,
    outcome: Promise<T>,
    where: 'commit' | 'barrier',
  ): Promise<T> {
    const { barrier, metrics, tracing } = this.#dependencies
    const { req, res, upload } = request
    const leave = () => barrier.leave(write)
    res.once('close', leave)
    const stopWatching = onDisconnect(req.socket, leave, request.isNew)
    request.isNew = false
    if (upload !== undefined) upload.waits = true
    const meter = metrics.of(write.route)
    const since = performance.now()
    const endSpan = tracing?.wait(req, where)
    meter.waiting++
    try {
      return await outcome
    } finally {
      meter.waiting--
      endSpan?.()
      if (where === 'barrier') metrics.barrierWait.observe((performance.now() - since) / 1000)
      res.off('close', leave)
      stopWatching()
    }
  }

  async #forwardRead(request: Request, path: string, route = 'none'): Promise<void> {
    const began = performance.now()
    const exchange = this.#send(request, path)
    const ending = await (route === 'none'
      ? exchange.ended
      : this.#endOfUnfenced(request, exchange))
    this.#report.exchanged(request, route, began, ending)
    this.#report.readEnded(request, route, ending)
  }

  /**
   * Forwards a write without the barrier, as configured. `result` is what the fence says about it,
   * if it was asked about `write`.
   */
  async #forwardUnfenced(
    request: Request,
    path: string,
    known: WriteInfo,
    result: Result | Promise<Result>,
    write?: Write,
  ): Promise<void> {
    const began = performance.now()
    const resultNow = result instanceof Promise ? undefined : result
    const ending = await this.#endOfUnfenced(request, this.#send(request, path, known, resultNow))
    this.#report.exchanged(request, known.route, began, ending)
    if (ending.kind !== 'answered') this.#report.respondToOutcome(request, ending, known)
    const decided = await result
    if (ending.kind === 'answered') {
      if (decided === 'accepted' && write !== undefined) this.#report.accepted(request.req, write)
      else this.#report.count(request.req, known, decided)
    }
    if (ending.kind === 'unsent' && decided === 'accepted' && write !== undefined) {
      await this.#dependencies.fence.giveBack(write)
    }
  }

  async #endOfUnfenced(request: Request, exchange: Exchange): Promise<Outcome> {
    this.#unfenced.set(exchange, request)
    const ending = await exchange.ended
    this.#unfenced.delete(exchange)
    return ending
  }

  /**
   * Sends a request to the backend, once. A read has no `write`; `result` is undefined until the
   * fence has decided. `mayContinue` is for writes that have passed the fence.
   */
  #send(
    request: Request,
    path: string,
    write?: WriteInfo,
    result?: Result,
    mayContinue?: () => boolean,
    onTakeover?: Outgoing['onTakeover'],
  ): Exchange {
    const { forwarder, tunnel, tokenHeader } = this.#dependencies
    const { req, res, id, framing, upload, upgrade, headers } = request
    // HTTP/1.0 has no 100 (RFC 9110, 10.1.1).
    if (headers.has('expect') && req.httpVersion === '1.1') res.writeContinue()
    const fencing =
      result === undefined ? scopeHeader(write?.scope) : fencingHeaders(result, write?.scope)
    return (upgrade === undefined ? forwarder : tunnel).send({
      req,
      res,
      path,
      framing,
      upload,
      headers: upstreamHeaders(req, headers, {
        requestId: id,
        tokenHeader,
        token: write?.scope === undefined ? this.#numberOf(headers) : write.token,
        hasSeals: this.#dependencies.seals !== undefined,
        scope: write?.scope,
      }),
      responseHeaders: ['X-Request-Id', id, ...fencing],
      isWrite: write !== undefined,
      upgrade,
      mayContinue,
      onTakeover,
    })
  }

  /** The number in the token of a request that needs none. Undefined if the field goes on as it came. */
  #numberOf(headers: RequestHeaders): Token | undefined {
    if (this.#dependencies.seals === undefined) return undefined
    const presented = this.#readToken(headers)
    return typeof presented === 'string' ? undefined : presented.token
  }

  /**
   * Whether a flaw in the spelling must not stop a write, because nothing is enforced there yet.
   */
  #onlyObserves(route: CompiledRoute | undefined): boolean {
    const mode = route?.config.mode ?? 'pass'
    if (mode !== 'pass') return mode === 'observe'
    return this.#dependencies.routes.all.every(({ config }) => config.mode !== 'enforce')
  }
}

type Decided = Decision | TokenRejection

const CONTINUE = '100-continue'

const RENAMED =
  'The scopes of this route have new names, and writes under the old ones have not ended yet. Nothing was forwarded. Try again.'

const DISPUTED =
  'Older replicas name the scopes of this route differently, or differ in who issues tokens. Try again when they have ended. If they belong to another API, its proxies need a schema or prefix of their own in the store.'

/** The client's request id if it is a usable one, else a new one. */
function requestId(headers: RequestHeaders): string {
  const ids = headers.all('x-request-id')
  const [id = ''] = ids
  return ids.length === 1 && /^[\x21-\x7e]{1,128}$/.test(id) ? id : randomUUID()
}

/** Resolves when all earlier answers on the connection are written; to false if it closed first. */
function isNext(req: IncomingMessage, res: ServerResponse): Promise<boolean> {
  return new Promise((resolve) => {
    res.once('socket', () => resolve(true))
    req.once('close', () => resolve(false))
  })
}

function scopeHeader(scope: string | undefined): string[] {
  return scope === undefined ? [] : ['Fencing-Scope', encodeScope(scope)]
}
