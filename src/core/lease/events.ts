import type { FastifyRequest } from 'fastify'
import type { HoldCause } from '../../model/hold.ts'

/**
 * The events that the lease API reports to its observer, which decides nothing. Changes to the
 * leases themselves are reported through `LeaseEvents`.
 */
export interface LeaseApiEvents {
  /** The response to an acquire was sent. */
  acquireEnded(request: FastifyRequest, status: number): void
  /** An acquire has reached its client's own deadline. This replaces `acquireEnded` and `refused`. */
  tried(request: FastifyRequest): void
  /** A request of any kind got an error response. */
  refused(request: FastifyRequest, status: number): void
  /** A request is not permitted. `refused` follows for the same request. */
  forbidden(request: FastifyRequest, scope: string | undefined, detail: string | undefined): void
  /** Older writes have not ended in time for a grant. */
  timedOut(): void
  /** A hold has refused a grant. */
  held(cause: HoldCause): void
  renewalEnded(result: 'renewed' | 'over'): void
  /** A client has stopped waiting for a lease. See `WaitingClients`. */
  gaveUp(scope: string, holder: string, hasDisconnected: boolean): void
  leaderUnreachable(address: string, error: unknown): void
  /** A request has failed because of an unexpected error. */
  failed(error: unknown): void
}
