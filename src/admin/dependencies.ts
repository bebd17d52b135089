import type { Clock } from '../base/clock.ts'
import type { Conditions } from '../base/conditions.ts'
import type { Log } from '../base/log.ts'
import type { Replica } from '../core/fence/replica/replica.ts'
import type { Pruner } from './pruner.ts'
import type { LeasableScopes } from '../core/routing/leasable.ts'
import type { Store } from '../core/store/store.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { PeerClient } from './peers/client.ts'
import type { Replies } from './peers/local.ts'
import type { OverviewDependencies } from './queries/overview.ts'
import type { Reloaded } from '../diagnostics/views.ts'

export interface AdminDependencies extends Pick<
  OverviewDependencies,
  'config' | 'routes' | 'stopping' | 'invocation'
> {
  readonly store: Store
  readonly replica: Replica
  /** Handles queries at this replica. */
  readonly local: Replies
  /** The other replicas, if the store is shared. */
  readonly others: PeerClient | undefined
  /** The scopes that routes can make. */
  readonly leasable: LeasableScopes
  readonly pruner: Pruner
  readonly metrics: Metrics
  readonly log: Log
  readonly conditions: Conditions
  readonly clock: Clock
  /** Whether a stop wants load balancers to send nothing more. */
  readonly unready: () => boolean
  /** Whether the data port accepts connections. */
  readonly listening: () => boolean
  /** Reloads the configuration, as SIGHUP does. */
  readonly reload: (() => Promise<Reloaded>) | undefined
}
