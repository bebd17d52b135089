/** Invents a write with which a user can try a new proxy. Pure. */
import type { Config, Route } from '../../config/config.ts'
import type { LeasableScopes } from '../../core/routing/leasable.ts'
import type { Routes } from '../../core/routing/route.ts'
import { resolveExample } from '../../evidence/routes/example.ts'
import type { TrialWrite } from '../../explain/views.ts'

/** The least harmful first: an empty PUT erases a resource. */
const METHODS = ['POST', 'PATCH', 'PUT']

/** Values for the names in a pattern. */
const VALUES = ['1', '00000000-0000-0000-0000-000000000001']

/** There may be thousands of routes, and the page asks every second. */
const MAX_TRIED = 20

/** Returns only a write that the routes accept, and that needs no credential or certificate. */
export function findTrialWrite(
  config: Config,
  routes: Routes,
  leasable: LeasableScopes,
): TrialWrite | undefined {
  if ('path' in config.listen || config.tls !== undefined || config.clients !== undefined)
    return undefined
  for (const { method, path, value } of config.routes.slice(0, MAX_TRIED).flatMap(guessWrites)) {
    const resolved = resolveExample(routes, { method, path, isUpgrade: false })
    if (resolved.kind !== 'write') continue
    const [declared] = resolved.route.config.declare ?? []
    const scope = declared === undefined ? resolved.scope : leasable.find(fill(declared, value))
    if (scope !== undefined) return { method, path, scope, isDeclared: declared !== undefined }
  }
  return undefined
}

function guessWrites({ path }: Route) {
  return METHODS.flatMap((method) =>
    VALUES.map((value) => ({ method, value, path: encodeURI(fill(path, value)) || '/' })),
  )
}

function fill(pattern: string, value: string): string {
  return pattern.replace(/\/\*\*$/, '').replace(/\{[^}]*\}|\*/g, value)
}
