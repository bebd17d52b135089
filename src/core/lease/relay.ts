import type { Socket } from 'node:net'
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ServerTls } from '../../http/net/certificate.ts'
import { ReplicaAgent } from '../../http/net/replica-agent.ts'
import type { Credentials } from '../../http/permissions.ts'
import type { LeaseApiEvents } from './events.ts'
import type { Peer } from '../fence/replica/peers.ts'
import type { Replica } from '../fence/replica/replica.ts'
import type { Seals } from '../fence/seal.ts'
import { LeaderSearch } from './leader-search.ts'

/**
 * The header that marks a relayed request. Such a request is never relayed again, which prevents
 * loops. For an acquire, the value is `HOLDER~PROOF`: the holder's name in base64url, and a
 * replica's signature. Any client can send this header, so the name is trusted only with a valid
 * signature.
 *
 * In a response, the header means that the request had no effect, because the recipient is not the
 * leader or is stopping.
 */
export const RELAYED = 'fencing-relayed'

/**
 * The header that carries the client's credentials, so that the leader can check them. The value is
 * JSON, encoded and signed like the name in `RELAYED`.
 */
const CREDENTIALS = 'fencing-relayed-credentials'

type RelayPurpose = 'relay' | 'credentials'

/** How long the leader may take to respond. An acquire is exempt, because it may be queued. */
const RESPONSE_TIMEOUT_MS = 10_000

/** How often a relayed request checks whether the leader has changed. */
const LEADER_CHECK_MS = 250

/**
 * How many further checks a sent request waits after the leader has changed. A leader that stops
 * responds before it is replaced, but the response may still be in transit.
 */
const LATE_CHECKS = 4

/**
 * Why a relayed request has no response for its client. With `unknown`, the request may have taken
 * effect. In the other cases, it certainly has not.
 */
export type Unanswered = 'not sent' | 'declined' | 'unknown'

/** The headers copied from the leader's response. This replica adds the rest. */
const RESPONSE_HEADERS = ['content-type', 'location', 'retry-after'] as const

/** The facts about the client that only the relaying replica knows. */
export interface RelayedClient {
  /** The holder's name. Set for an acquire. */
  readonly holder?: string
  /** The client's credentials. Set for an acquire or a lookup. */
  readonly credentials?: Credentials
}

export interface Relayed {
  readonly status: number
  readonly headers: Readonly<Partial<Record<(typeof RESPONSE_HEADERS)[number], string>>>
  readonly body: Buffer
}

/** Relays lease requests to the leader. */
export class Relay {
  readonly #replica: Replica
  readonly #events: Pick<LeaseApiEvents, 'leaderUnreachable'>
  readonly #seals: Seals
  readonly #agent = new ReplicaAgent()
  #isClosed = false

  constructor(replica: Replica, events: Pick<LeaseApiEvents, 'leaderUnreachable'>, seals: Seals) {
    this.#replica = replica
    this.#events = events
    this.#seals = seals
  }

  /** Uses the certificate of the data port for TLS connections to other replicas. */
  useTls(tls: ServerTls): void {
    this.#agent.useTls(tls)
  }

  /**
   * The holder's name in a relayed acquire, or undefined without a valid signature. May reject with
   * a `StoreError`.
   */
  holderOf(request: FastifyRequest): Promise<string | undefined> {
    return this.#verify(request, RELAYED, 'relay')
  }

  /**
   * The client's credentials in a relayed request. They are empty without a valid signature. May
   * reject with a `StoreError`.
   */
  async credentialsOf(request: FastifyRequest): Promise<Credentials> {
    const json = await this.#verify(request, CREDENTIALS, 'credentials')
    return json === undefined ? {} : (JSON.parse(json) as Credentials)
  }

  /** Marks the response to a relayed request as declined, because this replica is not leading. */
  decline(reply: FastifyReply): void {
    reply.header(RELAYED, 'declined')
    // This replica may have just been elected without knowing it yet. Its next commit also makes
    // the relaying replica try again.
    this.#replica.lookForLeader()
  }

  /** Where `pass` would send a request now. */
  get leader(): Peer | undefined {
    return this.#replica.status.leader
  }

