/** Findings about the API: whether the proxy reaches it, and whether the waits fit its writes. */
import { formatDuration } from '../../../base/duration.ts'
import { groupBy, maxBy } from '../../../base/lists.ts'
import { announcesWork, type SettleRule } from '../../../model/settle.ts'
import { adviseOnSettle } from '../../../model/settle-advice.ts'
import { settleRuleOf } from '../../../config/settle.ts'
import { unmatchedMode } from '../../../core/routing/modes.ts'
import { NO_ROUTE, type Example, type RouteRecord } from '../../../evidence/records/types.ts'
import { inSequence } from '../../remedies/advice.ts'
import { remedyFor } from '../../remedies/remedies.ts'
import { adviseOnFirstResponding, PASS_IT } from '../../scope/unending.ts'
import type { Overview, WriteView } from '../../views.ts'
import { ago, countOf, duration, readable, sentence } from '../../words.ts'
import { currentRoute } from '../current-route.ts'
import { isoTime, isRecent, latest, routeRecords, showExample, type Recorded } from '../evidence.ts'
import type { ApiFailing, Finding, SettleNotConfigured, TimeLimit } from '../finding.ts'
import { factsOf, failsFromStart, hasLasted, RESTART_MS, streakOf } from '../streaks.ts'
import { atReplica, nameRequest, nameRoute, nameWriter, type Described } from '../wording.ts'

export function* judgeUnreachable(evidence: Recorded): Iterable<Finding> {
  const { reports, now } = evidence
  for (const { replica, records } of reports) {
    const outage = records.unreachable
    if (outage === undefined || !isRecent(outage.until, now)) continue
    const alike = reports
      .map((other) => other.records)
      .filter(({ upstream }) => upstream === records.upstream)
    const lastResponseAt = latest(alike.map(({ respondedAt }) => respondedAt))
    // The same address may lead to another API at each replica, so a response there does not end a
    // current outage.
    const isCurrent = hasLasted(outage) && now - outage.until < RESTART_MS
    if (!isCurrent && lastResponseAt > outage.until) continue
    const writes = alike
      .flatMap(({ routes }) => routes.flatMap(({ recent }) => recent.counted))
      .filter(({ result, until }) => result === 'unreachable' && until >= lastResponseAt)
    const failsEveryWrite = failsFromStart(streakOf(writes), evidence)
    const severity = hasLasted(outage) || failsEveryWrite ? 'action' : 'warning'
    yield { kind: 'api_unreachable', severity, replica, routes: [], ...factsOf(outage) }
  }
}

export function describeUnreachable(
  finding: ApiFailing,
  overview: Overview,
  now: number,
): Described {
  const { severity, count, until, reason, replica } = finding
  const { upstream, replicas } = overview
  const where = atReplica({ replica, isLocal: replicas.length > 0 })
  // Each replica may have an API of its own.
  const api =
    replica !== undefined || reason.includes(upstream) ? '' : ` to ${readable(upstream, 100)}`
  return {
    title: severity === 'action' ? 'The API cannot be reached.' : 'The API could not be reached.',
    text: `${where}${countOf(count, 'request')} could not connect${api}, the last ${ago(until, now)}. ${sentence(readable(reason, 300))}`,
    advice: remedyFor('no_connection'),
  }
}

interface Limits {
  readonly route: string
  readonly settle: SettleRule
}

/**
 * Judges each recorded write by the route that it would match now. So a finding stays when a route
 * is added, renamed or enforced, and ends when the limit is raised above the write's duration.
 */
export function* judgeTimes(evidence: Recorded): Iterable<Finding> {
  yield* judgeDurations(evidence)
  const unfinished = withLimits(evidence, (record) => record.unfinished).filter(
    ({ settle, status }) => !settle.isConfigured && announcesWork(status, settle),
  )
  for (const writes of groupBy(unfinished, ({ route, status }) => `${status} ${route}`)) {
    const { route, status, at } = maxBy(writes, (write) => write.at)
    yield { kind: 'settle_not_configured', severity: 'note', route, status, at: isoTime(at) }
  }
}

/** One finding for each route: the slowest of its writes that have timed out or taken too long. */
function* judgeDurations(evidence: Recorded): Iterable<TimeLimit> {
  const { responseTimeoutMs: limitMs } = evidence.config.upstream
  const timeouts = withLimits(evidence, ({ timeout }) =>
    timeout === undefined ? [] : [timeout],
  ).filter((write) => write.limitMs >= limitMs)
  // A write does not time out while the API sends a byte now and then.
  const slow = withLimits(evidence, ({ slowest, overdue }) => [...slowest, ...overdue]).filter(
    ({ durationMs }) => durationMs > limitMs,
  )
  for (const writes of groupBy([...timeouts, ...slow], ({ route }) => route)) {
    const newestFirst = writes.sort((a, b) => b.at - a.at)
    const { route, example, at, durationMs } = maxBy(newestFirst, (write) => write.durationMs)
    yield {
      kind: 'response_timeout',
      severity: 'action',
      route,
      example: showExample(example),
      at: isoTime(at),
      durationMs,
      limitMs,
    }
  }
}

/**
 * Adds the current route and its settle rule to each write of the last 26 hours. Keeps only the
 * writes that are fenced, or will be once the proxy enforces.
 */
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
  const { config } = evidence
  const route = currentRoute(example, record, evidence)
  if (route === undefined)
    return unmatchedMode(config) === 'observe'
      ? { route: NO_ROUTE, settle: settleRuleOf(config) }
      : undefined
  if (route.mode === 'pass') return undefined
  if (route.missingToken === 'pass' && !example.hasToken) return undefined
  return { route: route.path, settle: settleRuleOf(config, route) }
}

export function describeTimeLimit(
  { example, at, durationMs, limitMs }: TimeLimit,
  { busy }: Overview,
  now: number,
): Described {
  const write = `${nameRequest(example)} from ${nameWriter(example)}`
  const took = duration(Math.max(durationMs, limitMs), 'exact')
  const isSame = ({ method, path }: WriteView) => method === example.method && path === example.path
  return {
    title: 'A write has outlasted responseTimeout.',
    text: `${write} was still open after responseTimeout (${formatDuration(limitMs)}), ${ago(at, now)}. It took ${took} or more.`,
    detail:
      "After a crash or a broken connection, such a write can land after a newer owner's. This finding ends when the limit is higher, or 26 hours after the last such write.",
    advice:
      adviseOnFirstResponding(busy, isSame) ??
      inSequence([
        { text: 'Check whether the API hangs, and read its log.' },
        { text: `If the request only reads, as a watch does, ${PASS_IT}.` },
        {
          text: 'If it writes, and can take this long, raise upstream.responseTimeout above the longest write.',
        },
      ]),
  }
}

export function describeUnfinished(
  { route, status, at }: SettleNotConfigured,
  { launch }: Overview,
  now: number,
): Described {
  // A route that comes from a flag or a variable cannot have settings.
  const isInFile = route.startsWith('/') && launch?.given === undefined
  const name = (setting: string) => (isInFile ? `the ${setting} of that route` : `fence.${setting}`)
  return {
    title: `New owners wait after each ${status}.`,
    // The remedy is part of the text, because the short status lists no advice for a note.
    text: `A write to ${nameRoute(route)} got that status ${ago(at, now)}, and no settle is set, so they wait until responseTimeout has passed. ${sentence(adviseOnSettle(status, name))}`,
    advice: [],
  }
}
