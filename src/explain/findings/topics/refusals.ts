/** The writes that were refused, or would be if their route enforced. */
import { groupBy, maxBy, roundRobin, sumBy, unique } from '../../../base/lists.ts'
import { isReadOnly, readingWord } from '../../../model/methods.ts'
import { requestKey, senderKey } from '../../../evidence/records/passed.ts'
import { hasUnlisted, routeKey } from '../../../evidence/records/refusal-table.ts'
import {
  CHECK_FAILED,
  OVERLAPPED,
  STALE,
  TRANSIENT,
  type Example,
  type Mode,
  type RefusalGroup,
} from '../../../evidence/records/types.ts'
import type { Advice } from '../../remedies/advice.ts'
import { remedyFor } from '../../remedies/remedies.ts'
import { askIfReads, remedyNoRoute } from '../../remedies/routes.ts'
import { MAX_SUGGESTIONS } from '../../suggest/draft.ts'
import { suggestPassing } from '../../suggest/reads.ts'
import { suggestRoutes } from '../../suggest/suggest.ts'
import type { Overview } from '../../views.ts'
import { ago, countOf, listFirst } from '../../words.ts'
import { addedRoute, groupsWithModes, worksOnAddedRoute } from '../current-route.ts'
import { isoTime, isRecent, lastTimes, sendersOf, showExample, type Evidence } from '../evidence.ts'
import type {
  Finding,
  NoRoute,
  PossibleRead,
  Refusals,
  Severity,
  WriteExample,
} from '../finding.ts'
import { hasWorkedSince } from '../present.ts'
import {
  lastScopes,
  nameReason,
  nameRequest,
  nameRoute,
  nameWriter,
  nameWriters,
  withScopes,
  type Described,
} from '../wording.ts'
import { withoutMisjudged } from '../wrong-marks.ts'

type Judged = RefusalGroup & {
  readonly severity: Severity
  /** Whether the same request has since come in a form that would pass, from any sender. */
  readonly hasPassed: boolean
  /** Whether the route that the writes lacked has been added since. */
  readonly hasRoute: boolean
}
type Alike = readonly [Judged, ...Judged[]]

export function* judgeRefusals(evidence: Evidence): Iterable<Finding> {
  const passedAt = lastTimes(evidence.reports.flatMap(({ records }) => records.passed))
  const groups = groupsWithModes(evidence)
    .filter(({ group }) => isRecent(group.until, evidence.now))
    .flatMap(({ group, mode }) => judgeGroup(group, mode, passedAt, evidence) ?? [])
  const keyOf = (group: Judged) =>
    [
      routeKey(group),
      group.reason,
      group.hold,
      group.handling,
      group.severity,
      group.hasRoute,
    ].join(' ')
  for (const alike of groupBy(withoutMisjudged(groups, evidence.stale), keyOf))
    yield alike[0].reason === 'unmatched' ? noRoute(alike, evidence) : refusals(alike, evidence)
}

/** Undefined if a later write contradicts the group, or the settings now let its writes pass. */
function judgeGroup(
  recorded: RefusalGroup,
  mode: Mode,
  passedAt: ReadonlyMap<string, number>,
  evidence: Evidence,
): Judged | undefined {
  const { handling, reason, example, until } = recorded
  const hasRoute = addedRoute(recorded, evidence) !== undefined
  if (handling === 'refused') {
    // `writes.ts` judges the writes that were really refused, and whether stale ones are expected.
    if (STALE.has(reason) || worksOnAddedRoute(recorded, evidence)) return undefined
    // A proxy with such a bug must not say that all is well.
    const severity = reason === CHECK_FAILED ? 'warning' : 'note'
    return { ...recorded, hasRoute, hasPassed: false, severity }
  }
  if (mode === 'pass' && !hasUnlisted(recorded) && (isCorrectable(recorded) || hasRoute))
    return undefined
  const group: RefusalGroup = { ...recorded, handling: mode === 'pass' ? 'passed' : 'observed' }
  // A later write may only have had a smaller body.
  const isCorrectedBy = (key: string) =>
    reason !== 'oversized' && isCorrectable(group) && (passedAt.get(key) ?? 0) > until
  const hasPassed = isCorrectedBy(requestKey(example))
  if (!hasUnlisted(group) && (hasRoute ? hasPassed : isCorrectedBy(senderKey(example))))
    return undefined
  const facts = { ...group, hasRoute, hasPassed }
  return { ...facts, severity: severityOf(facts, mode) }
}

/** A stale or overlapping write may have done harm, which no later write undoes. */
function isCorrectable({ handling, reason }: RefusalGroup): boolean {
  return handling === 'observed' && reason !== 'stale' && reason !== OVERLAPPED
}

