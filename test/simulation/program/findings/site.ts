/**
 * The program with its real history, an API, and what users see of both: responses, `GET /overview`, the text of
 * `status` and the metrics.
 */
import http, { type IncomingMessage, type ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import { inspect } from 'node:util'
import {
  describeStatus,
  summarizeStatus,
  type Status,
} from '../../../../src/explain/status/status.ts'
import type { Overview } from '../../../../src/explain/views.ts'
import { showStatus } from '../../../../src/cli/output/status.ts'
import { call, type Call, type Response } from '../client.ts'
import { Cluster, type Slot } from '../cluster.ts'
import { Machine } from '../machine.ts'
import { createRandom } from '../../../support/simulation/seeds.ts'
import { API_PORT, dataFolderOf, drawFixed, drawLimits, firstVersion, portOf } from '../settings.ts'
import { Trace } from '../trace.ts'
import type { Defect } from './defects.ts'
import { Histories } from './histories.ts'

export const SECOND = 1_000
export const MINUTE = 60 * SECOND
export const HOUR = 60 * MINUTE
export const DAY = 24 * HOUR

/** What the API does with a request. `slow` is a 200 in two parts, each after `SLOW_MS`. So it never times out. */
export type Answer = number | 'slow' | 'hang' | 'reset'

const SLOW_MS = 1_500

/** Both lead to the same API. */
export const API_PORTS = [API_PORT, API_PORT + 1] as const

export interface Request extends Partial<Omit<Call, 'to' | 'line'>> {
  readonly line: string
  /** The client's address. */
  readonly sender?: string
  readonly answer?: Answer
}

export interface View {
  readonly overview: Overview
  /** What `status` prints, without and with `--verbose`. */
  readonly text: string
  readonly verboseText: string
  readonly isCalm: boolean
  readonly needsAction: boolean
}

export interface Options {
  readonly replicas: number
  readonly defect?: Defect | undefined
  /** Gets the logs of the replicas. */
  readonly print?: ((line: string) => void) | undefined
}

const PATIENCE_MS = 10 * MINUTE

export class Site {
  readonly machine: Machine
  readonly cluster: Cluster
  /** The configuration file, apart from the addresses and the store. */
  settings: object = {}
  readonly #trace: Trace
  readonly #histories: Histories
  readonly #servers = API_PORTS.map(() => this.#createApi())
  readonly #sockets = new Set<Duplex>()
  /** The ids of the requests that have reached the API. */
  readonly #arrived = new Set<unknown>()
  #requests = 0

  constructor(seed: number, { replicas, defect = {}, print }: Options) {
    const random = createRandom(seed)
    const machine = (this.machine = new Machine(random))
    this.#trace = new Trace(() => machine.now, print)
    this.#histories = new Histories(machine, defect)
    const features = new Set([replicas > 1 ? 'shared' : 'single'] as const)
    const fixed = { ...drawFixed(random, features), replicas }
    const version = firstVersion(drawLimits(random, features))
    this.cluster = new Cluster(machine, this.#trace, fixed, version, defect)
    this.cluster.openHistory = (settings) => this.#histories.open(settings)
    this.cluster.settingsOf = (replica) => ({
      listen: `127.0.0.1:${portOf(replica)}`,
      admin: `127.0.0.1:${portOf(replica) + 100}`,
      data: dataFolderOf(replica),
      store: replicas > 1 ? { type: 'etcd', endpoints: ['http://127.0.0.1:1'] } : undefined,
      // All simulated connections have one address, so `X-Forwarded-For` names the sender.
      trustedProxies: ['127.0.0.1'],
      ...this.settings,
    })
  }

  /** The wall clock of every host. */
  get now(): number {
    return Date.now()
  }

  get running(): Slot[] {
    return this.cluster.slots.filter(({ running }) => running !== undefined)
  }

  /** Starts the API and the replicas, and runs `play`. Resolves to the first error of any of them. */
  async run(play: () => Promise<void>): Promise<string | undefined> {
    let failure: string | undefined
    let isOver = false
    const main = async () => {
      this.startApi()
      for (const slot of this.cluster.slots) await this.cluster.start(slot)
      await this.machine.sleep(3 * SECOND)
      await play()
      isOver = true
    }
    await this.machine.run(
      () => void main(),
      () => isOver || failure !== undefined,
      (error) => (failure ??= inspect(error)),
    )
    this.#histories.remove()
    return failure ?? this.#trace.violation?.message
  }

  /**
   * Days of timers would take too long. So the timers run for `runMs`, and all wall clocks then skip the rest. Every
   * timeout that is pending must fit into `runMs`.
   */
  async pass(ms: number, runMs: number): Promise<void> {
    await this.machine.sleep(Math.min(ms, runMs))
    for (const { clock } of [this.machine.outside, ...this.cluster.slots])
      clock.wallOffsetMs += Math.max(0, ms - runMs)
  }

  async send(slot: Slot, request: Request): Promise<Response & { hasArrived: boolean }> {
    const id = `request-${++this.#requests}`
    const { sender, answer = 200 } = request
    const headers = {
      'X-Id': id,
      'X-Answer': answer,
      'X-Forwarded-For': sender,
      ...request.headers,
    }
    const to = portOf(slot.index)
    const response = await call(this.machine, { patienceMs: PATIENCE_MS, ...request, headers, to })
    return { ...response, hasArrived: this.#arrived.delete(id) }
  }

  async look(slot: Slot): Promise<View> {
    const overview = JSON.parse(await this.#get(slot, '/overview')) as Overview
    const screen = { columns: undefined, colours: false }
    const show = (status: Status) => showStatus(status, {}, screen)
    const [text, verboseText] = [show(summarizeStatus(overview)), show(describeStatus(overview))]
    const needsAction = overview.findings.some(({ severity }) => severity === 'action')
    return {
      overview,
      text,
      verboseText,
      isCalm: /^(All is well|Writes pass, but|At least one write has failed)/.test(text),
      needsAction,
    }
  }

  /** The samples of `fencing_findings` that are above zero. */
  async alerts(slot: Slot): Promise<string[]> {
    const samples = (await this.#get(slot, '/metrics')).match(/^fencing_findings\{.*/gm)
    if (samples === null) throw new Error('the metrics lack fencing_findings')
    return samples.filter((sample) => !sample.endsWith(' 0'))
  }

  startApi(): void {
    for (const [i, server] of this.#servers.entries()) server.listen({ port: API_PORTS[i] })
  }

  stopApi(): void {
    for (const server of this.#servers) server.close()
    for (const socket of this.#sockets) socket.destroy()
  }

  async #get({ index }: Slot, path: string): Promise<string> {
    const to = `${dataFolderOf(index)}/admin.sock`
    const request = { to, line: `GET ${path}`, patienceMs: PATIENCE_MS }
    const { status, body } = await call(this.machine, request)
    if (status !== 200) throw new Error(`GET ${path} has failed with ${status}: ${body}`)
    return Buffer.from(body, 'latin1').toString()
  }

  #createApi(): http.Server {
    return http
      .createServer((req, res) => this.#respond(req, res))
      .on('connection', (socket) => {
        this.#sockets.add(socket.on('close', () => this.#sockets.delete(socket)))
      })
  }

  #respond(req: IncomingMessage, res: ServerResponse): void {
    this.#arrived.add(req.headers['x-id'])
    const answer = req.headers['x-answer']
    req.on('error', () => undefined).resume()
    req.on('end', () => {
      if (answer === 'reset') req.socket.resetAndDestroy()
      else if (answer === 'slow') {
        this.machine.after(SLOW_MS, () => res.write('a'))
        this.machine.after(2 * SLOW_MS, () => res.end())
      } else if (answer !== 'hang') res.writeHead(Number(answer)).end()
    })
  }
}
