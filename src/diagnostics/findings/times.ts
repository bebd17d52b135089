/**
 * Findings about `responseTimeout` and `settle`. Pure.
 *
 * Each recorded write is judged by the route that it would have now. So evidence stays when a route is added, renamed
 * or enforced, and ends when the limit is raised above it.
 */
import { groupBy, maxBy } from '../../base/lists.ts'
import {
  combineSettleRules,
  longestSettleMs,
  needsSettle,
  outlastsSettle,
  type SettleRule,
} from '../../base/settle.ts'
import type { Config, Route } from '../../config/config.ts'
import { settleRuleOf } from '../../config/settle.ts'
import { resolveExample } from '../routes/example.ts'
import { unmatchedMode } from '../../core/routing/modes.ts'
import type { Resolution } from '../../core/routing/route.ts'
import { NO_ROUTE, type Example, type RouteRecord, type SlowWrite } from '../records/types.ts'
import { isoTime, isRecent, routeRecords, showExample, type Recorded } from './evidence.ts'
import type { Finding, TimeLimit } from './finding.ts'

interface Limits {
  readonly route: string
  readonly settle: SettleRule
}

export function* judgeTimes(evidence: Recorded): Iterable<Finding> {
  const { responseTimeoutMs } = evidence.config.upstream

  const timeouts = withLimits(evidence, ({ timeout }) =>
    timeout === undefined ? [] : [timeout],
  ).filter(({ settle, limitMs }) => !settle.isConfigured && limitMs >= responseTimeoutMs)
  for (const writes of groupBy(timeouts, ({ route }) => route))
    yield timeLimit(
      'response_timeout',
      maxBy(writes, ({ at }) => at),
      responseTimeoutMs,
    )

  // A write that has timed out has often taken a little longer than its limit, too.
  const timedOut = new Set(timeouts.map(({ route }) => route))
  const slow = withLimits(evidence, ({ slowest, overdue }) => [...slowest, ...overdue])
    .filter(({ settle, durationMs }) => outlastsSettle(durationMs, settle))
    .filter(({ settle, route }) => settle.isConfigured || !timedOut.has(route))
  for (const writes of groupBy(slow, ({ route }) => route)) {
    const slowest = maxBy(writes, ({ durationMs }) => durationMs)
    const finding = timeLimit('settle_too_short', slowest, longestSettleMs(slowest.settle))
    yield slowest.settle.isConfigured ? finding : { ...finding, isDefault: true }
  }

  const unfinished = withLimits(evidence, (record) => record.unfinished).filter(
    ({ settle, status }) => needsSettle(status, settle),
  )
  for (const writes of groupBy(unfinished, ({ route, status }) => `${status} ${route}`)) {
    const { route, status, at } = maxBy(writes, (write) => write.at)
    yield { kind: 'settle_not_configured', severity: 'note', route, status, at: isoTime(at) }
  }
}

function timeLimit(kind: TimeLimit['kind'], write: SlowWrite & Limits, limitMs: number): TimeLimit {
  const { route, example, at, durationMs } = write
  return {
    kind,
    severity: 'action',
    route,
    example: showExample(example),
    at: isoTime(at),
    durationMs,
    limitMs,
  }
}

/** The writes of the last 26 hours that are fenced, or will be once the proxy enforces. */
function withLimits<T extends { readonly example: Example; readonly at: number }>(
  evidence: Recorded,
  writesOf: (record: RouteRecord) => readonly T[],
): (T & Limits)[] {
  return routeRecords(evidence).flatMap((record) =>
    writesOf(record)
      .filter(({ at }) => isRecent(at, evidence.now))
      .flatMap((write) => {
        const limits = findLimits(evidence, write.example, record)
        return limits === undefined ? [] : { ...write, ...limits }
      }),
  )
}

function findLimits(evidence: Recorded, example: Example, record: RouteRecord): Limits | undefined {
  const { config, routes } = evidence
  const resolution = resolveExample(routes, example)
  if (resolution.kind === 'unmatched' && unmatchedMode(config) === 'observe')
    return { route: NO_ROUTE, settle: settleRuleOf(config) }
  const route = routeOf(resolution) ?? recordedRoute(config, record)
  if (route === undefined || route.mode === 'pass') return undefined
  if (route.missingToken === 'pass' && !example.hasToken) return undefined
  const settle = settleRuleOf(config, route)
  const { destination: path } = example
  const other =
    path === undefined ? undefined : routeOf(resolveExample(routes, { ...example, path }))
  if (other === undefined || other.mode === 'pass') return { route: route.path, settle }
  return { route: route.path, settle: combineSettleRules(settle, settleRuleOf(config, other)) }
}

function routeOf(resolution: Resolution): Route | undefined {
  return resolution.kind === 'read' || resolution.kind === 'unmatched'
    ? undefined
    : resolution.route?.config
}

/** An example may have no route only because its path was cut, or its method was overridden. */
function recordedRoute({ routes }: Config, { route, isPass }: RouteRecord): Route | undefined {
  return isPass ? undefined : routes.find(({ path, mode }) => path === route && mode !== 'pass')
}
