import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ServerTls } from '../http/net/certificate.ts'
import { ReplicaAgent } from '../http/net/replica-agent.ts'
import type { ThrottledLog } from '../telemetry/throttled-log.ts'
import type { Replica } from '../fence/replica/replica.ts'
import type { Seals } from '../fence/seal.ts'

/**
 * Says that a replica has passed the request on. It is then answered or refused, and never passed on
 * again, so that no request goes in circles. If the request asks for a lease, the value is `HOLDER~PROOF`:
 * what to call the client, in base64url, and what only a replica can make. Anybody may send this field, and
 * without the proof it says nothing about the client.
 */
export const RELAYED = 'fencing-relayed'

/** How long an answer may take, unless the client asks for a lease and may have to wait. */
const RESPONSE_TIMEOUT_MS = 10_000

/** How often it looks whether another replica decides the leases now. */
const LOOK_MS = 250

/** What is copied from the other replica's answer. This one adds the rest. */
const RESPONSE_HEADERS = ['content-type', 'location', 'retry-after'] as const

/** What a client asks for, and what to call it. */
export interface RelayRequest {
  readonly holder: string
  readonly body: object
}

export interface Relayed {
  readonly status: number
  readonly headers: Readonly<Partial<Record<(typeof RESPONSE_HEADERS)[number], string>>>
  readonly body: Buffer
}

/** Passes requests for leases on to the replica that decides them. */
export class Relay {
  readonly #replica: Replica
  readonly #refusals: ThrottledLog
  readonly #seals: Seals
  readonly #agent = new ReplicaAgent()

  constructor(replica: Replica, refusals: ThrottledLog, seals: Seals) {
    this.#replica = replica
    this.#refusals = refusals
    this.#seals = seals
  }

  /** Uses the certificate of the data port for connections to replicas that take TLS. */
  useTls(tls: ServerTls): void {
    this.#agent.useTls(tls)
  }

  /**
   * What to call the client that asks for a lease, if another replica has passed the request on and proves
   * it. Rejects with a `StoreError`.
   */
  async holderOf(request: FastifyRequest): Promise<string | undefined> {
    const [, name, proof] = /^([\w-]+)~([\w-]+)$/.exec(String(request.headers[RELAYED])) ?? []
    if (name === undefined || proof === undefined) return undefined
    const isProven = await this.#seals.isProven(proof, wordsOf(request, name, request.body))
    return isProven ? Buffer.from(name, 'base64url').toString() : undefined
  }

  /**
   * Sends a request on, once. `asked` is for one that asks for a lease. Returns undefined if there is no
   * answer: nobody decides the leases, or the replica that does cannot be reached, or is silent until
   * another one takes its place. Rejects with a `StoreError` if it cannot prove who asked.
   */
  async pass(
    request: FastifyRequest,
    reply: FastifyReply,
    asked?: RelayRequest,
  ): Promise<Relayed | undefined> {
    const { id, method, url, headers } = request
    if (headers[RELAYED] !== undefined) return undefined
    const relayed = asked === undefined ? 'yes' : await this.#vouch(request, asked)
    const address = this.#replica.leaderAddress
    if (address === undefined) return undefined
    const vain = new AbortController()
    const giveUp = () => vain.abort()
    const look = setInterval(() => {
      if (this.#replica.leaderAddress !== address) giveUp()
    }, LOOK_MS)
    reply.raw.once('close', giveUp)
    try {
      const response = await this.#agent.request(address, {
        path: url,
        method: method,
        headers: {
          'X-Request-Id': id,
          'Content-Type': 'application/json',
          traceparent: headers['traceparent'],
          [RELAYED]: relayed,
        },
        body: asked === undefined ? null : JSON.stringify(asked.body),
        headersTimeout: asked === undefined ? RESPONSE_TIMEOUT_MS : 0,
        signal: vain.signal,
      })
      // From here on there may be a lease, and it has to be given back if the client is gone.
      reply.raw.off('close', giveUp)
      const headerList = RESPONSE_HEADERS.map((name) => [name, response.headers[name]])
      return {
        status: response.statusCode,
        headers: Object.fromEntries(headerList.filter(([, value]) => value !== undefined)) as Relayed['headers'], // prettier-ignore
        body: Buffer.from(await response.body.arrayBuffer()),
      }
    } catch (error) {
      if (!vain.signal.aborted) this.#report(address, error)
      return undefined
    } finally {
      reply.raw.off('close', giveUp)
      clearInterval(look)
    }
  }

  /** Gives a lease back whose answer did not reach the client. `location` is where the lease is. */
  async release(location: string): Promise<void> {
    const address = this.#replica.leaderAddress
    if (address === undefined) return
    try {
      const target = { path: location, headers: { [RELAYED]: 'yes' } }
      const { body } = await this.#agent.request(address, { ...target, method: 'DELETE' })
      await body.dump()
    } catch (error) {
      this.#report(address, error)
    }
  }

  /** Says who asks, and proves that a replica says so. */
  async #vouch(request: FastifyRequest, { holder, body }: RelayRequest): Promise<string> {
    const name = Buffer.from(holder).toString('base64url')
    return `${name}~${await this.#seals.prove(wordsOf(request, name, body))}`
  }

  /** Breaks off what is under way. */
  async close(): Promise<void> {
    await this.#agent.close()
  }

  #report(address: string, err: unknown): void {
    this.#refusals.warn(
      { event: 'leader_unreachable', address, err },
      'the replica that decides the leases did not answer; if this lasts, check its setting `advertise`, and that this replica reaches that address',
    )
  }
}

/** What a proof is for. It is worth nothing with any other request. */
function wordsOf({ method, url, id }: FastifyRequest, holder: string, body: unknown): string[] {
  return [method, url, id, holder, JSON.stringify(body)]
}
