import type { Agent, Dispatcher, buildConnector } from 'undici'
import type { ServerTls } from './certificate.ts'
import { toReplica } from './replica-tls.ts'

/** No replica has more to say. Something else may listen at its address by now. */
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024

/** Sends requests to the data ports of other replicas. */
export class ReplicaAgent {
  /** Loaded at startup, and only by proxies that have replicas. */
  readonly #undici = import('undici')
  #tls: buildConnector.BuildOptions = {}
  /** Opens connections. Those that are open stay so when the certificate changes. */
  #connect: buildConnector.connector | undefined
  #agent: Agent | undefined

  /** Uses the certificate of the data port for connections to replicas that take TLS. */
  useTls(tls: ServerTls): void {
    // A session is kept by the name of the server, which is the same for all replicas.
    this.#tls = { ...toReplica(tls), maxCachedSessions: 0 }
    this.#connect = undefined
  }

  /** `address` is what the other replica says of itself: `host:port`, or `https://host:port`. */
  async request(
    address: string,
    options: Omit<Dispatcher.RequestOptions, 'origin'>,
  ): Promise<Dispatcher.ResponseData> {
    // In the bundle, a CommonJS package has only its default export.
    const { Agent, buildConnector } = (await this.#undici).default
    this.#agent ??= new Agent({
      connect: (...to) => (this.#connect ??= buildConnector(this.#tls))(...to),
      maxResponseSize: MAX_RESPONSE_BYTES,
    })
    const origin = address.startsWith('https://') ? address : `http://${address}`
    return this.#agent.request({ ...options, origin })
  }

  /** Breaks off what is under way. */
  async close(): Promise<void> {
    await this.#agent?.destroy()
  }
}
