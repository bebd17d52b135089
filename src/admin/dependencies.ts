import type { Clock } from '../base/clock.ts'
import type { Conditions } from '../model/conditions.ts'
import type { Log } from '../base/log.ts'
import type { Config } from '../config/config.ts'
import type { Replica } from '../core/fence/replica/replica.ts'
import type { Pruner } from './pruner.ts'
import type { LeasableScopes } from '../core/routing/leasable.ts'
import type { Routes } from '../core/routing/route.ts'
import type { Store } from '../core/store/store.ts'
import type { Metrics } from '../telemetry/metrics.ts'
import type { Replicas } from './peers/client.ts'
import type { LastingFailures } from './queries/lasting.ts'
import type { Invocation } from './queries/launch.ts'
import type { Marks } from './queries/marks.ts'
import type { Reloaded } from '../explain/views.ts'

export interface AdminDependencies extends Replicas {
  readonly config: () => Config
  readonly routes: () => Routes
  readonly invocation: Invocation | undefined
  readonly store: Store
  /** When the store was created, as ISO 8601. Undefined unless this process created it. */
  readonly storeCreatedAt: () => string | undefined
  readonly replica: Replica
  /** The scopes that the routes can produce, or allow in `declare`. */
  readonly leasable: LeasableScopes
  readonly pruner: Pruner
  readonly metrics: Metrics
  readonly log: Log
  readonly conditions: Conditions
  readonly clock: Clock
  readonly stopping: () => boolean
  /** Whether the proxy is stopping, and load balancers should send it no more requests. */
  readonly unready: () => boolean
  /** Whether the data port accepts connections. */
  readonly listening: () => boolean
  /** Reloads the configuration, as SIGHUP does. */
  readonly reload: (() => Promise<Reloaded>) | undefined
}

/** The dependencies, and the state that all requests share. */
export interface AdminContext extends AdminDependencies {
  readonly marks: Marks
  readonly failures: LastingFailures
}
