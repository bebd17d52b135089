/** Tells the records what a configuration makes of their routes and writes. Pure. */
import { formatUpstream, type Config } from '../config/config.ts'
import { resolveExample } from '../routing/example.ts'
import { fencingModes, unmatchedMode } from '../routing/modes.ts'
import type { Routes } from '../routing/route.ts'
import type { RouteMatch, RecordSettings } from '../telemetry/records/reclassify.ts'
import { OTHER_ROUTES } from '../telemetry/records/recorder.ts'
import { NO_ROUTE, type Example } from '../telemetry/records/types.ts'

export function createRecordSettings(config: Config, routes: Routes): RecordSettings {
  const fencing = fencingModes(config)
  const passing = new Set(config.routes.flatMap(({ path, mode }) => (mode === 'pass' ? path : [])))
  const observes = config.routes.some(({ mode }) => mode === 'observe')
  return {
    upstream: formatUpstream(config),
    responseTimeoutMs: config.upstream.responseTimeoutMs,
    tokenHeader: config.token.header.toLowerCase(),
    modeOf({ route, isPass }) {
      if (route === NO_ROUTE) return unmatchedMode(config)
      if (isPass) return route === OTHER_ROUTES || passing.has(route) ? 'pass' : undefined
      if (route === OTHER_ROUTES) return observes ? 'observe' : 'enforce'
      return fencing.get(route)
    },
    match: (example) => match(config, routes, example),
  }
}

function match(config: Config, routes: Routes, example: Example): RouteMatch | undefined {
  const resolution = resolveExample(routes, example)
  if (resolution.kind === 'read') return undefined
  if (resolution.kind === 'unmatched') {
    const passes = unmatchedMode(config) === 'pass' ? ['unmatched'] : []
    return { route: NO_ROUTE, isPass: false, reason: 'unmatched', passes }
  }
  const { mode, missingToken, missingScope } = resolution.route?.config ?? {}
  const isPass = mode === 'pass'
  // `unscoped` proves nothing here, because the example has no query and no headers.
  const isAmbiguous = resolution.kind === 'refused' && resolution.result === 'ambiguous'
  const lacksToken = !isPass && !example.hasToken
  return {
    route: resolution.route?.label ?? NO_ROUTE,
    isPass,
    reason: isAmbiguous ? 'ambiguous' : lacksToken ? 'missing' : undefined,
    passes: [
      ...(missingToken === 'pass' ? ['missing'] : []),
      ...(missingScope === 'pass' ? ['unscoped'] : []),
    ],
  }
}
