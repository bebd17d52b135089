/** Judges whether the recent writes mostly work: those of each route, replica and declared name. */
import { groupBy, maxBy, sumBy, unique } from '../../../base/lists.ts'
import { longestWaitMs } from '../../../config/settle.ts'
import {
  NO_ROUTE,
  RECENT_WRITES,
  STALE,
  TRANSIENT,
  WORKED,
} from '../../../evidence/records/types.ts'
import { REFUSING } from '../../../model/condition-kinds.ts'
import { inSequence, lookAt } from '../../remedies/advice.ts'
import { remedyFor } from '../../remedies/remedies.ts'
import { remedyUnrouted } from '../../remedies/routes.ts'
import type { Overview } from '../../views.ts'
import { ago, counted, listNames, readable, sentence, thousands } from '../../words.ts'
import {
  completePart,
  countedWrites,
  currentWrites,
  inOrder,
  laterThan,
  writesByName,
  type CountedWrite,
} from '../counted-writes.ts'
import { isoTime, isRecent, latest, routeRecords, sendersOf, type Recorded } from '../evidence.ts'
import type { ApiFailing, Finding, WritesRefused } from '../finding.ts'
import { hasWorkedSince } from '../present.ts'
import {
  factsOf,
  FAILURES_IN_A_ROW,
  failsFromStart,
  hasLasted,
  isOngoing,
  REFUSALS_IN_A_ROW,
  streakOf,
} from '../streaks.ts'
import {
  atReplica,
  lastScopes,
  nameFailure,
  nameRoute,
  nameWriters,
  sayIfOutdated,
  withScopes,
  type Described,
} from '../wording.ts'

/**
 * Up to this many failures near a success are ordinary. This many successes in a row show that a
 * route has recovered.
 */
export const HANDFUL = 5

type Writes = readonly CountedWrite[]

/** Recent writes that do not mostly work. */
interface Trouble {
  readonly recent: Writes
  /** The latest result that needs action, or else the most frequent one. */
  readonly reason: string
  readonly needsAction: boolean
  readonly isOutdated?: true
}

type Failing = ApiFailing | WritesRefused

export function judgeRecentWrites(evidence: Recorded): Finding[] {
  const routes = countedWrites(evidence)
  const troubles = judgeRoutes(routes, evidence)
  const isApiBlamed = troubles.some(({ reason }) => isOfApi(reason))
  const failingRoutes = new Set(troubles.flatMap(failingRoutesOf))
  return [
    ...troubles.map((trouble) => toFinding(trouble, evidence)),
    ...(isApiBlamed ? [] : judgeRejections(evidence)),
    ...judgeNames(writesByName(routes.flat(), evidence), failingRoutes, evidence),
  ]
}

/**
 * Warns if the API rejects observed writes, and no write has succeeded recently. The API may then
 * be rejecting everything that comes through the proxy. `judgeRoutes` misses that: it ignores
 * rejected writes without a token, because scanners send such writes.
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

function judgeRoutes(routes: readonly Writes[], evidence: Recorded): Trouble[] {
  const all = inOrder(currentWrites(routes.flat()))
  const troubles = routes.flatMap(
    (writes) =>
      judgeRoute(currentWrites(writes), all, evidence) ?? findOutdated(writes, evidence) ?? [],
  )
  // A failing API may get only a few writes on each route, so all routes are also judged together.
  const ofApi = findTrouble(
    all.filter((one) => hasWorked(one) || isOfApi(one.result)),
    evidence,
  )
  const failing = ofApi?.needsAction === true ? routesOf(ofApi.recent) : []
  if (ofApi === undefined || failing.length < 2) return troubles
  // The finding speaks of "the last N writes" to these routes, so it must count their refusals too.
  const { since } = streakOf(ofApi.recent)
  const refused = all
    .filter(({ result }) => result !== WORKED && !isOfApi(result))
    .filter(({ route, until }) => failing.includes(route) && until >= since)
  const others = troubles.flatMap((one) => {
    if (!isOfApi(one.reason) || !failing.includes(one.recent[0]?.route ?? '')) return one
    const rest = findTrouble(
      one.recent.filter(({ result }) => !isOfApi(result)),
      evidence,
    )
    return rest?.needsAction === true ? { ...rest, recent: one.recent } : []
  })
  return [{ ...ofApi, recent: [...ofApi.recent, ...laterThan(refused, since)] }, ...others]
}

/** Warns of each declared name whose writes fail on a route that works. */
function* judgeNames(
  names: ReadonlyMap<string, Writes>,
  failingRoutes: ReadonlySet<string>,
  evidence: Recorded,
): Iterable<Failing> {
  const listed = new Set(evidence.config.routes.flatMap(({ declare = [] }) => declare))
  for (const [name, writes] of names) {
    const trouble = findTrouble(currentWrites(writes), evidence) ?? findOutdated(writes, evidence)
    if (trouble === undefined || failingRoutesOf(trouble).every((one) => failingRoutes.has(one)))
      continue
    const finding = toFinding({ ...trouble, needsAction: false }, evidence, name)
    // A name from a pattern may be used only once, so that no success follows an ordinary failure.
    if (finding.count > HANDFUL || listed.has(name)) yield finding
  }
}

