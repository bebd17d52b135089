import type { Agent, Dispatcher, buildConnector } from 'undici'
import type { ServerTls } from './certificate.ts'
import { toReplica } from './replica-tls.ts'

/** No replica sends more, but another server may have taken over its address. */
const MAX_RESPONSE_BYTES = 64 * 1024 * 1024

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
    // TLS sessions are cached by server name, which is the same for all replicas.
    this.#tls = { ...toReplica(tls), maxCachedSessions: 0 }
    this.#connect = undefined
  }

  /** `address` is the replica's advertised address: `host:port` or `https://host:port`. */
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

  /** Aborts pending requests. */
  async close(): Promise<void> {
    await this.#agent?.destroy()
  }
}
