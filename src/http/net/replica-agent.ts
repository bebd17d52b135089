import type { Agent, Dispatcher, buildConnector } from 'undici'
import type { ServerTls } from './certificate.ts'
import { toReplica } from './replica-tls.ts'

/** No replica sends more, but another server may have taken over a replica's address. */
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024

type Options = Omit<Dispatcher.DispatchOptions, 'origin'>

export interface ReplicaResponse {
  readonly status: number
  readonly headers: Dispatcher.ResponseData['headers']
  readonly body: Buffer
}

export interface ReplicaExchange {
  /** Resolves to undefined after `abort`. */
  readonly response: Promise<ReplicaResponse | undefined>
  /** Whether any byte of the request may have been sent. After `abort`, a false result is final. */
  isSent(): boolean
  /** Whether the response has begun to arrive. */
  hasBegun(): boolean
  abort(): void
}

/** Sends requests to the data ports of other replicas. */
export class ReplicaAgent {
  /** Loaded at startup, and only by proxies that have replicas. */
  readonly #undici = import('undici')
  #tls: buildConnector.BuildOptions = {}
  /** Replaced when the certificate changes. Open connections stay open. */
  #connect: buildConnector.connector | undefined
  #agent: Agent | undefined

  /** Uses the data port's certificate for TLS connections to other replicas. */
  useTls(tls: ServerTls): void {
    // Disable the TLS session cache. Its key is the server name, which is the same for all
    // replicas.
    this.#tls = { ...toReplica(tls), maxCachedSessions: 0 }
    this.#connect = undefined
  }

  /** `address` is the replica's advertised address: `host:port` or `https://host:port`. */
  async request(
    address: string,
    options: Omit<Dispatcher.RequestOptions, 'origin'>,
  ): Promise<Dispatcher.ResponseData> {
    return (await this.#open()).request({ ...options, origin: originOf(address) })
  }

  /**
   * Like `request`, for frequent small requests: it needs neither a stream nor an `AbortSignal`.
   */
  exchange(address: string, options: Options): ReplicaExchange {
    let head: Omit<ReplicaResponse, 'body'> | undefined
    let abort = (): void => undefined
    let isSent = false
    const response = new Promise<ReplicaResponse | undefined>((resolve, reject) => {
      const chunks: Buffer[] = []
      let controller: Dispatcher.DispatchController | undefined
      let isAborted = false
      abort = () => {
        isAborted = true
        resolve(undefined)
        controller?.abort(new Error('the request was aborted'))
      }
      const handler: Dispatcher.DispatchHandler = {
        onRequestStart(started) {
          controller = started
          if (isAborted) abort()
          else isSent = true
        },
        onResponseStart: (_, status, headers) => void (head = { status, headers }),
        onResponseData: (_, chunk) => void chunks.push(chunk),
        onResponseEnd: () => resolve(head && { ...head, body: Buffer.concat(chunks) }),
        onResponseError: (_, error) => reject(error),
      }
      this.#open()
        .then((agent) => agent.dispatch({ ...options, origin: originOf(address) }, handler))
        .catch(reject)
    })
    return { response, isSent: () => isSent, hasBegun: () => head !== undefined, abort }
  }

  async #open(): Promise<Agent> {
    const { Agent, buildConnector } = await this.#undici
    return (this.#agent ??= new Agent({
      connect: (...to) => (this.#connect ??= buildConnector(this.#tls))(...to),
      maxResponseSize: MAX_RESPONSE_BYTES,
    }))
  }

  /** Aborts pending requests. */
  async close(): Promise<void> {
    await this.#agent?.destroy()
  }
}

function originOf(address: string): string {
  return address.startsWith('https://') ? address : `http://${address}`
}