function judgeRoute(writes: Writes, all: Writes, evidence: Recorded): Trouble | undefined {
  if (hasRecovered(writes)) return undefined
  const trouble = findTrouble(writes, evidence)
  if (trouble?.needsAction !== true) return findFailingReplica(writes, evidence) ?? trouble
  // A write without a route cannot work. So only a later success on some route suggests that its
  // sender was corrected.
  const { until } = streakOf(trouble.recent)
  const mayBeCorrected =
    writes[0]?.route === NO_ROUTE &&
    !isOngoing(until, evidence.now) &&
    all.some((one) => hasWorked(one) && one.until > until)
  return { ...trouble, needsAction: !mayBeCorrected }
}

/**
 * Finds the failures from before a change of the settings. The change may have been the remedy, so
 * they need no action, and one success ends them.
 */
function findOutdated(writes: Writes, evidence: Recorded): Trouble | undefined {
  const trouble = findTrouble(writes.slice(Math.max(0, writes.findLastIndex(hasWorked))), evidence)
  return trouble && { ...trouble, needsAction: false, isOutdated: true }
}

/** Finds a replica whose writes kept failing while those of another replica worked. */
function findFailingReplica(writes: Writes, evidence: Recorded): Trouble | undefined {
  return groupBy(writes, ({ replica = '' }) => replica)
    .map((own) => findTrouble(own, evidence))
    .find((trouble) => {
      if (trouble?.needsAction !== true) return false
      const { since, until } = streakOf(trouble.recent)
      return writes.some((one) => hasWorked(one) && one.until > since && one.until < until)
    })
}

