import type { Log } from '../base/log.ts'
import type { Seals } from '../fence/seal.ts'
import type { Clients } from '../http/client.ts'
import type { LeasableScopes } from '../routing/leasable.ts'
import type { History } from '../telemetry/history/history.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { ThrottledLog } from '../telemetry/throttled-log.ts'
import type { Leases } from './leases.ts'
import type { Relay } from './relay.ts'

export interface LeaseEndpointSettings {
  /** The path under which the service lies, such as `/_fencing`. */
  readonly prefix: string
  readonly minTtlMs: number
  readonly maxTtlMs: number
  readonly defaultTtlMs: number
  /** How long a request body may take to arrive. */
  readonly clientTimeoutMs: number
}

export interface LeaseEndpointDependencies {
  readonly leases: Leases
  readonly scopes: LeasableScopes
  /**
   * Resolves to false if writes may still be under way for which this scope had another name. Its lease has
   * to wait for them, too. The configuration may have been read again meanwhile.
   */
  readonly whenNamed: (scope: string) => Promise<boolean>
  readonly seals: Seals
  readonly clients: Clients
  readonly metrics: Metrics
  readonly log: Log
  readonly refusals: ThrottledLog
  readonly history: History
  /** For when another replica decides the leases. */
  readonly relay?: Relay | undefined
}
