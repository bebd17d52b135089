/** The one rule that says whether the recent writes of a route mostly work. */
import { groupBy, maxBy, sumBy, unique } from '../../../base/lists.ts'
import { longestWaitMs } from '../../../config/settle.ts'
import { recentOf } from '../../records/recent.ts'
import { NO_ROUTE, RECENT_WRITES, STALE, TRANSIENT, WORKED } from '../../records/types.ts'
import { remedyFor } from '../../remedies/remedies.ts'
import { remedyUnrouted } from '../../remedies/routes.ts'
import type { Overview } from '../../views.ts'
import { ago, counted, listNames, readable, sentence, thousands } from '../../words.ts'
import {
  completePart,
  countedWrites,
  inOrder,
  laterThan,
  type CountedWrite,
} from '../counted-writes.ts'
import {
  isoTime,
  isRecent,
  latest,
  NAMED_SENDERS,
  routeRecords,
  writersOf,
  type Recorded,
} from '../evidence.ts'
import type { ApiFailing, Finding, WritesRefused } from '../finding.ts'
import {
  factsOf,
  FAILURES_IN_A_ROW,
  hasLasted,
  isFailingNow,
  isOngoing,
  REFUSALS_IN_A_ROW,
  streakOf,
} from '../streaks.ts'
import { atReplica, nameReason, nameRoute, nameWriters, type Described } from '../wording.ts'

/** So many failures beside a success are ordinary. So many successes in a row show that a route has recovered. */
export const HANDFUL = 5

type Writes = readonly CountedWrite[]

/** Recent writes that do not mostly work. */
interface Trouble {
  readonly recent: Writes
  /** The latest result that needs action, or else the most frequent one. */
  readonly reason: string
  readonly needsAction: boolean
}

export function judgeRecentWrites(evidence: Recorded): Finding[] {
  const findings = [...judgeRoutes(evidence)]
  const isApiBlamed = findings.some(({ kind }) => kind === 'writes_failing')
  return isApiBlamed ? findings : [...findings, ...judgeRejections(evidence)]
}

/**
 * An observed write without a token does not count against its route if the API rejects it, because scanners send
 * such writes. But if no write has succeeded, the API may reject all that comes through the proxy.
 */
function* judgeRejections(evidence: Recorded): Iterable<Finding> {
  const { now } = evidence
  const records = routeRecords(evidence)
  const workedAt = latest(records.map(({ lastSuccessAt }) => lastSuccessAt))
  if (isRecent(workedAt, now)) return
  const rejected = records
    .flatMap(({ route, mode, rejections }) =>
      mode === 'observe' && rejections ? { route, ...rejections } : [],
    )
    .filter(({ until }) => isRecent(until, now))
  const last = maxBy(rejected, ({ until }) => until)
  if (last === undefined || isHandful(streakOf(rejected), workedAt)) return
  const facts = factsOf({ ...streakOf(rejected), reason: last.reason })
  const routes = unique(rejected.map(({ route }) => route))
  yield { kind: 'writes_failing', severity: 'warning', routes, ...facts }
}

export function* judgeRoutes(evidence: Recorded): Iterable<ApiFailing | WritesRefused> {
  const routes = countedWrites(evidence)
  const all = inOrder(routes.flat())
  // An API that fails every write may fail only a few on each route.
  const ofApi = findTrouble(
    all.filter((one) => hasWorked(one) || isOfApi(one.result)),
    evidence,
  )
  const isApiFailing = ofApi?.needsAction === true && routesOf(ofApi.recent).length > 1
  if (isApiFailing) yield toFinding(withRefusals(ofApi, all), evidence)
  const reported = new Set(isApiFailing ? ofApi.recent : [])
  for (const writes of routes) {
    const trouble = judgeRoute(writes, all, evidence)
    if (trouble === undefined) continue
    const isReported = isOfApi(trouble.reason) && trouble.recent.some((one) => reported.has(one))
    const unreported = isReported ? findRefusals(trouble.recent, evidence) : trouble
    if (unreported !== undefined) yield toFinding(unreported, evidence)
  }
}

/** A finding speaks of the last writes to its routes, so it counts those that were refused meanwhile, too. */
function withRefusals(ofApi: Trouble, all: Writes): Trouble {
  const routes = routesOf(ofApi.recent)
  const { since } = streakOf(ofApi.recent)
  const refused = all
    .filter((one) => !hasWorked(one) && !isOfApi(one.result))
    .filter(({ route, until }) => routes.includes(route) && until >= since)
  return { ...ofApi, recent: [...ofApi.recent, ...laterThan(refused, since)] }
}

