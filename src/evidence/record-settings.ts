/**
 * Derives from a configuration what the records need: the modes of the routes, digests of the
 * settings, and the route that a recorded write would match. Pure.
 */
import { hash } from 'node:crypto'
import { formatUpstream, type Config, type Route } from '../config/config.ts'
import { settleRuleOf } from '../config/settle.ts'
import { resolveExample } from './routes/example.ts'
import { fencingModes, unmatchedMode } from '../core/routing/modes.ts'
import type { Routes } from '../core/routing/route.ts'
import type { RouteMatch, RecordSettings } from './records/reclassify.ts'
import { modeOfOtherRoutes } from './records/route-record.ts'
import { NO_ROUTE, OTHER_ROUTES, type Example } from './records/types.ts'

/** Such as `/**` and `/{tenant}/**`. */
const CATCH_ALL = /^(?:\/(?:\*|\{\w+\}))*\/(?:\*\*|\{\w+\*\*\})$/

export function createRecordSettings(config: Config, routes: Routes): RecordSettings {
  const fencing = fencingModes(config)
  const passing = new Set(config.routes.flatMap(({ path, mode }) => (mode === 'pass' ? path : [])))
  const digest = digestSettings(config, config.routes)
  return {
    upstream: formatUpstream(config),
    digest,
    digestOf({ route, isPass }) {
      if (route === OTHER_ROUTES) return digest
      const own = config.routes.filter(
        ({ path, mode }) => path === route && isPass === (mode === 'pass'),
      )
      return digestSettings(config, own) + (route === NO_ROUTE ? unmatchedMode(config) : '')
    },
    clientsDigest: digestOf(config.clients ?? null),
    leasesDigest: digestOf(config.leases ?? null),
    catchAll: new Set(config.routes.map(({ path }) => path).filter((path) => CATCH_ALL.test(path))),
    keepMs: config.history.keepMs,
    responseTimeoutMs: config.upstream.responseTimeoutMs,
    settle: settleRuleOf(config),
    tokenHeader: config.token.header.toLowerCase(),
    modeOf({ route, isPass }) {
      if (route === NO_ROUTE) return unmatchedMode(config)
      if (route === OTHER_ROUTES) return modeOfOtherRoutes(config.routes, isPass)
      if (isPass) return passing.has(route) ? 'pass' : undefined
      return fencing.get(route)
    },
    match: (example) => match(config, routes, example),
  }
}

/** The digest ignores these keys of a route, because they do not decide whether a write works. */
const IGNORED = { settle: 0, settleAfter: 0, onTakeover: 0, staleStatus: 0 }

function digestSettings(config: Config, routes: readonly Route[]): string {
  const { upstream, token, leases } = config
  return digestOf([
    formatUpstream(config),
    upstream.host,
    token.header,
    token.max?.toString(),
    leases !== undefined,
    routes.map((route) => Object.entries({ ...route, ...IGNORED }).sort()),
  ])
}

function digestOf(value: object | null): string {
  return hash('sha256', JSON.stringify(value), 'base64url').slice(0, 16)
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
