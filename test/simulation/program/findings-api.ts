/** The upstream of `findings.ts`. It stays within the time limits, until a scene tells it otherwise. */
import http, { type IncomingMessage, type ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { CLOSE_FRAME } from './api.ts'
import type { Write } from './checker.ts'
import { allowedWorkMs, API_PORT } from './settings.ts'
import type { Simulation } from './simulation.ts'

/** The header in which a write says how long the API works on it. */
export const WORK_MS = 'x-work-ms'

export type Failure = 'status' | 'reset' | 'down'

export class SoundApi {
  /** The writes that began while one with an older token was open, or after one with a newer token. */
  readonly overlapping = new Set<string>()
  readonly late = new Set<string>()
  readonly #simulation: Simulation
  readonly #server = http.createServer((req, res) => this.#respond(req, res))
  readonly #sockets = new Set<Duplex>()
  readonly #begun: Write[] = []
  readonly #open = new Set<Write>()
  #failure: Failure | undefined

  constructor(simulation: Simulation) {
    this.#simulation = simulation
    this.#server
      .on('connection', (socket) => this.#sockets.add(socket))
      .on('upgrade', (req, socket) => this.#upgrade(req, socket))
      .listen({ port: API_PORT })
  }

  /** Fails every write until `recover`. */
  fail(failure: Failure): void {
    this.#failure = failure
    if (failure !== 'down') return
    this.#server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  recover(): void {
    if (this.#failure === 'down') this.#server.listen({ port: API_PORT })
    this.#failure = undefined
  }

  #begin(req: IncomingMessage): Write {
    const { checker, trace } = this.#simulation
    const write = checker.writes.get(String(req.headers['x-request-id'])) as Write
    trace.note(write.name, 'reaches the API')
    checker.began(write, write.owned)
    if ([...this.#open].some((other) => isOlder(other, write))) this.overlapping.add(write.name)
    if (this.#begun.some((other) => isOlder(write, other))) this.late.add(write.name)
    this.#begun.push(write)
    return write
  }

  #respond(req: IncomingMessage, res: ServerResponse): void {
    const { machine, random, cluster } = this.#simulation
    const write = this.#begin(req)
    this.#open.add(write)
    res.on('close', () => this.#open.delete(write))
    req.on('error', () => undefined).resume()
    req.on('end', () => {
      if (this.#failure === 'reset') return void req.socket.resetAndDestroy()
      const { limits } = cluster.version
      const allowedMs = Math.min(allowedWorkMs(limits, write.routes), limits.responseTimeoutMs)
      const workMs = Number(req.headers[WORK_MS] ?? allowedMs * random.pick([0, 0, 0, 0.8]))
      const status = this.#failure === 'status' ? random.pick([500, 502, 503]) : 204
      machine.after(workMs, () => res.writeHead(status).end())
    })
  }

  #upgrade(req: IncomingMessage, socket: Duplex): void {
    this.#begin(req)
    socket.on('error', () => undefined).on('end', () => socket.end())
    socket.on('data', (frames: Buffer) => {
      if (frames.includes(CLOSE_FRAME)) socket.end()
    })
    socket.write(
      'HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n',
    )
  }
}

function isOlder(one: Write, other: Write): boolean {
  return one.owned.some(({ scope, token }) =>
    other.owned.some((theirs) => theirs.scope === scope && theirs.token > token),
  )
}
