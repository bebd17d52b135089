import type { Token } from './token.ts'

/** Who sent a request, as the log shows it. */
export interface Client {
  /** Its IP address, `unix:`, or `unknown`. */
  readonly remote: string
  /** The identity in the certificate of the connection. If a proxy opened the connection, it is the proxy's. */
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
  /** A name in `Fencing-Token-Scope` that its route does not allow. It is the client's text, of any length. */
  readonly refusedName?: string | undefined
  /** This write has spent its token on a `repeat: once` route. */
  readonly once?: boolean
  /** The newer token that has taken the scope over. */
  readonly overtakenBy?: Token | undefined
  /** The issue floor has made it stale, so `overtakenBy` is nobody's token. */
  readonly isBelowFloor?: boolean
  /** It is observed, and was still open when a newer owner's write began. */
  readonly isOverlapped?: boolean
  /** Describes its sender on demand. */
  readonly sender?: (() => Sender) | undefined
  /** If the request has several scopes: its write in each. */
  readonly parts?: readonly WritePart[] | undefined
}

export interface WritePart extends WriteInfo {
  readonly scope: string
  readonly token: Token
}

/** Who sent a write, and what it was. */
export interface Sender extends Client {
  readonly requestId: string
  readonly method: string
  /** Without its query. */
  readonly path: string
}
