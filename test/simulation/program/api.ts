/**
 * The upstream. It is as slow and unreliable as the manual allows for the settings under which a
 * write began. It keeps those time limits even on the fastest clock of any replica.
 */
import http, { type IncomingMessage, type ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { describe, type Read, type Write } from './checker.ts'
import type { Outcome } from './least-wait.ts'
import { MAX_LATENCY_MS } from './machine.ts'
import {
  allowedWorkMs,
  API_PORT,
  mayBeQuickError,
  finalStatusesOf,
  openStatusesOf,
  OVERDUE_TIMEOUTS,
  QUICK_ERROR_SETTLE_MS,
  type Limits,
  type Version,
} from './settings.ts'
import type { Simulation } from './simulation.ts'
import { checkUpload, ENDS_AT, LARGE_PARTS } from './uploads.ts'

/** The first bytes of WebSocket frames (RFC 6455, 5.2). */
export const TEXT_FRAME = 0x81
export const CLOSE_FRAME = 0x88

/** An upload with this header gets an early 401 with a challenge. */
export const ANONYMOUS = 'x-anonymous'

/** A write with this header gets a 202 and is applied late, even when the faults are over. */
export const QUEUED = 'x-queued'

/** The header that chooses what the API does with a write: a `Plan`. */
export const PLAN = 'x-plan'

/** The header that says how long the API waits before it responds, in ms. */
export const DELAY = 'x-delay'

/** The header that chooses the status of the plan `open`. The API then takes all the time that it may. */
export const STATUS = 'x-status'

/**
 * `open` is a status after which the API may work on. A `late` write gets its response after `responseTimeout`, and a
 * `silent` one never. Only the proxy ends an `endless` response or WebSocket.
 */
export type Plan = (typeof UNUSUAL)[number] | 'final' | 'early' | 'endless' | 'silent'

const UNUSUAL = ['open', 'open', 'open', 'grpc', 'ambiguous', 'stream', 'reset', 'late'] as const

/** Each is complete only for a careless parser. The API sends it, closes, and works on. */
const AMBIGUOUS: [string, ...string[]] = [
  'Transfer-Encoding: chunked\t\r\n\r\n7\r\nworking\r\n',
  'Transfer-Encoding: chunked, identity\n\n7\r\nworking\r\n',
  'Transfer-Encoding: chunked\n\n0\n\n',
  'Content-Length: 0\nTransfer-Encoding: chunked\n\n',
]

/** A large upload takes at most this long, which is less than any `responseTimeout`. */
const SLOWEST_BODY_MS = 1_400

/** The connections that the API has closed in the middle of their exchanges. */
const dropped = new WeakSet<Duplex>()

export class Api {
  /** If set, the API takes this long for each large part of a body. */
  drainMs: number | undefined
  readonly #simulation: Simulation
  readonly #server: http.Server
  readonly #sockets = new Set<Duplex>()
  #refusals = 0

  constructor(simulation: Simulation) {
    this.#simulation = simulation
    this.#server = http.createServer((req, res) => {
      req.on('error', () => undefined)
      const read = simulation.checker.reads.get(String(req.headers['x-request-id']))
      if (read !== undefined) beginRead(simulation, req, read)
      if (req.headers.accept === 'text/event-stream') stream(req, res)
      else if (req.method === 'GET') setTimeout(() => res.end('state'), Number(req.headers[DELAY]))
      else respond(simulation, req, res)
    })
    this.#server.on('upgrade', (req, socket) => upgrade(simulation, req, socket))
    this.#server.on('connection', (socket) => {
      this.#sockets.add(socket.on('close', () => this.#sockets.delete(socket)))
    })
  }

  listen(): void {
    const { machine, random } = this.#simulation
    machine.drainMs = (address) => {
      if (address !== API_PORT) return 0
      if (this.drainMs !== undefined) return this.drainMs
      const isSlow = !this.#simulation.isCalm && this.#simulation.uses('slowApi')
      return isSlow ? (random.fraction() * SLOWEST_BODY_MS) / LARGE_PARTS : 0
    }
    this.#server.listen({ port: API_PORT })
  }

  /** Refuses connections until the returned function is called. It still applies what it has received. */
  refuse(open: 'keeps connections' | 'closes connections'): () => void {
    if (this.#refusals++ === 0) this.#server.close()
    if (open === 'closes connections')
      for (const socket of this.#sockets) dropped.add(socket.destroy())
    return () => {
      if (--this.#refusals === 0) this.listen()
    }
  }
}

function versionOf({ cluster }: Simulation, req: IncomingMessage): Version {
  return cluster.versions[Number(req.headers.host?.slice(1))] as Version
}

function beginRead(simulation: Simulation, req: IncomingMessage, read: Read): void {
  const { number, currentScope } = versionOf(simulation, req)
  simulation.trace.note(read.name, `reaches the API, under version ${number}`)
  simulation.checker.beganRead(read, currentScope)
}

/** Reports the beginning of a write. Returns what the API may do with it. */
function begin(simulation: Simulation, req: IncomingMessage) {
  const { machine, trace, checker } = simulation
  const write = checker.writes.get(String(req.headers['x-request-id'])) as Write
  const version = versionOf(simulation, req)
  const { name, routes } = write
  if (write.kind === 'undecided') checker.adoption.began(write, version, machine.now)
  const owned = write.owned.filter(
    ({ scope }) => !routes.includes('current') || scope === version.currentScope,
  )
  trace.note(name, `reaches the API with ${describe(owned)}, under version ${version.number}`)
  checker.began(write, owned)
  return {
    name,
    routes,
    limits: version.limits,
    exchange: checker.leastWait.began(write, write.kind === 'fenced' ? owned : [], version.limits),
    openStatuses: openStatusesOf(version.limits, routes),
    /** Resolves when the API has applied what it has just received. That takes at most `workMs`. */
    async apply(what: string, workMs = allowedWorkMs(version.limits, routes)): Promise<void> {
      const applied = checker.received(write, owned)
      const allowedMs = workMs - 2 * MAX_LATENCY_MS
      const takesAll = QUEUED in req.headers || STATUS in req.headers
      const share = takesAll ? 1 : drawShare(simulation)
      await machine.sleep(Math.max(0, allowedMs) * share)
      trace.note(name, `the API has applied ${what}`)
      applied()
    },
  }
}

/** How much of the time that it may take the API takes. */
function drawShare(simulation: Simulation): number {
  const { random } = simulation
  if (simulation.isCalm || simulation.uses('steadyApi', 0.9)) return 0
  return random.chance(0.1) ? 1 : random.pick([0.01, 0.01, 0.5, 1]) * (0.5 + random.fraction() / 2)
}

/** How long after the end of a request the API responds, or closes the connection. */
function drawDelayMs(simulation: Simulation, plan: Plan, { responseTimeoutMs }: Limits): number {
  const { random } = simulation
  if (plan === 'open') return drawShare(simulation) * (responseTimeoutMs - 2 * MAX_LATENCY_MS)
  if (plan !== 'late') return 0
  const most = simulation.uses('overdue') ? random.pick([3, OVERDUE_TIMEOUTS, 20]) : 1.3
  return responseTimeoutMs * (1 + random.fraction() * (most - 1))
}

function respond(simulation: Simulation, req: IncomingMessage, res: ServerResponse): void {
  const { machine, random, trace } = simulation
  const { name, routes, limits, exchange, openStatuses, apply } = begin(simulation, req)
  const isUpload = ENDS_AT in req.headers
  if (isUpload) {
    const hasEndedIt = () => res.writableEnded || dropped.has(req.socket)
    checkUpload(simulation, req, limits, hasEndedIt)
  }
  const other = isUpload && random.chance(0.4) ? 'early' : random.pick(UNUSUAL)
  const isFinal = simulation.isCalm || simulation.uses('steadyApi', 0.95) || random.chance(0.6)
  const drawn = isFinal ? 'final' : other
  const isAnonymous = ANONYMOUS in req.headers
  const plan = isAnonymous ? 'early' : ((req.headers[PLAN] as Plan | undefined) ?? drawn)
  const refusal = isAnonymous ? 'challenge' : random.pick(['413', '401', 'challenge'])
  // Only a 401 with a challenge promises that nothing is applied, and only if `settleAfter` does not list it.
  const isUnapplied = plan === 'early' && refusal === 'challenge' && !openStatuses.includes(401)
  // No list of statuses has 204, so it is always final.
  const mayBeOpen = plan === 'open' || (plan === 'late' && !simulation.isCalm && random.chance(0.5))
  const unusual = [429, 202, ...openStatuses, ...finalStatusesOf(limits, routes)] as const
  const drawnStatus = mayBeOpen ? random.pick(unusual) : 204
  const status = QUEUED in req.headers ? 202 : Number(req.headers[STATUS] ?? drawnStatus)
  const isOpen = openStatuses.includes(status)
  const delayMs = Number(req.headers[DELAY] ?? drawDelayMs(simulation, plan, limits))
  // After any other response, the API may use all of `responseTimeout`. `LeastWait` judges the time beyond that.
  const respondsInMs =
    isOpen && status < 400 ? Math.min(delayMs, limits.responseTimeoutMs) : undefined
  const isQuick = mayBeQuickError(limits, routes, status, delayMs)
  const workMs = Math.min(
    allowedWorkMs(limits, routes, respondsInMs),
    isQuick ? delayMs + QUICK_ERROR_SETTLE_MS : Infinity,
  )
  const effects: Promise<void>[] = []
  const end = (code: number, outcome?: Outcome) => {
    if (!res.headersSent) res.statusCode = code
    exchange.end(outcome ?? res.statusCode)
    trace.note(name, `the API responds ${res.statusCode}`)
    res.end()
  }
  res.on('close', () => (dropped.has(req.socket) ? exchange.end() : exchange.hungUp()))
  req.on('data', () => {
    exchange.receive()
    if (!isUpload) return
    // The proxy can tell that a response is early only if it arrives before the last chunk.
    const isEarly = machine.now + MAX_LATENCY_MS < Number(req.headers[ENDS_AT])
    if (plan === 'early' && isEarly && !res.writableEnded) {
      if (refusal === 'challenge') res.setHeader('WWW-Authenticate', 'Basic')
      end(refusal === '413' ? 413 : 401, refusal === 'challenge' ? 401 : 'unknown')
    }
    if (!isUnapplied || !res.writableEnded) effects.push(apply('a part of its body', workMs))
  })
  const finish = () => {
    if (isOpen) end(status)
    else if (plan === 'grpc') {
      const grpcStatus = { 'grpc-status': random.pick([4, 14]) }
      if (random.chance(0.5)) res.writeHead(200, grpcStatus)
      else res.writeHead(200).addTrailers(grpcStatus)
      end(200, 'unknown')
    } else if (plan === 'ambiguous') {
      exchange.end()
      req.socket.end(`HTTP/1.1 200 OK\n${random.pick(AMBIGUOUS)}`)
    } else if (plan === 'reset') {
      exchange.end()
      req.socket.resetAndDestroy()
    } else if (plan === 'endless') stream(req, res)
    else if (plan !== 'silent') {
      if (plan === 'stream') res.writeHead(201).write('working')
      void Promise.all(effects).then(() => end(status))
    }
  }
  req.on('end', () => {
    if (res.writableEnded) return
    effects.push(apply('it', workMs))
    if (plan !== 'stream' && plan !== 'endless') exchange.fallSilent()
    if (delayMs > 0) machine.after(delayMs, finish)
    else finish()
  })
  exchange.receive()
}

/** Like the `ws` package, it ends a connection while it still works on the messages. */
function upgrade(simulation: Simulation, req: IncomingMessage, socket: Duplex): void {
  const { exchange, apply } = begin(simulation, req)
  const end = () => {
    exchange.end()
    socket.end()
  }
  socket.on('error', () => undefined)
  socket.on('end', end).on('close', () => exchange.end())
  socket.on('data', (frames: Buffer) => {
    if (frames.includes(TEXT_FRAME)) {
      exchange.receive()
      void apply('a message')
    }
    if (req.headers[PLAN] === 'endless') return
    if (frames.includes(CLOSE_FRAME) || simulation.random.chance(0.1)) end()
  })
  socket.write(
    'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
  )
}

function stream(req: IncomingMessage, res: ServerResponse): void {
  req.resume()
  res.writeHead(200, { 'Content-Type': 'text/event-stream' }).write(':\n\n')
  const heartbeat = setInterval(() => res.write(':\n\n'), 1_000)
  res.on('close', () => clearInterval(heartbeat))
}