/** Refusals that need action, among writes whose other failures are those of the API. */
function findRefusals(recent: Writes, evidence: Recorded): Trouble | undefined {
  const withoutApi = recent.filter(({ result }) => !isOfApi(result))
  const trouble = findTrouble(withoutApi, evidence)
  return trouble?.needsAction === true ? { ...trouble, recent } : undefined
}

function judgeRoute(writes: Writes, all: Writes, evidence: Recorded): Trouble | undefined {
  if (hasRecovered(writes)) return undefined
  const trouble = findTrouble(writes, evidence)
  if (trouble?.needsAction !== true) return findFailingReplica(writes, evidence) ?? trouble
  // No write without a route can work, so only those on the routes show that its sender was corrected.
  const { until } = streakOf(trouble.recent)
  const mayBeCorrected =
    writes[0]?.route === NO_ROUTE &&
    !isOngoing(until, evidence.now) &&
    all.some((one) => hasWorked(one) && one.until > until)
  return { ...trouble, needsAction: !mayBeCorrected }
}

/** A replica whose writes went on failing while those of another one worked. */
function findFailingReplica(writes: Writes, evidence: Recorded): Trouble | undefined {
  return groupBy(writes, ({ replica = '' }) => replica)
    .map((own) => findTrouble(own, evidence))
    .find((trouble) => {
      if (trouble?.needsAction !== true) return false
      const { since, until } = streakOf(trouble.recent)
      return writes.some((one) => hasWorked(one) && one.until > since && one.until < until)
    })
}

export function findTrouble(all: Writes, evidence: Recorded): Trouble | undefined {
  const writes = sinceRecovery(all)
  const current = writes.filter(({ until }) => isRecent(until, evidence.now))
  if (current.every(hasWorked)) return undefined
  const lastWorked = writes.findLastIndex(hasWorked)
  const workedAt = writes[lastWorked]?.until ?? 0
  const inARow = laterThan(writes.slice(lastWorked + 1), workedAt)
  const isUnbroken = countOf(inARow) > HANDFUL || !current.some(hasWorked)
  const recent = isUnbroken ? inARow : current.slice(-RECENT_WRITES)
  const failed = recent.filter((one) => !hasWorked(one))
  if (isHandful(streakOf(failed), workedAt) || 2 * countOf(failed) < countOf(recent))
    return undefined
  const unbroken = isUnbroken ? withoutEndedOutages(inARow, evidence) : []
  const classes = groupBy(unbroken, ({ result }) => classOf(result))
  // The remedy for an earlier cause may have been applied already.
  const urgent = maxBy(
    classes.filter((alike) => needsAction(alike, unbroken, lastWorked >= 0, evidence)),
    (alike) => streakOf(alike).until,
  )
  const [mostFrequent] = countReasons(urgent?.slice(-REFUSALS_IN_A_ROW) ?? failed)
  return mostFrequent && { recent, reason: mostFrequent.reason, needsAction: urgent !== undefined }
}

/** Whether these are only a few failures, and a write had worked not long before. */
function isHandful(
  { count, until }: Pick<CountedWrite, 'count' | 'until'>,
  workedAt: number,
): boolean {
  return count <= HANDFUL && isRecent(workedAt, until)
}

/** An outage of earlier days has not gone on, if the API has responded since, on any route. */
function withoutEndedOutages(failed: Writes, evidence: Recorded): Writes {
  const isOldOutage = ({ result, until }: CountedWrite) =>
    (OUTAGES.has(result) || result === 'unreachable') && !isRecent(until, evidence.now)
  if (!failed.some(isOldOutage)) return failed
  const records = routeRecords(evidence)
  const errors = records
    .flatMap((record) => recentOf(record).counted)
    .filter(({ result }) => Number(result) > 0 && !OUTAGES.has(result))
  const respondedAt = latest([
    ...records.map(({ lastSuccessAt }) => lastSuccessAt),
    ...errors.map(({ until }) => until),
  ])
  return failed.filter((one) => !isOldOutage(one) || one.until > respondedAt)
}

/** Failures from before a recovery must not add up with later ones. */
function sinceRecovery(writes: Writes): Writes {
  const start = writes.findLastIndex((_, i) => hasRecovered(writes.slice(i, i + HANDFUL)))
  return writes.slice(Math.max(0, start))
}

function hasRecovered(writes: Writes): boolean {
  return writes.length >= HANDFUL && writes.slice(-HANDFUL).every(hasWorked)
}

