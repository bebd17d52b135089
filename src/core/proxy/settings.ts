import type { Naming } from '../../model/scope-naming.ts'
import type { Config } from '../../config/config.ts'
import type { Cors } from '../../http/cors.ts'
import type { Permissions } from '../../http/permissions.ts'
import type { Routes } from '../routing/route.ts'
import type { UpstreamClient } from './forward.ts'
import type { Planner } from './plan.ts'

/**
 * The part of the settings snapshot that the request path reads. A request keeps the snapshot with
 * which it was planned.
 */
export interface ProxySettings {
  readonly config: Config
  readonly planner: Planner
  readonly announced: Naming
  readonly routes: Pick<Routes, 'checkLooseNames'>
  readonly upstream: UpstreamClient
  /** Which clients may own which scopes. Undefined if everybody may own every scope. */
  readonly permissions: Permissions | undefined
  readonly cors: Cors | undefined
}
