import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ServerTls } from '../http/net/certificate.ts'
import { ReplicaAgent } from '../http/net/replica-agent.ts'
import type { ThrottledLog } from '../telemetry/throttled-log.ts'
import type { Replica } from '../fence/replica/replica.ts'
import type { Seals } from '../fence/seal.ts'

/**
 * The header that marks a relayed request. Such a request is never relayed again, which prevents loops.
 * For an acquire, the value is `HOLDER~PROOF`: the holder's name in base64url, and a replica's
 * signature. Any client can send this header, so the name counts only with a valid signature.
 */
export const RELAYED = 'fencing-relayed'

/** Does not apply to an acquire, which may wait in the queue. */
const RESPONSE_TIMEOUT_MS = 10_000

/** How often a relayed request checks whether the leader has changed. */
const LEADER_CHECK_MS = 250

/** The headers copied from the leader's response. This replica adds the rest. */
const RESPONSE_HEADERS = ['content-type', 'location', 'retry-after'] as const

/** The holder's name and the body of an acquire. */
export interface RelayRequest {
  readonly holder: string
  readonly body: object
}

export interface Relayed {
  readonly status: number
  readonly headers: Readonly<Partial<Record<(typeof RESPONSE_HEADERS)[number], string>>>
  readonly body: Buffer
}

/** Relays lease requests to the leader. */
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

  /** The holder's name in a relayed acquire, if the signature is valid. Rejects with a `StoreError`. */
  async holderOf(request: FastifyRequest): Promise<string | undefined> {
    const [, name, proof] = /^([\w-]+)~([\w-]+)$/.exec(String(request.headers[RELAYED])) ?? []
    if (name === undefined || proof === undefined) return undefined
    const isProven = await this.#seals.isProven(proof, signedValues(request, name, request.body))
    return isProven ? Buffer.from(name, 'base64url').toString() : undefined
  }

  /**
   * Relays a request, without retries. `acquire` is set for an acquire. Returns undefined if there is no
   * leader, or if the leader is unreachable or is replaced before it responds. Rejects with a
   * `StoreError` if the request cannot be signed.
   */
  async pass(
    request: FastifyRequest,
    reply: FastifyReply,
    acquire?: RelayRequest,
  ): Promise<Relayed | undefined> {
    const { id, method, url, headers } = request
    if (headers[RELAYED] !== undefined) return undefined
    const relayed = acquire === undefined ? 'yes' : await this.#sign(request, acquire)
    const address = this.#replica.leaderAddress
    if (address === undefined) return undefined
    const controller = new AbortController()
    const abort = () => controller.abort()
    const leaderCheck = setInterval(() => {
      if (this.#replica.leaderAddress !== address) abort()
    }, LEADER_CHECK_MS)
    reply.raw.once('close', abort)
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
        body: acquire === undefined ? null : JSON.stringify(acquire.body),
        headersTimeout: acquire === undefined ? RESPONSE_TIMEOUT_MS : 0,
        signal: controller.signal,
      })
      // A lease may exist now. Read on even if the client disconnects, so that it can be released.
      reply.raw.off('close', abort)
      const headerList = RESPONSE_HEADERS.map((name) => [name, response.headers[name]])
      return {
        status: response.statusCode,
        headers: Object.fromEntries(headerList.filter(([, value]) => value !== undefined)) as Relayed['headers'], // prettier-ignore
        body: Buffer.from(await response.body.arrayBuffer()),
      }
    } catch (error) {
      if (!controller.signal.aborted) this.#report(address, error)
      return undefined
    } finally {
      reply.raw.off('close', abort)
      clearInterval(leaderCheck)
    }
  }

  /** Releases the lease at `location`, because its response did not reach the client. */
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

  /** Returns the value of the `RELAYED` header for an acquire. */
  async #sign(request: FastifyRequest, { holder, body }: RelayRequest): Promise<string> {
    const name = Buffer.from(holder).toString('base64url')
    return `${name}~${await this.#seals.prove(signedValues(request, name, body))}`
  }

  /** Aborts pending requests. */
  async close(): Promise<void> {
    await this.#agent.close()
  }

  #report(address: string, err: unknown): void {
    this.#refusals.warn(
      { event: 'leader_unreachable', address, err },
      'the leader did not respond; if this persists, check its `advertise` setting, and that this replica can reach that address',
    )
  }
}

/** The values that bind a signature to one request. */
function signedValues(
  { method, url, id }: FastifyRequest,
  holder: string,
  body: unknown,
): string[] {
  return [method, url, id, holder, JSON.stringify(body)]
}