/** `failed` are those of one class among `inARow`, and no write has worked since the first of them. */
function needsAction(
  failed: readonly [CountedWrite, ...CountedWrite[]],
  inARow: Writes,
  hasEverWorked: boolean,
  evidence: Recorded,
): boolean {
  const { config, now } = evidence
  const streak = streakOf(failed)
  if (!isRecent(streak.until, now)) return false
  const areMany = streak.count >= REFUSALS_IN_A_ROW
  const goesOn = areMany && isOngoing(streak.until, now)
  // Any response ends `api_unreachable`, but a 5xx does not end the outage.
  const unsent = inARow.filter((one) => one.result === 'unreachable' && one.until <= streak.until)
  const outage = streakOf([...unsent, ...failed])
  const kind = classOf(failed[0].result)
  switch (kind) {
    // The scope's owner may write at a replica that was not asked. `mark_too_high` needs action if the mark is wrong.
    case 'stale':
    // `api_unreachable` has this result, and also knows of later reads.
    case 'unreachable':
      return false
    case 'busy':
      return goesOn && streak.until - streak.since > longestWaitMs(config)
    case 'unavailable':
      return goesOn
    case 'outage':
      return hasLasted(outage) || isFailingNow(outage, evidence)
    case 'error':
      return streak.count >= FAILURES_IN_A_ROW || hasLasted(outage)
    case 'resource':
      return areMany && !hasEverWorked
    case 'refusal':
      return areMany
    default:
      return kind satisfies never
  }
}

/** A restart of the API causes these. */
const OUTAGES: ReadonlySet<string> = new Set(['reset', 'timeout', '502', '503', '504'])

/** These statuses are about one resource. A job that works may get many of them. */
const OF_RESOURCE: ReadonlySet<string> = new Set(['404', '409', '410', '412'])

function classOf(result: string) {
  if (result === 'busy' || result === 'unavailable' || result === 'unreachable') return result
  if (STALE.has(result)) return 'stale'
  if (OUTAGES.has(result)) return 'outage'
  if (OF_RESOURCE.has(result)) return 'resource'
  return Number(result) >= 500 ? 'error' : 'refusal'
}

function isOfApi(result: string): boolean {
  return Number(result) > 0 || OUTAGES.has(result) || result === 'unreachable'
}

export function toFinding(trouble: Trouble, evidence: Recorded): ApiFailing | WritesRefused {
  const { reason, needsAction } = trouble
  const recent = statedWrites(trouble)
  const failed = recent.filter((one) => !hasWorked(one))
  const { count, since, until } = streakOf(failed)
  const replicas = unique(recent.map(({ replica }) => replica))
  const isOfOneReplica = evidence.reports.length > 1 && replicas.length === 1
  const routes = routesOf(failed)
  const facts = {
    severity: needsAction ? 'action' : 'warning',
    count,
    writes: countOf(recent),
    since: isoTime(since),
    until: isoTime(until),
    reason,
    reasons: countReasons(failed),
    ...(isOfOneReplica &&
      (replicas[0] === undefined ? { isLocal: true } : { replica: replicas[0] })),
  } as const
  if (isOfApi(reason)) return { kind: 'writes_failing', routes, ...facts }
  const [route = NO_ROUTE] = routes
  const groups = routeRecords(evidence)
    .flatMap(({ rows }) => rows)
    .filter((group) => group.route === route && group.handling === 'refused')
    .filter((group) => group.reason === reason && group.until >= since)
    .filter(({ example }) => route !== NO_ROUTE || example.hasToken)
  const senders = unique(groups.map(({ example }) => example.sender)).slice(0, NAMED_SENDERS)
  const writers = writersOf(groups).slice(0, NAMED_SENDERS)
  return { kind: 'writes_refused', route, senders, writers, ...facts }
}

/** The counts should fit the stated period, but not at the cost of the reason or of a failing route. */
function statedWrites({ recent, reason }: Trouble): Writes {
  const complete = completePart(recent)
  const failingRoutes = (writes: Writes) => routesOf(writes.filter((one) => !hasWorked(one))).length
  const hasReason = complete.some(({ result }) => result === reason)
  return hasReason && failingRoutes(complete) === failingRoutes(recent) ? complete : recent
}

/** The most frequent comes first. */
function countReasons(failed: Writes): { reason: string; count: number }[] {
  return groupBy(failed, ({ result }) => result)
    .map((same) => ({ reason: same[0].result, count: countOf(same) }))
    .sort((a, b) => b.count - a.count)
}

function routesOf(writes: Writes): string[] {
  return unique(writes.map(({ route }) => route))
}

function hasWorked({ result }: CountedWrite): boolean {
  return result === WORKED
}

function countOf(writes: Writes): number {
  return sumBy(writes, ({ count }) => count)
}

export function describeFailing(finding: ApiFailing, overview: Overview, now: number): Described {
  const { routes, reason, name } = finding
  // The API accepts the Host header of the other names.
  const cause = name !== undefined && Number(reason) > 0 ? 'api_error' : reason
  const where =
    routes.length > 3 ? counted(routes.length, 'route') : listNames(routes.map(nameRoute))
  return {
    title: `${nameWrites(finding)} ${reason === 'unreachable' ? 'have failed' : 'fail'} at the API.`,
    text: describeCounts(finding, `to ${where}`, now),
    detail: RECOVERY,
    advice: remedyFor(cause, { overview }),
  }
}

