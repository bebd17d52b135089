import type { UpstreamTls, Forwarder, ForwardSettings } from '../proxy/upstream/exchange.ts'
import type { Pins } from '../proxy/upstream/http1/pins.ts'
import { createTunnel } from '../proxy/upstream/http1/tunnel.ts'
import type { Config } from '../config/config.ts'
import { Proxy, type ProxyDependencies } from '../proxy/proxy.ts'
import type { Routes } from '../routing/route.ts'

/** What every revision shares, because it lives as long as the process. */
export interface SharedDependencies extends Omit<ProxyDependencies, Changing> {
  readonly pins: Pins
  createForwarder(settings: ForwardSettings): Forwarder
}

type Changing = 'routes' | 'unmatchedWrites' | 'tokenHeader' | 'forwarder' | 'tunnel' | 'waits'

/**
 * What a request meets that depends on the configuration. When this is read again, a new revision takes
 * the new requests, and the one before ends those that it has.
 */
class Revision {
  readonly proxy: Proxy
  readonly forwarder: Forwarder
  /** Carries upgraded connections. */
  readonly tunnel: Forwarder

  constructor(
    lasting: SharedDependencies,
    config: Config,
    routes: Routes,
    tls: UpstreamTls | undefined,
  ) {
    const { upstream, clientTimeoutMs, unmatchedWrites, token } = config
    const forwarding = { ...upstream, tls, clientTimeoutMs, pins: lasting.pins }
    this.forwarder = lasting.createForwarder(forwarding)
    this.tunnel = createTunnel(forwarding)
    const { forwarder, tunnel } = this
    const dependencies = { routes, unmatchedWrites, tokenHeader: token.header, forwarder, tunnel }
    this.proxy = new Proxy({ ...lasting, ...dependencies, waits: config })
  }

  async close(): Promise<void> {
    await Promise.all([this.forwarder.close(), this.tunnel.close()])
  }
}

type FromConfig = [config: Config, routes: Routes, tls: UpstreamTls | undefined]

/** The revision that takes new requests, and earlier ones that still have some under way. */
export class Revisions {
  readonly #lasting: SharedDependencies
  #current: Revision
  readonly #earlier = new Set<Revision>()
  /** For each reload whose timer still runs: its proxy and all later ones. */
  readonly #sinceReloads = new Set<Proxy[]>()

  constructor(lasting: SharedDependencies, ...config: FromConfig) {
    this.#lasting = lasting
    this.#current = new Revision(lasting, ...config)
  }

  /** See `Proxy.handle`. */
  readonly handle: Proxy['handle'] = (...request) => this.#current.proxy.handle(...request)

  /** Lets a new revision take the requests from now on. If this throws, everything stays as it was. */
  follow(...config: FromConfig): void {
    const before = this.#current
    this.#current = new Revision(this.#lasting, ...config)
    this.#earlier.add(before)
    void this.#retire(before)
    this.#cutUnfencedAfter(config[0].fence.takeoverTimeoutMs)
  }

  /**
   * An unfenced write has as long to end as a newer owner would wait for it, counted from the reload
   * since which it would be fenced. So this timer leaves alone what only a later reload fences.
   */
  #cutUnfencedAfter(ms: number): void {
    const since: Proxy[] = []
    this.#sinceReloads.add(since)
    for (const proxies of this.#sinceReloads) proxies.push(this.#current.proxy)
    const cut = () => {
      this.#sinceReloads.delete(since)
      for (const { proxy } of this.#earlier) proxy.cutUnfenced(since)
    }
    setTimeout(cut, ms).unref()
  }

  /** Refuses every new request. Resolves when those under way have ended. */
  async stop(): Promise<void> {
    // Upgraded connections would not end by themselves.
    for (const { tunnel } of this.#all) void tunnel.close()
    await Promise.all(this.#all.map(({ proxy }) => proxy.stop()))
  }

  /** Resolves when no request is under way. */
  async whenQuiet(): Promise<void> {
    await Promise.all(this.#all.map(({ proxy }) => proxy.whenQuiet()))
  }

  /** Breaks off what is under way, and closes every connection to the backend. */
  async close(): Promise<void> {
    await Promise.all(this.#all.map((revision) => revision.close()))
  }

  async #retire(revision: Revision): Promise<void> {
    await revision.proxy.retire(() => this.#current.proxy)
    await revision.close()
    this.#earlier.delete(revision)
  }

  get #all(): readonly Revision[] {
    return [...this.#earlier, this.#current]
  }
}
