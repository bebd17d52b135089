import { createHash, randomBytes } from 'node:crypto'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { within, type Clock } from '../../base/clock.ts'
import { HistoryError } from '../../telemetry/history/history.ts'
import type { Endpoint, EndpointReport, EndpointRequest } from '../../http/endpoint.ts'
import { drop } from '../../http/net/drop.ts'
import type { Replica } from '../../fence/replica/replica.ts'
import type { Seals } from '../../fence/seal.ts'
import { StoreError } from '../../store/store.ts'
import type { Replies } from './local.ts'

/**
 * Answers questions of other replicas, at the data port. Operators ask any replica, and it asks the others.
 *
 * A question is a POST to `/_fencing/replicas/{question}` with this field: `ID~DIGEST~PROOF`. The proof is made
 * with the key that the replicas share. It covers the path, the id, the body's digest, and the address that is
 * asked, so that it is worth nothing elsewhere. The id begins with the time, and an order counts once. The answer
 * has a proof, too: the address may belong to somebody else by now.
 */
export const PEER_REQUEST_HEADER = 'fencing-replica'

export const PEER_REQUEST_PATH = '/_fencing/replicas/'

/** Clocks of replicas may differ by this. */
const VALID_MS = 5 * 60_000

/** A question has to be here whole within this time, and to be understood. */
const WITHIN_MS = 1_000

const QUESTIONS: readonly (keyof Replies)[] = ['find', 'read', 'history', 'recall', 'override']

export class PeerEndpoint implements Endpoint {
  readonly #seals: Seals
  readonly #replica: Pick<Replica, 'address'>
  readonly #replies: Replies
  readonly #clock: Clock
  readonly #seen: SeenIds

  constructor(seals: Seals, replica: Pick<Replica, 'address'>, replies: Replies, clock: Clock) {
    this.#seals = seals
    this.#replica = replica
    this.#replies = replies
    this.#clock = clock
    this.#seen = new SeenIds(clock)
  }

  covers({ headers }: EndpointRequest): boolean {
    return headers.has(PEER_REQUEST_HEADER)
  }

  async handle({ req, res }: EndpointRequest, report: EndpointReport): Promise<void> {
    if (await this.#respond(req, res)) report.count('answered')
    else report.reject('not-a-replica')
  }

  /** Returns false, without a response, if the request has no valid peer signature. */
  async #respond(req: IncomingMessage, res: ServerResponse): Promise<boolean> {
    const { method, url = '', headers } = req
    const [, id = '', digest = '', proof = ''] =
      HEADER.exec(String(headers[PEER_REQUEST_HEADER])) ?? []
    const question = QUESTIONS.find((one) => url === `${PEER_REQUEST_PATH}${one}`)
    if (method !== 'POST' || question === undefined || !isRecent(id)) return false
    const words = signedValues(url, id, this.#replica.address, digest)
    if (!(await this.#isProven(proof, words))) return false
    // Whoever can repeat any other question has seen it and its answer pass by. There may be thousands in a second.
    if (question === 'override' && !this.#seen.add(id)) return false

    const body = await this.#read(req)
    if (body === undefined || digestOf(body) !== digest) {
      drop(req.socket)
      return true
    }
    const response = await this.#reply(question, JSON.parse(body))
    const sealed = await this.#seals.prove([id, digestOf(response)], 'answer')
    res.writeHead(200, { 'Content-Type': 'application/json', [PEER_REQUEST_HEADER]: sealed })
    res.end(response)
    return true
  }

  async #isProven(proof: string, words: readonly string[]): Promise<boolean> {
    let isProven = false
    const checking = this.#seals
      .isProven(proof, words, 'question')
      .then((is) => void (isProven = is))
      .catch(ignoreFailure)
    // The store has the key, and may be away.
    await within(this.#clock, WITHIN_MS, checking)
    return isProven
  }

  async #read(req: IncomingMessage): Promise<string | undefined> {
    const chunks: Buffer[] = []
    let isWhole = false as boolean
    const reading = async () => {
      try {
        for await (const chunk of req) chunks.push(chunk as Buffer)
        isWhole = true
      } catch {
        // The other replica has given up.
      }
    }
    await within(this.#clock, WITHIN_MS, reading())
    return isWhole ? Buffer.concat(chunks).toString() : undefined
  }

  /** As JSON: `{ answer }`, or `{ trouble }` if there is none. */
  async #reply(question: keyof Replies, about: unknown): Promise<string> {
    // A replica says what it may ask, so its types hold.
    const reply = this.#replies[question].bind(this.#replies) as (about: unknown) => unknown
    try {
      return JSON.stringify({ answer: await reply(about) })
    } catch (error) {
      if (!(error instanceof HistoryError)) throw error
      return JSON.stringify({ trouble: error.message })
    }
  }
}

const HEADER = /^([0-9a-z]+\.[\w-]+)~([\w-]+)~([\w-]+)$/

export function newId(): string {
  return `${Date.now().toString(36)}.${randomBytes(12).toString('base64url')}`
}

function isRecent(id: string): boolean {
  return Math.abs(Date.now() - parseInt(id, 36)) <= VALID_MS
}

export function digestOf(body: string): string {
  return createHash('sha256').update(body).digest('base64url')
}

export function signedValues(
  url: string,
  id: string,
  address: string | undefined,
  digest: string,
): string[] {
  return [url, id, address ?? '', digest]
}

/** Remembers each id for longer than it is valid. Only operators give orders, so there are few. */
class SeenIds {
  readonly #clock: Clock
  #young = new Set<string>()
  #old = new Set<string>()
  #since = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Returns false if the id was there before. */
  add(id: string): boolean {
    const now = this.#clock.now()
    if (now - this.#since > 2 * VALID_MS) {
      this.#old = this.#young
      this.#young = new Set()
      this.#since = now
    }
    if (this.#young.has(id) || this.#old.has(id)) return false
    this.#young.add(id)
    return true
  }
}

function ignoreFailure(error: unknown): void {
  if (!(error instanceof StoreError)) throw error
}
