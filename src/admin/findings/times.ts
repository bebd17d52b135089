/**
 * Findings about `responseTimeout` and `settle`. Pure.
 *
 * Each recorded write is judged by the route that it would have now. So evidence stays when a route is added, renamed
 * or enforced, and ends when the limit is raised above it.
 */
import { groupBy, maxBy } from '../../base/lists.ts'
import type { SettleRule } from '../../base/settle.ts'
import { settleRuleOf } from '../../config/settle.ts'
import { resolveExample } from '../../routing/example.ts'
import { unmatchedMode } from '../../routing/modes.ts'
import { DAY_MS, NO_ROUTE, type Example, type SlowWrite } from '../../telemetry/records/types.ts'
import { isoTime, routeRecords, showExample, type Recorded } from './evidence.ts'
import type { Finding, TimeLimit } from './finding.ts'

interface Limits {
  readonly route: string
  readonly settle: SettleRule
}

export function* judgeTimes(evidence: Recorded): Iterable<Finding> {
  const records = routeRecords(evidence)
  const { responseTimeoutMs } = evidence.config.upstream

  const timeouts = withLimits(
    evidence,
    records.flatMap(({ timeout }) => timeout ?? []),
  ).filter(({ settle, limitMs }) => !settle.isConfigured && limitMs >= responseTimeoutMs)
  for (const writes of groupBy(timeouts, ({ route }) => route))
    yield timeLimit(
      'response_timeout',
      maxBy(writes, ({ at }) => at),
      responseTimeoutMs,
    )

  const slow = withLimits(
    evidence,
    records.flatMap(({ slowest }) => slowest),
  ).filter(({ settle, durationMs }) => settle.isConfigured && durationMs > settle.afterEndMs)
  for (const writes of groupBy(slow, ({ route }) => route)) {
    const slowest = maxBy(writes, ({ durationMs }) => durationMs)
    yield timeLimit('settle_too_short', slowest, slowest.settle.afterEndMs)
  }

  const unfinished = withLimits(
    evidence,
    records.flatMap((record) => record.unfinished),
  ).filter(({ settle, status }) => !settle.isConfigured && settle.statuses.includes(status))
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

/** The writes of the last day that are fenced, or will be once the proxy enforces. */
function withLimits<T extends { readonly example: Example; readonly at: number }>(
  evidence: Recorded,
  writes: readonly T[],
): (T & Limits)[] {
  return writes
    .filter(({ at }) => evidence.now - at < DAY_MS)
    .flatMap((write) => {
      const limits = findLimits(evidence, write.example)
      return limits === undefined ? [] : { ...write, ...limits }
    })
}

function findLimits({ config, routes }: Recorded, example: Example): Limits | undefined {
  const resolution = resolveExample(routes, example)
  if (resolution.kind === 'read') return undefined
  if (resolution.kind === 'unmatched') {
    const isObserved = unmatchedMode(config) === 'observe'
    return isObserved ? { route: NO_ROUTE, settle: settleRuleOf(config) } : undefined
  }
  const { route } = resolution
  if (route === undefined || route.config.mode === 'pass') return undefined
  return { route: route.label, settle: settleRuleOf(config, route.config) }
}