function findTrouble(all: Writes, evidence: Recorded): Trouble | undefined {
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
  const unbroken = isUnbroken ? sincePause(inARow) : []
  const classes = groupBy(unbroken, ({ result }) => classOf(result))
  // Report the latest cause, because the remedy for an earlier one may have been applied already.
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

/** Drops the failures that had expired before the next one came. */
function sincePause(failed: Writes): Writes {
  const start = failed.findLastIndex(
    ({ since }, i) => !isRecent(failed[i - 1]?.until ?? since, since),
  )
  return failed.slice(Math.max(0, start))
}

/**
 * Drops the writes before the last recovery, so that their failures do not add up with later ones.
 */
function sinceRecovery(writes: Writes): Writes {
  const start = writes.findLastIndex((_, i) => hasRecovered(writes.slice(i, i + HANDFUL)))
  return writes.slice(Math.max(0, start))
}

function hasRecovered(writes: Writes): boolean {
  return writes.length >= HANDFUL && writes.slice(-HANDFUL).every(hasWorked)
}

/**
 * `inARow` are the failures since the last success. `failed` are those of them that belong to one
 * class (see `classOf`).
 */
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
  // Failed connections count towards the outage. A 5xx ends `api_unreachable`, as any response
  // does, but it does not end the outage.
  const unsent = inARow.filter((one) => one.result === 'unreachable' && one.until <= streak.until)
  const outage = streakOf([...unsent, ...failed])
  const kind = classOf(failed[0].result)
  switch (kind) {
    // Stale writes need no action here, because the scope's owner may be writing at a replica that
    // was not asked. If the mark is wrong, `mark_too_high` needs action.
    case 'stale':
    // `api_unreachable` reports this result, and also takes later reads into account.
    case 'unreachable':
      return false
    case 'busy':
      return goesOn && streak.until - streak.since > longestWaitMs(config)
    case 'unavailable':
      return goesOn
    case 'outage':
      return hasLasted(outage) || failsFromStart(outage, evidence)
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

function toFinding(trouble: Trouble, evidence: Recorded, name?: string): Failing {
  const { reason, needsAction } = trouble
  const recent = statedWrites(trouble)
  const failed = recent.filter((one) => !hasWorked(one))
  const { count, since, until } = streakOf(failed)
  const replicas = unique(recent.map(({ replica }) => replica))
  const isOfOneReplica = evidence.reports.length > 1 && replicas.length === 1
  const routes = routesOf(failed)
  const suffix = name === undefined ? '' : underName(name)
  const facts = {
    severity: needsAction ? 'action' : 'warning',
    count,
    writes: countOf(recent),
    since: isoTime(since),
    until: isoTime(until),
    reason,
    reasons: countReasons(failed),
    ...(name !== undefined && { name }),
    ...(trouble.isOutdated && { isOutdated: true }),
    ...(isOfOneReplica &&
      (replicas[0] === undefined ? { isLocal: true } : { replica: replicas[0] })),
  } as const
  if (isOfApi(reason))
    return { kind: 'writes_failing', routes: routes.map((route) => route + suffix), ...facts }
  const [route = NO_ROUTE] = routes
  const groups = routeRecords(evidence)
    .flatMap(({ rows }) => rows)
    .filter((group) => group.route === route && group.handling === 'refused')
    .filter((group) => group.reason === reason && group.until >= since)
    .filter(({ example }) => route !== NO_ROUTE || example.hasToken)
  // A group can mix several names. So find the group of this name's last write by its time.
  const ofName = groups.filter((group) => name !== undefined && group.until === until)
  const hold = maxBy(groups, (group) => group.until)?.hold
  return {
    kind: 'writes_refused',
    route: route + suffix,
    ...(hold !== undefined && { hold }),
    ...sendersOf(ofName.length > 0 ? ofName : groups),
    ...facts,
  }
}

/**
 * The writes that a finding counts. Prefers `completePart`, so that the counts fit the stated
 * period, unless that part lacks the reason or one of the failing routes.
 */
function statedWrites({ recent, reason }: Trouble): Writes {
  const complete = completePart(recent)
  const hasReason = complete.some(({ result }) => result === reason)
  return hasReason &&
    failingRoutesOf({ recent: complete }).length === failingRoutesOf({ recent }).length
    ? complete
    : recent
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

function failingRoutesOf({ recent }: Pick<Trouble, 'recent'>): string[] {
  return routesOf(recent.filter((one) => !hasWorked(one)))
}

function hasWorked({ result }: CountedWrite): boolean {
  return result === WORKED
}

function countOf(writes: Writes): number {
  return sumBy(writes, ({ count }) => count)
}

export function describeFailing(finding: ApiFailing, overview: Overview, now: number): Described {
  const { routes, reason, name, since } = finding
  // Writes under other names work, so the API does not reject the `Host` header.
  const cause = name !== undefined && Number(reason) > 0 ? 'api_error' : reason
  const where =
    routes.length > 3 ? counted(routes.length, 'route') : listNames(routes.map(nameRoute))
  const described = {
    title: `${nameWrites(finding)} ${reason === 'unreachable' ? 'have failed' : 'fail'} at the API.`,
    text: describeCounts(finding, `to ${where}`, now),
    detail: describeEnd(finding),
    advice: remedyFor(cause, { overview }),
  }
  if (name !== undefined)
    return { ...described, advice: inSequence([...described.advice, lookAt(name)]) }
  const scopes = lastScopes(overview, routes, (one) => one.reason === reason && one.at >= since)
  return withScopes(described, scopes)
}

/**
 * Until the API responds again, `api_unreachable` says more than this finding. A finding about one
 * name stays, because `api_unreachable` does not say whose writes have failed.
 */
export function repeatsUnreachable({ reason, name }: ApiFailing, other: Finding): boolean {
  return reason === 'unreachable' && name === undefined && other.kind === 'api_unreachable'
}

export function describeRefused(
  finding: WritesRefused,
  overview: Overview,
  now: number,
): Described {
  const { reason, hold, count, writes = count, name } = finding
  const route = name === undefined ? finding.route : finding.route.replace(underName(name), '')
  const isExplained = reason === 'stale' && overview.findings.some(blamesMark)
  const isOver =
    TRANSIENT.has(reason) && name === undefined && hasWorkedSince(overview, finding.until, route)
  const which = route === NO_ROUTE ? 'with a token and no route' : `to ${nameRoute(route)}`
  const refused = count < writes ? 'are often refused' : 'are refused'
  const who = nameWriters(finding)
  // If only a few writes have no route, their URL is probably wrong. The `no_route` note suggests a
  // route for them.
  const advice =
    reason === 'unmatched' && finding.severity === 'action'
      ? remedyUnrouted(who, overview)
      : remedyFor(reason, { who, route, hold, overview })
  return {
    title: `${nameWrites(finding)} ${TRANSIENT.has(reason) ? 'were told to try again' : refused}.`,
    text: describeCounts(finding, which, now),
    detail: describeEnd(finding),
    advice: isExplained || isOver ? [] : advice,
  }
}

export function repeatsStore({ reason }: WritesRefused, other: Finding): boolean {
  const { kind, severity } = other
  const isOfStore =
    kind === 'condition'
      ? REFUSING.has(other.code)
      : kind === 'store_failing' || kind === 'marks_lost'
  return reason === 'unavailable' && isOfStore && severity === 'action'
}

/**
 * Whether this finding blames a mark or the floor for stale writes. It then gives the remedy, and
 * the senders are not at fault.
 */
function blamesMark({ kind, severity }: Finding): boolean {
  return severity === 'action' && (kind === 'below_floor' || kind === 'mark_too_high')
}

function describeEnd({ isOutdated }: Failing): string {
  return isOutdated === true
    ? 'This finding ends with the next successful write, or expires.'
    : 'This finding ends after five successful writes in a row, or sooner.'
}

/** The suffix of the route in a finding about one name. */
function underName(name: string): string {
  return ` under the name ${name}`
}

function nameWrites({ name }: Failing): string {
  return name === undefined ? 'Writes' : `The writes of ${readable(name)}`
}

/** `The last 200 writes to /jobs were stale, most recently 1 s ago.` */
function describeCounts(finding: Failing, where: string, now: number): string {
  const { count, until, reason, writes = count, reasons, name } = finding
  const which = name === undefined ? where : 'under that name'
  const hold = 'hold' in finding ? finding.hold : undefined
  const describe = (result: string, count: number) =>
    nameFailure(result === reason ? (hold ?? result) : result, count)
  const say = (counts: string) =>
    sentence(`${atReplica(finding)}${counts} ${ago(until, now)}`) + sayIfOutdated(finding)
  const isAlike = count === writes && (writes === 1 || reasons?.length === 1)
  const when = writes === 1 ? '' : ' most recently'
  if (isAlike && reason === 'unmatched' && name === undefined)
    return say(
      `${thousands(count)} write${count === 1 ? '' : 's'} with a token matched no route,${when}`,
    )
  if (writes === 1) return say(`the last write ${which} ${describe(reason, 1)},`)
  const last = `the last ${thousands(writes)} writes ${which}`
  if (isAlike) return say(`${last} ${describe(reason, count)},${when}`)
  const share =
    count === writes
      ? `none of ${last} has worked`
      : `${thousands(count)} of ${last} have not worked`
  // A finding without `reasons` gives only the reason of the last failure.
  if (reasons === undefined) return say(`${share}: the last ${describe(reason, 1)},`)
  const others = sumBy(reasons.slice(MAX_REASONS), (one) => one.count)
  const parts = [
    ...reasons
      .slice(0, MAX_REASONS)
      .map((one) => `${thousands(one.count)} ${describe(one.reason, one.count)}`),
    ...(others > 0 ? [`${thousands(others)} failed otherwise`] : []),
  ]
  return say(`${share}: ${listNames(parts)}, most recently`)
}

const MAX_REASONS = 4
