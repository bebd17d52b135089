/** What the records need to know of a configuration. Pure. */
import { hash } from 'node:crypto'
import { formatUpstream, type Config, type Route } from '../config/config.ts'
import { settleRuleOf } from '../config/settle.ts'
import { fencingModes, unmatchedMode } from '../core/routing/modes.ts'
import type { SettleRule } from '../model/settle.ts'
import { modeOfOtherRoutes } from './records/route-record.ts'
import { NO_ROUTE, OTHER_ROUTES, type Mode, type RouteKey } from './records/types.ts'

export interface RecordSettings {
  readonly upstream: string
  /**
   * A digest of the upstream, the routes and the source of the tokens. When it changes, earlier
   * successes prove nothing.
   */
  readonly digest: string
  /** A digest of the settings that decide whether the writes of this route work. */
  digestOf(route: RouteKey): string
  /** A digest of the settings that decide whether a request for a lease is valid. */
  readonly leasesDigest: string
  /** The labels of the routes that cover every path. */
  readonly catchAll: ReadonlySet<string>
  /** `history.keep`. No path, sender or name is kept for longer. */
  readonly keepMs: number
  readonly responseTimeoutMs: number
  /** The settle rule for writes without a route. */
  readonly settle: SettleRule
  /** In lower case. */
  readonly tokenHeader: string
  /** Undefined if there is no such route. */
  modeOf(route: RouteKey): Mode | undefined
}

/** Such as `/**` and `/{tenant}/**`. */
const CATCH_ALL = /^(?:\/(?:\*|\{\w+\}))*\/(?:\*\*|\{\w+\*\*\})$/

export function createRecordSettings(config: Config): RecordSettings {
  const fencing = fencingModes(config)
  const passing = new Set(config.routes.flatMap(({ path, mode }) => (mode === 'pass' ? path : [])))
  const catchAll = new Set(
    config.routes.map(({ path }) => path).filter((path) => CATCH_ALL.test(path)),
  )
  const digest = digestSettings(config, config.routes)
  const clients = config.clients === undefined ? '' : hashJson(config.clients)
  return {
    upstream: formatUpstream(config),
    digest,
    digestOf({ route, isPass }) {
      if (route === NO_ROUTE) return digest + unmatchedMode(config)
      if (route === OTHER_ROUTES) return digest + clients
      const isOwn = ({ path, mode }: Route) => path === route && isPass === (mode === 'pass')
      // An earlier route can take writes from this one.
      const earlier = config.routes.slice(0, Math.max(0, config.routes.findLastIndex(isOwn)))
      const taken =
        earlier.length === 0 ? '' : hashJson(earlier.map(({ path, methods }) => [path, methods]))
      return digestSettings(config, config.routes.filter(isOwn)) + taken + clients
    },
    leasesDigest: hashJson([digest, clients, config.leases]),
    catchAll,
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
  }
}

/** The digest ignores these keys of a route, because they do not decide whether a write works. */
const IGNORED = { settle: 0, settleAfter: 0, onTakeover: 0, staleStatus: 0 }

function digestSettings(config: Config, routes: readonly Route[]): string {
  const { upstream, token, leases } = config
  return hashJson([
    formatUpstream(config),
    upstream.host,
    token.header,
    token.max?.toString(),
    leases !== undefined,
    // `noSettleAfter` is ignored too. It is left out, so that stored digests stay valid.
    routes.map(({ noSettleAfter: _, ...route }) => Object.entries({ ...route, ...IGNORED }).sort()),
  ])
}

function hashJson(value: object): string {
  return hash('sha256', JSON.stringify(value), 'base64url').slice(0, 16)
}
