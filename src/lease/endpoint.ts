import { withoutOrigin } from '../http/target.ts'
import type {
  LeaseEndpoint,
  LeaseEndpointSettings,
  LeaseEndpointDependencies,
} from './dependencies.ts'
import type { LeaseRoutes } from './routes.ts'

/** Whether a client asks for the service at its default path. Used when leases are off. */
export function asksForLease(method: string, target: string): boolean {
  return (method === 'POST' || method === 'DELETE') && isBelow('/_fencing', target)
}

function isBelow(prefix: string, target: string): boolean {
  const path = withoutOrigin(target)
  if (!path.startsWith(prefix)) return false
  const next = path[prefix.length]
  return next === undefined || next === '/' || next === '?'
}

/** The routes are loaded by `ready`, so that a proxy without leases does without them. */
export function createLeaseEndpoint(
  dependencies: LeaseEndpointDependencies,
  settings: LeaseEndpointSettings,
): LeaseEndpoint {
  const { leases, relay } = dependencies
  let routes: LeaseRoutes | undefined
  return {
    async ready() {
      const { createLeaseRoutes } = await import('./routes.ts')
      routes = await createLeaseRoutes(dependencies, settings)
    },
    covers: (target) => isBelow(settings.prefix, target),
    async handle(req, res, requestId) {
      if (routes === undefined) throw new Error('the lease door was not ready')
      await routes.handle(req, res, requestId)
    },
    stop() {
      leases.stop()
      void relay?.close()
    },
    async close() {
      this.stop()
      await routes?.close()
    },
  }
}