/** Forwarded writes need action if observe mode still forwards them, and enforcing would refuse them. */
function severityOf(group: Omit<Judged, 'severity'>, mode: Mode): Severity {
  const { reason, example, hasRoute } = group
  // The write had a token, so its sender expects it to be fenced.
  if (mode === 'pass') return reason === 'unmatched' && example.hasToken ? 'warning' : 'note'
  if (mode === 'enforce' || TRANSIENT.has(reason)) return 'note'
  // Only the next such write can show whether it fits its new route.
  if (hasRoute && example.hasToken) return 'warning'
  // If the same request has since passed from another sender, a warning remains. That sender may be
  // the corrected job at a new address, or a different job.
  return group.hasPassed && !hasUnlisted(group) ? 'warning' : 'action'
}

/**
 * The reasons for which a request that only reads may be refused: it has no token, and its path
 * need not contain a scope.
 */
const OF_READERS: ReadonlySet<string> = new Set(['missing', 'ambiguous', 'unscoped'])

function refusals(groups: Alike, evidence: Evidence): Refusals {
  const [{ route, reason, hold }] = groups
  const kind =
    reason === 'stale'
      ? 'stale_forwarded'
      : reason === OVERLAPPED
        ? 'writes_overlapped'
        : 'refusals'
  const readingMethods = unique(groups.map(({ example }) => example.method)).filter(isReadOnly)
  // A request with a token but without a valid scope is a writer's mistake, not a read.
  const readers = groups.filter(({ example }) => reason !== 'unscoped' || !example.hasToken)
  const reads = OF_READERS.has(reason) ? findReads(readers, evidence) : []
  const uncorrected = isCorrectable(groups[0]) ? findUncorrected(groups) : undefined
  const held = hold !== undefined && { hold }
  return { kind, route, reason, ...held, readingMethods, reads, uncorrected, ...factsOf(groups) }
}

const MAX_UNCORRECTED = 20

function findUncorrected(groups: Alike): WriteExample[] {
  const open = groups.filter(({ hasPassed }) => !hasPassed)
  const distinct = groupBy(open, ({ example }) => `${example.sender}\n${requestKey(example)}`).map(
    ([group]) => group.example,
  )
  const programOf = ({ sender, userAgent }: Example) => `${sender}\n${userAgent}`
  // Alternate between the programs, so that one with many paths cannot hide the others.
  return roundRobin(groupBy(distinct, programOf).flat(), programOf)
    .slice(0, MAX_UNCORRECTED)
    .map((example) => showExample(example))
}

/**
 * Routes are suggested for at most this many groups, because verifying a suggestion blocks the
 * event loop. The other groups get suggestions once these have a route.
 */
const SUGGESTED_FOR = 60

function noRoute(groups: Alike, evidence: Evidence): NoRoute {
  const { config } = evidence
  const facts = {
    kind: 'no_route',
    hasTokens: groups.some(({ example }) => example.hasToken),
    ...factsOf(groups),
  } as const
  if (groups[0].hasRoute) return { ...facts, suggestions: [], hasRoute: true }
  // If there is no route yet, suggest routes for every request. Ask only later whether a request
  // just reads.
  const reads = config.routes.length > 0 ? findReads(groups, evidence) : []
  // A refused write without a token may be a scanner's, which must not change the workers' route.
  const ofWorkers = groups.filter(
    ({ handling, example }) => handling !== 'refused' || example.hasToken,
  )
  const examples = (ofWorkers.length > 0 ? ofWorkers : groups)
    .toSorted((a, b) => b.count - a.count)
    .slice(0, SUGGESTED_FOR)
    .map(({ example }) => example)
    .filter(({ method }) => !isReadOnly(method) || reads.every((read) => read.method !== method))
  const { routes, replacement, unroutable } = suggestRoutes(examples, config)
  const [first] = unroutable
  return {
    ...facts,
    suggestions: routes,
    replacement,
    isEnforcing: config.routes.some(({ mode }) => mode === 'enforce'),
    reads,
    unroutable: first && {
      method: first.write.method,
      path: first.write.path,
      detail: first.detail,
    },
  }
}

function findReads(
  groups: readonly RefusalGroup[],
  { config, routes, reports }: Evidence,
): PossibleRead[] {
  const withToken = new Set(reports.flatMap(({ records }) => records.readsWithToken))
  const reads = groups
    .map(({ example }) => ({ ...example, word: readingWord(example.method, example.path) }))
    .filter(({ word, isUpgrade }) => word !== undefined && !isUpgrade)
    .slice(0, SUGGESTED_FOR)
    .flatMap((example) => {
      const { method, path, word = '' } = example
      const suggestion = suggestPassing(
        example,
        example.hasToken || withToken.has(word),
        config,
        routes,
      )
      return suggestion === undefined ? [] : { method, path, suggestion }
    })
  return groupBy(reads, ({ suggestion }) => suggestion.route)
    .map(([first]) => first)
    .slice(0, MAX_SUGGESTIONS)
}