  /** Creates a search for the leader. The search ends if `client` disconnects. */
  search(client: Socket): LeaderSearch {
    return new LeaderSearch(this.#replica, () => !client.destroyed && !this.#isClosed)
  }

  /** Relays a request once. Rejects with a `StoreError` if it cannot be signed. */
  async pass(
    request: FastifyRequest,
    reply: FastifyReply,
    { holder, credentials }: RelayedClient,
  ): Promise<Relayed | Unanswered> {
    const { id, method, url, headers, body } = request
    const relayed = holder === undefined ? 'yes' : await this.#sign(request, holder, 'relay')
    const json = JSON.stringify(credentials ?? {})
    const signed = json === '{}' ? undefined : await this.#sign(request, json, 'credentials')
    const address = this.#replica.status.leaderAddress
    // If the client has already disconnected, no `close` event would abort the relayed request.
    if (address === undefined || request.raw.socket.destroyed) return 'not sent'
    const exchange = this.#agent.exchange(address, {
      path: url,
      method: method,
      headers: {
        'X-Request-Id': id,
        'Content-Type': 'application/json',
        traceparent: headers['traceparent'],
        prefer: headers['prefer'],
        [RELAYED]: relayed,
        [CREDENTIALS]: signed,
      },
      // After a DELETE with a body, undici would close the connection.
      body: method === 'POST' ? JSON.stringify(body) : null,
      headersTimeout: holder === undefined ? RESPONSE_TIMEOUT_MS : 0,
    })
    let lateChecks = 0
    const leaderCheck = setInterval(() => {
      if (this.#replica.status.leaderAddress === address) return
      if (!exchange.isSent() || ++lateChecks > LATE_CHECKS) exchange.abort()
    }, LEADER_CHECK_MS)
    const onClose = () => {
      // A response that has begun may contain a lease. Read it, so that the lease can be released.
      if (!exchange.hasBegun()) exchange.abort()
    }
    reply.raw.once('close', onClose)
    try {
      const response = await exchange.response
      if (response === undefined) return exchange.isSent() ? 'unknown' : 'not sent'
      if (RELAYED in response.headers) return 'declined'
      const headerList = RESPONSE_HEADERS.map((name) => [name, response.headers[name]])
      const present = headerList.filter(([, value]) => value !== undefined)
      return {
        status: response.status,
        headers: Object.fromEntries(present) as Relayed['headers'],
        body: response.body,
      }
    } catch (error) {
      if (!this.#isClosed) this.#events.leaderUnreachable(address, error)
      return exchange.isSent() ? 'unknown' : 'not sent'
    } finally {
      reply.raw.off('close', onClose)
      clearInterval(leaderCheck)
    }
  }

  /** Releases the lease at `location`, because its response did not reach the client. */
  async release(location: string): Promise<void> {
    const address = this.#replica.status.leaderAddress
    if (address === undefined) return
    try {
      const target = { path: location, headers: { [RELAYED]: 'yes' } }
      const { body } = await this.#agent.request(address, { ...target, method: 'DELETE' })
      await body.dump()
    } catch (error) {
      this.#events.leaderUnreachable(address, error)
    }
  }

  /** Returns a header value with `text` and its signature. */
  async #sign(request: FastifyRequest, text: string, purpose: RelayPurpose): Promise<string> {
    const encoded = Buffer.from(text).toString('base64url')
    return `${encoded}~${await this.#seals.prove(signedValues(request, encoded), purpose)}`
  }

  /** Returns the text that `#sign` put into a header, or undefined without a valid signature. */
  async #verify(
    request: FastifyRequest,
    header: string,
    purpose: RelayPurpose,
  ): Promise<string | undefined> {
    const [, encoded, proof] = /^([\w-]+)~([\w-]+)$/.exec(String(request.headers[header])) ?? []
    if (encoded === undefined || proof === undefined) return undefined
    const isProven = await this.#seals.isProven(proof, signedValues(request, encoded), purpose)
    return isProven ? Buffer.from(encoded, 'base64url').toString() : undefined
  }

  /** Aborts pending requests. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#agent.close()
  }
}

/** The values that bind a signature to one request. */
function signedValues({ method, url, id, body }: FastifyRequest, text: string): string[] {
  return [method, url, id, text, JSON.stringify(body ?? null)]
}
