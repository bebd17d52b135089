import type { Token } from './token.ts'

/** Who sent a request, as the log shows it. */
export interface Client {
  /** Its IP address, `unix:`, or `unknown`. */
  readonly remote: string
  /**
   * The identity in the connection's client certificate. If another proxy opened the connection,
   * this is that proxy's identity.
   */
  readonly client: string | undefined
  /** The request's trace id. It comes from the client, and is not verified. */
  readonly traceId: string | undefined
}

/** What is known about a write so far. A `Write` has all of it. */
export interface WriteInfo {
  /** The route's label. */
  readonly route: string
  readonly scope?: string | undefined
  readonly token?: Token
  /**
   * A name in `Fencing-Token-Scope` that the route does not allow. It comes from the client, and
   * can have any length.
   */
  readonly refusedName?: string | undefined
  /** This write has spent its token on a `repeat: once` route. */
  readonly once?: boolean
  /** The newer token that has taken the scope over. */
  readonly overtakenBy?: Token | undefined
  /** The issue floor made the write stale, so `overtakenBy` is the floor, not an owner's token. */
  readonly isBelowFloor?: boolean
  /** The write is only observed, and was still open when a newer owner's write began. */
  readonly isOverlapped?: boolean
  /** When a fenced write's exchange began, by `performance.now()`. `Infinity` if it has not. */
  readonly sentAt?: number
  /** `settleMs` is how long newer owners wait after the end of a fenced write. */
  readonly request?: { readonly settleMs: number } | undefined
  /** Describes the write's sender on demand. */
  readonly sender?: (() => Sender) | undefined
  /** For a request with several scopes: one write for each scope. */
  readonly parts?: readonly WritePart[] | undefined
}

export interface WritePart extends WriteInfo {
  readonly scope: string
  readonly token: Token
}

/** Who sent a write, and with which request. */
export interface Sender extends Client {
  readonly requestId: string
  readonly method: string
  /** The path, without the query. */
  readonly path: string
}
