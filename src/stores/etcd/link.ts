import { create, fromBinary, toBinary, type MessageInitShape } from '@bufbuild/protobuf'
import { ConnectError, createClient, type Client } from '@connectrpc/connect'
import { createGrpcTransport } from '@connectrpc/connect-node'
import type { Access } from './access.ts'
import { call } from './call.ts'
import { Http2Connection } from './http2.ts'
import { get, MISMATCH } from './txn.ts'
import {
  Auth,
  KV,
  Watch,
  TxnRequestSchema,
  TxnResponseSchema,
  type TxnResponse,
} from './etcd_pb.ts'
import { StoreError } from '../../core/store/store.ts'

export type Txn = MessageInitShape<typeof TxnRequestSchema>
export type Send = (request: Txn) => Promise<TxnResponse>

/** How many round trips a request gets on top of its time limit. A large one takes several. */
const ROUND_TRIPS = 4

/** A connection to one member, with its login. */
export class Link {
  readonly endpoint: string
  readonly watch: Client<typeof Watch>
  /** Resolves when the member serves requests. There is no time limit: `close` ends the wait. */
  readonly ready: Promise<void>
  readonly #kv: Client<typeof KV>
  readonly #connection: Http2Connection
  #token = ''
  /** The shortest round trip so far, so that time limits do not grow when a member slows down. */
  #roundTripMs = 0

  /** The user must be allowed to read the key `prefix`. */
  constructor(endpoint: string, access: Access, prefix: string) {
    this.endpoint = endpoint
    this.#connection = new Http2Connection(endpoint, access.tls)
    const transport = createGrpcTransport({
      baseUrl: endpoint,
      sessionManager: this.#connection,
      interceptors: [
        (next) => (request) => {
          if (this.#token !== '') request.header.set('token', this.#token)
          return next(request)
        },
      ],
    })
    this.#kv = createClient(KV, transport)
    this.watch = createClient(Watch, transport)
    this.ready = this.#open(createClient(Auth, transport), access, prefix)
  }

  get isOpen(): boolean {
    return this.#connection.isOpen
  }

  /** `timeoutMs` limits etcd's processing time. An allowance for network latency is added. */
  async txn(request: Txn, timeoutMs: number): Promise<TxnResponse> {
    const start = performance.now()
    // The header takes whole numbers only.
    const limit = Math.ceil(timeoutMs + ROUND_TRIPS * this.#roundTripMs)
    const message = toBinary(TxnRequestSchema, create(TxnRequestSchema, request))
    const stream = await this.#connection.request('POST', `/${KV.typeName}/Txn`, {
      'content-type': 'application/grpc+proto',
      te: 'trailers',
      'grpc-timeout': `${limit}m`,
      ...(this.#token !== '' && { token: this.#token }),
    })
    const response = fromBinary(TxnResponseSchema, await call(stream, message, limit), {
      readUnknownFields: false,
    })
    this.#roundTripMs = Math.min(this.#roundTripMs, performance.now() - start)
    const operations = (response.succeeded ? request.success : request.failure) ?? []
    const isPossible = response.succeeded || request.compare !== undefined
    if (isPossible && response.responses.length === operations.length) return response
    throw new StoreError(MISMATCH)
  }

  close(): void {
    this.#connection.close()
  }

  async #open(auth: Client<typeof Auth>, access: Access, prefix: string): Promise<void> {
    const start = performance.now()
    await this.#connection.ready
    // The handshakes take at least two round trips.
    this.#roundTripMs = (performance.now() - start) / 2
    this.#token = await logIn(auth, access)
    // Check that the member has a quorum, which a read needs just as a login does. A partitioned
    // member still accepts connections, and must not win against a slower one that works.
    if (this.#token === '' && access.endpoints.length > 1) {
      await this.#kv.txn({ success: [get(prefix)] })
    }
  }
}

/** Returns the auth token, or '' if no login is needed. */
async function logIn(auth: Client<typeof Auth>, { username, password }: Access): Promise<string> {
  if (username === '') return ''
  try {
    return (await auth.authenticate({ name: username, password })).token
  } catch (error) {
    if (ConnectError.from(error).rawMessage.includes('authentication is not enabled')) return ''
    throw error
  }
}