/** Until the API responds again, `api_unreachable` says more. It does not say which name has lost its writes. */
export function repeatsUnreachable({ reason, name }: ApiFailing, other: Finding): boolean {
  return reason === 'unreachable' && name === undefined && other.kind === 'api_unreachable'
}

export function describeRefused(
  finding: WritesRefused,
  overview: Overview,
  now: number,
): Described {
  const { reason, count, writes = count, name } = finding
  const route = name === undefined ? finding.route : finding.route.replace(underName(name), '')
  const isExplained = reason === 'stale' && overview.findings.some(blamesMark)
  const which = route === NO_ROUTE ? 'with a token and no route' : `to ${nameRoute(route)}`
  const refused = count < writes ? 'are often refused' : 'are refused'
  const who = nameWriters(finding)
  // A few writes without a route are more likely to have a wrong URL. The notes have the route for them.
  const advice =
    reason === 'unmatched' && finding.severity === 'action'
      ? remedyUnrouted(who, overview)
      : remedyFor(reason, { who, route, overview })
  return {
    title: `${nameWrites(finding)} ${TRANSIENT.has(reason) ? 'were told to try again' : refused}.`,
    text: describeCounts(finding, which, now),
    detail: RECOVERY,
    advice: isExplained ? [] : advice,
  }
}

export function repeatsStore({ reason }: WritesRefused, { kind, severity }: Finding): boolean {
  return reason === 'unavailable' && kind === 'store_failing' && severity === 'action'
}

/** These findings have the remedy for stale writes, and the senders are not to blame. */
function blamesMark({ kind, severity }: Finding): boolean {
  return severity === 'action' && (kind === 'below_floor' || kind === 'mark_too_high')
}

const RECOVERY = 'This finding ends after five successful writes in a row, or sooner.'

/** Follows the route in a finding about one name, so that a `status` of 0.4.0 does not blame the whole route. */
export function underName(name: string): string {
  return ` under the name ${name}`
}

function nameWrites({ name }: ApiFailing | WritesRefused): string {
  return name === undefined ? 'Writes' : `The writes of ${readable(name)}`
}

/** `The last 200 writes to /jobs were stale, most recently 1 s ago.` */
function describeCounts(finding: ApiFailing | WritesRefused, where: string, now: number): string {
  const { count, until, reason, writes = count, reasons, name } = finding
  const which = name === undefined ? where : 'under that name'
  const say = (counts: string) => sentence(`${atReplica(finding)}${counts} ${ago(until, now)}`)
  const isAlike = count === writes && (writes === 1 || reasons?.length === 1)
  const when = writes === 1 ? '' : ' most recently'
  if (isAlike && reason === 'unmatched' && name === undefined)
    return say(
      `${thousands(count)} write${count === 1 ? '' : 's'} with a token matched no route,${when}`,
    )
  if (writes === 1) return say(`the last write ${which} ${describeFailure(reason, 1)},`)
  const last = `the last ${thousands(writes)} writes ${which}`
  if (isAlike) return say(`${last} ${describeFailure(reason, count)},${when}`)
  const share =
    count === writes
      ? `none of ${last} has worked`
      : `${thousands(count)} of ${last} have not worked`
  // Of failures in a row, only the last reason is known.
  if (reasons === undefined) return say(`${share}: the last ${describeFailure(reason, 1)},`)
  const others = sumBy(reasons.slice(MAX_REASONS), (one) => one.count)
  const parts = [
    ...reasons
      .slice(0, MAX_REASONS)
      .map((one) => `${thousands(one.count)} ${describeFailure(one.reason, one.count)}`),
    ...(others > 0 ? [`${thousands(others)} failed otherwise`] : []),
  ]
  return say(`${share}: ${listNames(parts)}, most recently`)
}

const MAX_REASONS = 4

const FAILURES: ReadonlyMap<string, string> = new Map([
  ['reset', 'lost the connection to the API'],
  ['timeout', 'timed out'],
  ['unreachable', 'could not connect to the API'],
  ['missing', 'had no token'],
  ['malformed', 'had a malformed token'],
])

/** Completes "3 …". */
function describeFailure(reason: string, count: number): string {
  const were = count === 1 ? 'was' : 'were'
  if (reason === 'stale') return `${were} stale`
  if (reason === 'unmatched') return 'matched no route'
  if (Number(reason) > 0) return `got ${readable(reason)} from the API`
  return FAILURES.get(reason) ?? `${were} refused (${nameReason(reason)})`
}