function factsOf(groups: Alike) {
  // Methods that only read have a remedy of their own.
  const writes = groups.filter(({ example }) => !isReadOnly(example.method))
  const named = writes.length > 0 ? writes : groups
  const { severity, handling, example } = writes[0] ?? groups[0]
  return {
    severity,
    handling,
    count: sumBy(groups, ({ count }) => count),
    until: isoTime(maxBy(groups, ({ until }) => until).until),
    ...sendersOf(named),
    example: showExample(example),
  }
}

export function describeUnordered(finding: Refusals, overview: Overview, now: number): Described {
  const { kind, severity, handling, route, reason, count, until } = finding
  const from = `to ${nameRoute(route)} from ${nameWriters(finding)}`
  const last = count === 1 ? ago(until, now) : `the last ${ago(until, now)}`
  const when = severity === 'note' && handling === 'observed' ? ' before the route enforced' : ''
  const advice = remedyFor('landed_late')
  const scopes = lastScopes(overview, [route], (one) => one.reason === reason)
  if (kind === 'stale_forwarded') {
    const text = `${countOf(count, 'stale write')} ${from} ${count === 1 ? 'was' : 'were'} forwarded, ${last}.`
    return withScopes({ title: `Stale writes were let through${when}.`, text, advice }, scopes)
  }
  const title = `Writes of two owners overlapped${when}.`
  const text = `${countOf(count, 'write')} ${from} had not ended when a newer owner's began, ${last}.`
  return withScopes(
    { title, text, detail: 'Enforcing holds the newer write back.', advice },
    scopes,
  )
}

/** Describes the writes only briefly, because the table of routes lists their details. */
export function describeListed(
  finding: Refusals | NoRoute,
  overview: Overview,
  now: number,
): Described {
  const { severity, handling, count, until } = finding
  const isUnrouted = finding.kind === 'no_route'
  if (isUnrouted && finding.hasRoute === true) return describeRouted(finding, overview, now)
  const writes = `${countOf(count, 'write')} ${isUnrouted ? 'without a route' : `to ${nameRoute(finding.route)}`}`
  const reason = isUnrouted ? '' : `: ${nameReason(finding.hold ?? finding.reason)}`
  const detail = `${count === 1 ? 'That' : 'The last'} was ${ago(until, now)}.`
  const advice = isUnrouted ? remedyNoRoute(finding, overview) : remedyRefusals(finding, overview)
  const say = (fate: string, text = '') => ({
    title: `${writes} ${fate}${reason}.`,
    text,
    detail,
    advice,
  })
  if (handling === 'refused') return say(count === 1 ? 'was refused' : 'were refused')
  if (handling === 'passed') {
    return severity === 'note'
      ? say('passed unfenced', 'The settings ask for that.')
      : say('passed unfenced', 'A token came with such a write, but no route compares it.')
  }
  return severity === 'note'
    ? say('would be refused now', 'The proxy did not enforce then.')
    : say('would be refused')
}

function describeRouted(finding: NoRoute, overview: Overview, now: number): Described {
  const { count, until, hasTokens, severity, example } = finding
  const context = { who: nameWriters(finding), request: nameRequest(example), overview }
  return {
    title: `${countOf(count, 'write')} had no route${hasTokens === true ? '' : ' and no token'}.`,
    text: `A route has been added since, but no such write is known to have passed.`,
    detail: `${count === 1 ? 'That' : 'The last'} was ${ago(until, now)}.`,
    advice: severity === 'action' ? remedyFor('missing', context) : [],
  }
}

function remedyRefusals(finding: Refusals, overview: Overview): Advice[] {
  const { handling, reason, hold, route, example, uncorrected, reads = [] } = finding
  if (handling === 'passed') return []
  if (TRANSIENT.has(reason) && hasWorkedSince(overview, finding.until, route)) return []
  const questions = askIfReads(finding, overview)
  if (questions.length > 0 && isReadOnly(example.method)) return questions
  if (uncorrected?.length === 0) return questions
  const who = uncorrected ? listFirst(uncorrected.map(nameWriter)) : nameWriters(finding)
  const request = nameRequest(uncorrected?.[0] ?? example)
  const remedies = remedyFor(reason, { who, request, route, hold, overview })
  const mayRead = reads.some((read) => nameRequest(read) === request)
  return mayRead ? [...questions, ...remedies] : [...remedies, ...questions]
}

/**
 * Whether a `writes_refused` finding already covers these writes and their remedy. It does not if
 * some of them may only read.
 */
export function repeatsRefused(finding: Refusals, other: Finding): boolean {
  const { handling, route, reason, reads = [] } = finding
  if (handling !== 'refused' || reads.length > 0 || other.kind !== 'writes_refused') return false
  return other.route === route && other.reason === reason && other.hold === finding.hold
}
