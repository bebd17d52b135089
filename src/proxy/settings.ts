import type { Config } from '../config/config.ts'
import type { Cors } from '../http/cors.ts'
import type { Permissions } from '../http/permissions.ts'
import type { Resolution, Routes } from '../routing/route.ts'
import type { Upstream } from './forward.ts'
import type { Request } from './request.ts'
import type { TokenHeader } from './token-header.ts'

/** What the request path reads from the settings snapshot. A request keeps the one that routed it. */
export interface ProxySettings {
  readonly config: Config
  readonly routes: Routes
  readonly tokenHeader: TokenHeader
  readonly upstream: Upstream
  /** Undefined if everybody may own every scope. */
  readonly permissions: Permissions | undefined
  readonly cors: Cors | undefined
}

/** The route and the scope of a request under these settings. */
export function resolve({ routes }: ProxySettings, request: Request): Resolution {
  const { req, method, headers, upgrade } = request
  const target = req.url ?? ''
  return upgrade === undefined
    ? routes.resolve(method, target, headers)
    : routes.resolveUpgrade(target, headers)
}
