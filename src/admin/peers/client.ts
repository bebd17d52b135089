import type { ServerTls } from '../../http/net/certificate.ts'
import { ReplicaAgent } from '../../http/net/replica-agent.ts'
import type { Replica } from '../../fence/replica/replica.ts'
import type { Seals } from '../../fence/seal.ts'
import { StoreError } from '../../store/store.ts'
import type { Replies } from './local.ts'
import {
  PEER_REQUEST_HEADER,
  PEER_REQUEST_PATH,
  digestOf,
  newId,
  signedValues,
} from './endpoint.ts'
import type { ReplicaView } from '../views.ts'

/** What one replica has answered. */
export interface Reply<T> {
  /** Undefined for this replica. */
  readonly replica: string | undefined
  readonly response: T
}

export interface Asked<T> {
  readonly replies: readonly Reply<T>[]
  /** The others, with what was wrong with them. */
  readonly others: readonly ReplicaView[]
}

type Addresses = Pick<Replica, 'otherAddresses' | 'leaderAddress'>
type About<Q extends keyof Replies> = Parameters<Replies[Q]>[0]
type PeerResponse<Q extends keyof Replies> = Awaited<ReturnType<Replies[Q]>>

/** So long a view waits for the others. */
const RESPONSE_TIMEOUT_MS = 900

/** One that was silent is not asked again for so long: a view asks several questions, one after the other. */
const LEFT_ALONE_MS = 1_000

/** What an operator wants done may wait for the store. */
const DONE_WITHIN_MS = 7_000

/** Asks this replica and all others, if the store is shared. Rejects only if this one cannot respond. */
export async function askAll<Q extends keyof Replies>(
  local: Replies,
  others: PeerClient | undefined,
  question: Q,
  about: About<Q>,
): Promise<Asked<PeerResponse<Q>>> {
  const ask = local[question].bind(local) as (
    about: About<Q>,
  ) => PeerResponse<Q> | Promise<PeerResponse<Q>>
  const [response, asked] = await Promise.all([ask(about), others?.ask(question, about)])
  const own = { replica: undefined, response }
  return { replies: [own, ...(asked?.replies ?? [])], others: asked?.others ?? [] }
}

/** Asks the other replicas that share the fence. */
export class PeerClient {
  readonly #replica: Addresses
  readonly #seals: Seals
  readonly #agent = new ReplicaAgent()
  /** By address: when it may be asked again. */
  readonly #silent = new Map<string, number>()

  constructor(replica: Addresses, seals: Seals) {
    this.#replica = replica
    this.#seals = seals
  }

  /** Uses the certificate of the data port for connections to replicas that take TLS. */
  useTls(tls: ServerTls): void {
    this.#agent.useTls(tls)
  }

  /** Asks all others at the same time. Never rejects. */
  async ask<Q extends keyof Replies>(
    question: Q,
    about: About<Q>,
  ): Promise<Asked<PeerResponse<Q>>> {
    const all = await Promise.all(
      this.#replica.otherAddresses.map(async (address) => {
        if (address === undefined) return { view: { address: 'unknown', trouble: NO_ADDRESS } }
        const isSilent = (this.#silent.get(address) ?? 0) > performance.now()
        const { answer, trouble } = isSilent
          ? { trouble: SILENT }
          : await this.#ask(address, question, about, RESPONSE_TIMEOUT_MS)
        if (trouble !== undefined) return { view: { address, trouble } }
        return {
          view: { address },
          reply: { replica: address, response: answer as PeerResponse<Q> },
        }
      }),
    )
    return {
      replies: all.flatMap(({ reply }) => reply ?? []),
      others: all.map(({ view }) => view),
    }
  }

  /** Asks the replica that decides the leases. Returns undefined if it gives no response. Never rejects. */
  async askLeader<Q extends keyof Replies>(
    question: Q,
    about: About<Q>,
  ): Promise<PeerResponse<Q> | undefined> {
    const address = this.#replica.leaderAddress
    if (address === undefined) return undefined
    const { answer } = await this.#ask(address, question, about, DONE_WITHIN_MS)
    return answer as PeerResponse<Q> | undefined
  }

  async close(): Promise<void> {
    await this.#agent.close()
  }

  async #ask(
    address: string,
    question: keyof Replies,
    about: unknown,
    withinMs: number,
  ): Promise<{ answer?: unknown; trouble?: string }> {
    // The request outlives the wait. Aborting it would close the connection, and a distant replica
    // responds in time only on one that is open already.
    const signal = AbortSignal.timeout(DONE_WITHIN_MS)
    let timer: NodeJS.Timeout | undefined
    const silence = new Promise<{ trouble: string }>((resolve) => {
      timer = setTimeout(() => {
        this.#silent.set(address, performance.now() + LEFT_ALONE_MS)
        resolve({ trouble: SILENT })
      }, withinMs)
    })
    try {
      // Before it can ask, it may have to wait for the store, which has the key.
      return await Promise.race([silence, this.#exchange(address, question, about, signal)])
    } catch (error) {
      if (error instanceof StoreError) return { trouble: NO_KEY }
      return { trouble: `cannot be reached (${error instanceof Error ? error.message : 'no reason'})` } // prettier-ignore
    } finally {
      clearTimeout(timer)
    }
  }

  async #exchange(
    address: string,
    question: keyof Replies,
    about: unknown,
    signal: AbortSignal,
  ): Promise<{ answer?: unknown; trouble?: string }> {
    const path = `${PEER_REQUEST_PATH}${question}`
    const body = JSON.stringify(about)
    const [id, digest] = [newId(), digestOf(body)]
    const proof = await this.#seals.prove(signedValues(path, id, address, digest), 'question')
    const response = await this.#agent.request(address, {
      method: 'POST',
      path,
      headers: {
        'Content-Type': 'application/json',
        [PEER_REQUEST_HEADER]: `${id}~${digest}~${proof}`,
      },
      body,
      signal,
    })
    const text = await response.body.text()
    const sealed = String(response.headers[PEER_REQUEST_HEADER])
    const isProven = await this.#seals.isProven(sealed, [id, digestOf(text)], 'answer')
    if (response.statusCode !== 200 || !isProven) return { trouble: STRANGER }
    return JSON.parse(text) as { answer?: unknown; trouble?: string }
  }
}

const SILENT = 'does not respond'
const NO_ADDRESS = 'has no known address; set advertise in its configuration'
const NO_KEY = 'cannot be queried, because the store that holds the signing key does not respond'
const STRANGER =
  'rejects peer requests, or is not a replica; check that its advertise setting names its own data port, and that the clocks agree'
