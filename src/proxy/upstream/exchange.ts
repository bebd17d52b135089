import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import type { Outcome } from '../../base/outcome.ts'
import type { Framing } from '../../http/framing.ts'
import type { Upload } from './upload.ts'

/**
 * The contract between the proxy and what carries its exchanges with the backend. Its core is that
 * each exchange says exactly once how it ended. The barrier relies on that.
 */

/** A request to the backend, and whom to answer. */
export interface Outgoing {
  readonly req: IncomingMessage
  readonly res: ServerResponse
  /** The request target in origin-form, as it came. */
  readonly path: string
  readonly framing: Framing
  /** The body, if it is sent in parts. */
  readonly upload: Upload | undefined
  /**
   * The header fields for the backend, names and values in turn, without hop-by-hop fields and
   * framing. The forwarder owns the array and may change it.
   */
  readonly headers: string[]
  /** The fields that the proxy adds to the answer, names and values in turn. */
  readonly responseHeaders: readonly string[]
  /**
   * If the client leaves after the whole request was sent, a write continues, because the barrier
   * has to know when it ends. A read is broken off.
   */
  readonly isWrite: boolean
  /** For an upgrade: the client's connection, and what arrived behind the head of the request. */
  readonly upgrade: { readonly socket: Socket; readonly head: Buffer } | undefined
  /**
   * Whether this proxy may still send the write. It is asked right before the head leaves and before
   * each part of the body. If it says no, the exchange is cut off. Undefined if nobody else can take
   * the scope over unnoticed: for reads, and if no other proxy shares the store.
   */
  readonly mayContinue: (() => boolean) | undefined
  /**
   * What a takeover does to an upload that has begun. `abort`, the default, ends it at once. With
   * `finish`, the upload and its response have `responseTimeout` from then on. Tunnels always abort.
   */
  readonly onTakeover?: 'abort' | 'finish' | undefined
}

export interface Exchange {
  /**
   * Resolves when the exchange is over, whether or not the client stayed. Never rejects. If the
   * backend's response had not begun by then, the client still needs an answer.
   */
  readonly ended: Promise<Outcome>
  /**
   * Makes room for a newer owner that waits. A request that is not sent whole is cut off at once,
   * unless `onTakeover` lets it finish. Otherwise the response is read as fast as the upstream sends
   * it, for `responseTimeout` at most.
   */
  overtake(): void
  /**
   * Breaks the exchange off at once, even if the request was sent whole, because the proxy can no
   * longer say that it is in order. An upgraded connection is closed.
   */
  cut(): void
  /** When it gives up, by `performance.now()`, if the backend stays silent. Undefined if nothing limits it. */
  readonly endsBy?: number | undefined
  /**
   * When bytes from the client were last handed to the upstream connection, by `performance.now()`.
   * Undefined if none were. It keeps its value after the exchange has ended.
   */
  readonly lastSentAt?: number | undefined
}

/** Carries exchanges. The tests replace it with one that is known to be wrong. */
export interface Forwarder {
  send(outgoing: Outgoing): Exchange
  /** Breaks off every exchange and closes every connection. */
  close(): Promise<void>
}

export interface ForwardSettings {
  /** Origin of the backend: `http://host:port`. */
  readonly url: string
  /** The Unix socket that leads to the backend, if there is one. Then `url` is only a name. */
  readonly socketPath: string | undefined
  /** Undefined for the defaults: the system's authorities, no certificate, the name in `url`. */
  readonly tls: UpstreamTls | undefined
  readonly responseTimeoutMs: number
  readonly clientTimeoutMs: number
  /** Connections for writes. */
  readonly maxConnections: number
  /** Connections for reads. */
  readonly maxReads: number
  /** Connections that belong to one client connection each. */
  readonly maxPinnedConnections: number
  /** A connection that was idle for longer than this is not used again. */
  readonly keepAliveMs: number
}

/** The contents of PEM files, and the name that the backend's certificate must have. */
export interface UpstreamTls {
  readonly ca?: string
  readonly cert?: string
  readonly key?: string
  readonly serverName?: string
}
