import type { Sender } from '../base/sender.ts'
import type { Token } from '../base/token.ts'

/** One write, from its decision to its end. The proxy creates it; Fence and Barrier move it on. */
export class Write {
  readonly scope: string
  readonly token: Token
  /** The route's label, for metrics and logs. */
  readonly route: string
  /** The route takes each token once (`repeat: once`). */
  readonly once: boolean
  /** For the log. Called only for a line that is written. */
  readonly sender: (() => Sender) | undefined
  /** The client has left. If the write was not sent yet, it must not be. */
  left = false
  /** The newest token that has taken the scope over from this write. */
  overtakenBy: Token | undefined
  /** What carries the write to the backend, while it is being sent. */
  exchange: Carrier | undefined
  /** Newer owners wait this long if the exchange times out. For people to read. */
  settleMs: number | undefined
  /** When the exchange began. */
  sentAt = Infinity
  /** On a route that takes each token once: who has spent the token, if it was this write. */
  spentBy: string | undefined
  /** Changed by Barrier only. */
  place: Place = OUTSIDE

  constructor(scope: string, token: Token, route: string, once: boolean, sender?: () => Sender) {
    this.scope = scope
    this.token = token
    this.route = route
    this.once = once
    this.sender = sender
  }
}

/** What the barrier asks of an exchange with the backend. */
export interface Carrier {
  /** A newer owner waits. Called once. */
  overtake(): void
  /** The write may not go on, whatever has become of it. */
  cut(): void
  /** When it gives up, if the backend stays silent until then. Undefined if nothing limits it. */
  readonly endsBy?: number | undefined
}

export type Place =
  | { readonly at: 'outside' }
  | {
      readonly at: 'waiting'
      readonly since: number
      resolve?: (turn: WaitResult) => void
      cancel?: () => void
    }
  | { readonly at: 'sending' }

export const OUTSIDE: Place = { at: 'outside' }

/**
 * Why the wait ended: the write may be sent, or a newer token came, or time ran out, or its client left,
 * or this replica may not act any more.
 */
export type WaitResult = 'go' | 'stale' | 'busy' | 'left' | 'unavailable'
