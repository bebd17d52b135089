/** What `status` must say of a ledger. Each claim has a premise, and a run fails if one never held. */
import type { Finding } from '../../../../src/explain/findings/finding.ts'
import { Evidence, MANY, SURELY_ENDED_MS } from './evidence.ts'
import {
  CATCH_ALL,
  hasApiFailed,
  isNamed,
  isOwners,
  isRefused,
  isStale,
  isTokenless,
  isWrite,
  NONE,
  TASKS,
  works,
  type Entry,
  type Ledger,
} from './ledger.ts'
import { DAY, HOUR, MINUTE, type View } from './site.ts'
import type { Step } from './steps.ts'

export const CLAIMS = {
  unproven: 'not calm before a write has worked with this upstream, or while a route observes',
  failing: 'not calm while the recent writes of a route mostly fail',
  failingStale: 'not calm while all recent writes of a route are stale',
  failingUnrouted: 'not calm while writes with a token have no route',
  failingYesterday: 'not calm for almost 26 hours after the writes of a route have mostly failed',
  neverWorked: 'not calm while a route is used, and none of its writes has worked',
  failingName: 'not calm while the recent writes of a name mostly fail',
  nameShown: 'a warning names it, if the writes of other names make its route work',
  apiFails: 'an API that goes on failing every write needs action',
  tokensMissing: 'a route by path that refuses every write for lack of a token needs action',
  tooSlow: 'a write that outlasted its limit needs action until the limit is raised',
  staleForwarded: 'a stale write that was forwarded needs action while its route observes',
  counts: 'the counts that a finding states are true',
  reasons: 'the reasons that a finding counts are true',
  lastWrites: 'a finding about the last writes of a route leaves out none of them',
  calm: 'calm while writes work',
  calmWithScanner: 'calm although a scanner is refused',
  calmWithFormerOwner: 'calm although a former owner is refused while the owner writes',
  calmAgain: 'calm after a handful of failures, or when newer writes contradict more',
  calmAfterRemedy: 'calm when writes have got their route, or the time that they need',
  calmWithNames: 'calm although a name has had a former owner, or failures that have ended',
  briefOutage: 'a failure of the API that has not gone on needs no action',
  ended: 'every finding from the records has ended 26 hours after its last evidence',
  listed: 'every request that is refused, or would be, is listed or counted',
  listedBeyondLimits: 'that also holds for over 100 paths or senders, and after a reload',
  invalidListed: 'every request that is not valid HTTP is counted',
  lostWork: 'the first line counts what was refused within 26 hours, apart from stale writes',
  allIsWell: '"All is well" only if nothing was refused within 26 hours, apart from stale writes',
  justFailed: '"All is well" only if no write has just failed at the API',
  refusedName: 'a name that was not allowed is shown for 26 hours, and no other is',
  totals: 'the totals are true',
  totalsKept: 'no total shrinks, also when its rows are gone',
  wouldRefuse: 'the advice to enforce counts every observed write that would be refused',
} as const

export type Claim = keyof typeof CLAIMS

/** What one replica has said after a step. */
export interface Look extends View {
  readonly step: Step
  readonly alerts: readonly string[]
  readonly ledger: Ledger
  readonly now: number
}

/** A claim whose premise holds, whether it is true, and the facts that it rests on. */
type Verdict = readonly [Claim, boolean, string]

/** Returns the first claim that is false. Adds those whose premise holds to `tested`. */
export function checkRules(look: Look, previous: Look | undefined, tested: Set<Claim>) {
  const evidence = new Evidence(look.ledger, look.now)
  const verdicts = [
    ...calmNeedsEvidence(look, evidence),
    ...failingNamesAreShown(look, evidence),
    ...faultsNeedAction(look, evidence),
    ...countsAreTrue(look, evidence),
    ...ordinaryWorkIsCalm(look, evidence),
    ...findingsEnd(look, evidence),
    ...refusalsAreCounted(look),
    ...invalidRequestsAreCounted(look, evidence),
    ...lostWorkIsCounted(look, evidence),
    ...failuresAreStated(look, evidence),
    ...totalsAreKept(look, previous),
  ]
  for (const [claim] of verdicts) tested.add(claim)
  const broken = verdicts.find(([, holds]) => !holds)
  return broken && { claim: broken[0], message: broken[2] }
}

function* calmNeedsEvidence({ isCalm, ledger, now }: Look, evidence: Evidence): Iterable<Verdict> {
  const { upstream } = ledger.settings
  const isProof = (entry: Entry) =>
    works(entry) && ledger.versions[entry.version]?.upstream === upstream
  if (ledger.observes('/jobs') || !ledger.visible.some(isProof)) yield ['unproven', !isCalm, '']

  for (const writes of evidence.judged) {
    const recent = writes.slice(-MANY)
    const { route, at } = recent.at(-1) as Entry
    const working = recent.filter(works).length
    const facts = `${working} of the last ${recent.length} writes to ${route} have worked`
    if (!evidence.hasEverWorked(route))
      yield [route === NONE ? 'failingUnrouted' : 'neverWorked', !isCalm, facts]
    if (!mostlyFail(recent)) continue
    yield [recent.every(isStale) ? 'failingStale' : 'failing', !isCalm, facts]
    if (now - at > 25 * HOUR) yield ['failingYesterday', !isCalm, facts]
  }
}

/** `recent` are the last `MANY` writes, or fewer. */
function mostlyFail(recent: readonly Entry[]): boolean {
  if (recent.length < MANY || recent.filter(works).length > MANY / 10) return false
  return recent.slice(-MANY / 3).filter(works).length <= 1
}

function* failingNamesAreShown(look: Look, evidence: Evidence): Iterable<Verdict> {
  const { overview, ledger, isCalm, verboseText } = look
  const [problems = ''] = verboseText.split('\n\n')
  const lastOfRoute = evidence.fresh.filter(({ route }) => route === TASKS).slice(-MANY / 3)
  const routeWorks = lastOfRoute.every((entry) => works(entry) && ledger.isCurrent(entry))
  for (const writes of evidence.judgedNames) {
    const { scope } = writes[0] as Entry
    const hasNeverWorked =
      writes.length >= MANY / 3 && !ledger.entries.some((one) => one.scope === scope && works(one))
    if (!hasNeverWorked && !mostlyFail(writes.slice(-MANY))) continue
    yield ['failingName', !isCalm, scope]
    const isFound = overview.findings.some(
      (one) => nameOf(one) === scope && one.severity === 'warning',
    )
    if (routeWorks) yield ['nameShown', isFound && problems.includes(` ${scope}`), scope]
  }
}

/** The name whose writes it is about. */
function nameOf(finding: Finding): string | undefined {
  const isOfWrites = finding.kind === 'writes_failing' || finding.kind === 'writes_refused'
  return isOfWrites ? finding.name : undefined
}

function* faultsNeedAction(look: Look, evidence: Evidence): Iterable<Verdict> {
  const { ledger, overview, needsAction, now } = look
  const needs = (...kinds: Finding['kind'][]) =>
    overview.findings.some(({ kind, severity }) => kinds.includes(kind) && severity === 'action')
  const current = evidence.fresh.filter((entry) => ledger.isCurrent(entry))

  const last = evidence.fresh.slice(-MANY)
  const isFailure = (entry: Entry) =>
    isWrite(entry) && hasApiFailed(entry) && current.includes(entry)
  if (last.length === MANY && last.every(isFailure)) {
    const [sinceMs, untilMs] = [now - (last[0] as Entry).at, now - (last.at(-1) as Entry).at]
    const isSteady = last.every(({ at }, i) => at - (last[i - 1]?.at ?? at) < 2 * MINUTE)
    if (isSteady && sinceMs > 20 * MINUTE && untilMs < MINUTE) yield ['apiFails', needsAction, '']
  }

  for (const writes of evidence.judged) {
    const recent = writes.slice(-MANY)
    const { route } = recent[0] as Entry
    if (recent.length === MANY && recent.every(isTokenless) && route !== CATCH_ALL)
      yield ['tokensMissing', needs('writes_refused'), route]
  }

  const hasSameLimits = (entry: Entry) => ledger.hasKept(entry, ({ isPatient }) => isPatient)
  if (current.some((entry) => evidence.isTooSlow(entry) && hasSameLimits(entry)))
    yield ['tooSlow', needs('response_timeout'), '']

  if (current.some((entry) => isStale(entry) && entry.isObserved && entry.hasArrived))
    yield ['staleForwarded', needs('stale_forwarded', 'mark_too_high'), '']
}

/** The proxy records a request a moment before its client has the response, or after that if it only observes. */
const LATENCY_MS = 50

function* countsAreTrue({ overview, ledger }: Look, evidence: Evidence): Iterable<Verdict> {
  for (const finding of overview.findings) {
    if (!('count' in finding && 'until' in finding)) continue
    const since = 'since' in finding ? Date.parse(finding.since) - LATENCY_MS : 0
    const until = Date.parse(finding.until) + LATENCY_MS
    const most = ledger.visible.filter((one) => !works(one) && one.at >= since && one.at <= until)
    const facts = `${most.length} requests have failed in the time of ${JSON.stringify(finding)}`
    yield ['counts', finding.count > 0 && finding.count <= most.length, facts]
    if (finding.kind !== 'writes_refused' && finding.kind !== 'writes_failing') continue

    const { count, writes = 0, reasons = [] } = finding
    const routes = finding.kind === 'writes_refused' ? [finding.route] : finding.routes
    const isStated = (one: Entry) =>
      one.at >= since &&
      (finding.name === undefined
        ? routes.includes(one.route) || routes.includes(ledger.routeOf(one.to))
        : one.scope === finding.name &&
          (isNamed(one) || (one.route === CATCH_ALL && !isTokenless(one))))
    const failed = most.filter(isStated)
    const areReasonsTrue =
      sum(reasons.map((one) => one.count)) === count &&
      reasons.every(
        (one) =>
          one.count <= failed.filter((entry) => reasonsOf(entry).includes(one.reason)).length,
      )
    yield ['reasons', areReasonsTrue, JSON.stringify(finding)]

    if (finding.replica !== undefined || finding.isLocal === true) continue
    // A change of the routes may outdate any earlier write.
    const judged = evidence.judged
      .flat()
      .filter((one) => isStated(one) && one.at > since + 2 * LATENCY_MS)
      .filter((one) => ledger.hasKept(one, ({ hasV2 }) => hasV2))
    const worked = judged.filter(works).length
    const holds = judged.length - worked <= count && worked <= writes - count
    yield [
      'lastWrites',
      holds,
      `${worked} of ${judged.length} writes have worked since the first of ${JSON.stringify(finding)}`,
    ]
  }
}

/** How a finding may name the reason why it has not worked. */
function reasonsOf(entry: Entry): string[] {
  const { answer } = entry
  // The first write after a stop of the API may meet a connection that is closing.
  const ifDown = ['unreachable', 'reset']
  const atApi = answer === 'down' ? ifDown : [answer === 'hang' ? 'timeout' : String(answer)]
  if (!isRefused(entry)) return atApi
  const withToken = entry.who === 'misnamed' ? 'unscoped' : 'unmatched'
  const atFence = isStale(entry) ? 'stale' : isTokenless(entry) ? 'missing' : withToken
  return entry.isObserved ? [atFence, ...atApi] : [atFence]
}

const OF_OBSERVED_REFUSALS: readonly Finding['kind'][] = ['no_route', 'refusals', 'stale_forwarded']

function* ordinaryWorkIsCalm(look: Look, evidence: Evidence): Iterable<Verdict> {
  const { ledger, overview, isCalm, needsAction, now } = look
  const { doubts, suspects, fresh } = evidence
  if (doubts.length > 0 && evidence.isBriefOutage(suspects)) {
    // An observed write that enforcing would refuse needs action for that, whatever the API has responded.
    const excused = suspects.some(isRefused) ? OF_OBSERVED_REFUSALS : []
    const urgent = overview.findings.filter(({ severity }) => severity === 'action')
    const holds = urgent.every(({ kind }) => excused.includes(kind))
    yield ['briefOutage', holds, `${suspects.length} requests have failed`]
  }
  if (doubts.length > 0) return

  const isProof = (entry: Entry) =>
    works(entry) &&
    now - entry.at < 7 * DAY &&
    ledger.hasKept(entry, (one) => `${one.upstream} ${one.observesJobs} ${one.hasV2}`)
  if (ledger.observes('/jobs') || !ledger.visible.some(isProof) || followsCrash(look)) {
    yield ['calm', !needsAction, 'nothing needs action']
    return
  }
  yield [suspects.length > 0 ? 'calmAgain' : 'calm', isCalm, '']
  if (fresh.some(({ who }) => who === 'scanner')) yield ['calmWithScanner', isCalm, '']
  if (fresh.some((one) => isNamed(one) && !works(one))) yield ['calmWithNames', isCalm, '']
  if (fresh.filter(isStale).length >= MANY && !suspects.some(isStale))
    yield ['calmWithFormerOwner', isCalm, '']
  if (fresh.some((one) => (isOwners(one) && one.route === NONE) || evidence.isTooSlow(one)))
    yield ['calmAfterRemedy', isCalm, '']
}

/** A crash may have cut writes off, which is a warning until it expires. */
function followsCrash({ ledger, now }: Look): boolean {
  return now - ledger.killedAt <= SURELY_ENDED_MS
}

/** These describe the settings, or that evidence is lacking. */
const LIVE: readonly Finding['kind'][] = ['not_enforcing', 'nothing_fenced_yet']

const isLive = (finding: Finding) =>
  LIVE.includes(finding.kind) ||
  (finding.kind === 'condition' && finding.event === 'config_warning')

function* findingsEnd(look: Look, evidence: Evidence): Iterable<Verdict> {
  const { overview, ledger, alerts, now } = look
  const isEvidence = (entry: Entry) => !works(entry) || entry.answer === 'slow'
  if (!ledger.visible.some((entry) => isEvidence(entry) && !evidence.unexpired.includes(entry)))
    return
  const recent = evidence.unexpired.filter(isEvidence)
  for (const finding of overview.findings.filter((one) => !isLive(one))) {
    if (finding.kind === 'writes_cut_off' && followsCrash(look)) continue
    const last = 'until' in finding ? finding.until : 'at' in finding ? finding.at : undefined
    const isOld = last !== undefined && now - Date.parse(last) > SURELY_ENDED_MS
    yield ['ended', recent.length > 0 && !isOld, JSON.stringify(finding)]
  }
  if (recent.length === 0) yield ['ended', alerts.length === 0, alerts.join('\n')]
}

/** The records of a replica that was stopped or idle for longer than `history.keep` may be gone. */
const KEPT_MS = 29 * DAY

function* refusalsAreCounted(look: Look): Iterable<Verdict> {
  const { overview, ledger, step, now } = look
  const { visible } = ledger
  const rows = overview.routes.flatMap(({ refusals }) => refusals)
  const listed = listedIn(look)
  const due = visible.filter((one) => isWrite(one) && isRefused(one) && now - one.at < KEPT_MS)
  const most = visible.filter((one) => one.who !== 'reader' && (isRefused(one) || !one.hasArrived))
  const facts = `${listed} are listed or counted, of at least ${due.length} and at most ${most.length}`
  const holds = listed >= due.length && listed <= most.length
  if (most.length > 0 || !holds) yield ['listed', holds, facts]
  if (step.kind === 'reload' && rows.some(({ isRest }) => isRest))
    yield ['listedBeyondLimits', holds, facts]

  const advice = overview.findings.find((one) => one.kind === 'not_enforcing')
  const observed = visible
    .filter((one) => one.isObserved && isWrite(one))
    .filter((one) => ledger.hasKept(one, (settings) => ledger.observes(one.to, settings)))
    .filter((one) => isRefused(one) || ledger.hasKeptRoute(one))
  if (observed.length === 0) return
  const refused = observed.filter((one) => isRefused(one) && now - one.at < DAY).length
  const isCounted =
    advice !== undefined && advice.writes >= observed.length && advice.wouldRefuse >= refused
  yield [
    'wouldRefuse',
    isCounted,
    `${refused} of ${observed.length}, but ${JSON.stringify(advice)}`,
  ]
}

function* invalidRequestsAreCounted(look: Look, { fresh }: Evidence): Iterable<Verdict> {
  const isInvalid = ({ who }: Entry) => who === 'invalid'
  const [least, most] = [
    fresh.filter(isInvalid).length,
    look.ledger.visible.filter(isInvalid).length,
  ]
  const stated = sum(
    look.overview.findings.map((one) => (one.kind === 'invalid_requests' ? one.count : 0)),
  )
  const facts = `${stated} are counted, of ${least} to ${most}`
  if (least + stated > 0) yield ['invalidListed', stated >= least && stated <= most, facts]
}

function* lostWorkIsCounted(look: Look, { fresh, unexpired }: Evidence): Iterable<Verdict> {
  const { overview, text } = look
  const [firstLine = ''] = text.split('\n')
  const { writes, leases, names } = overview.refused
  // A stale write gets 409, and one that finds no API gets 502.
  const isLost = ({ who, hasArrived, status }: Entry) =>
    who !== 'reader' && !hasArrived && status !== 409 && status !== 502
  const [least, most] = [fresh.filter(isLost), unexpired.filter(isLost)]
  const facts = `${JSON.stringify(overview.refused)}, of ${least.length} to ${most.length} writes`
  const isTrue = writes >= least.length && writes <= most.length && leases === 0
  const isPrinted =
    writes === 0 ||
    firstLine.split(/[ .:]/).includes(writes.toLocaleString('en')) ||
    (writes === 1 && /the last write /i.test(firstLine))
  if (most.length + writes + leases > 0) yield ['lostWork', isTrue && isPrinted, facts]
  // The advice may end when writes work again.
  const since = fresh.slice(fresh.findLastIndex(isLost))
  const isAdvised = text.includes('What to do') || since.some(({ status }) => status === 200)
  if (look.isCalm && least.length > 0)
    yield ['allIsWell', !text.startsWith('All is well') && isAdvised, facts]

  const namesIn = (entries: readonly Entry[]) =>
    entries.filter(({ who }) => who === 'misnamed').map(({ scope }) => scope)
  const isShown = (name: string) => names.includes(name) && firstLine.includes(name)
  const areTrue = namesIn(least).every(isShown) && names.every((one) => namesIn(most).includes(one))
  if (namesIn(most).length + names.length > 0) yield ['refusedName', areTrue, facts]
}

function* failuresAreStated(
  { isCalm, text, ledger, now }: Look,
  { fresh }: Evidence,
): Iterable<Verdict> {
  const failed = fresh.findLast((one) => isWrite(one) && one.hasArrived && hasApiFailed(one))
  if (!isCalm || failed === undefined || now - failed.at > 4 * MINUTE || !ledger.isCurrent(failed))
    return
  yield ['justFailed', !text.startsWith('All is well'), JSON.stringify(failed)]
}

function* totalsAreKept(look: Look, previous: Look | undefined): Iterable<Verdict> {
  const { ledger, overview, text, step, now } = look
  const { visible } = ledger
  const compare = (what: string, stated: number, entries: readonly Entry[]): Verdict => {
    const least = entries.filter((one) => isWrite(one) && now - one.at < KEPT_MS).length
    const facts = `${stated} ${what} are stated, of ${least} to ${entries.length}`
    return ['totals', stated >= least && stated <= entries.length, facts]
  }
  const total = sum(overview.routes.map(({ writes }) => writes))
  yield compare(
    'writes',
    total,
    visible.filter(({ who }) => who !== 'reader'),
  )
  yield compare(
    'successes',
    sum(overview.routes.map(({ fenced }) => fenced)),
    visible.filter(works),
  )
  if (look.isCalm) {
    const stale = /([\d,]+) stale writes? w\w+ refused/.exec(text)?.[1] ?? '0'
    const refused = visible.filter((one) => isStale(one) && !one.isObserved)
    yield compare('stale writes', Number(stale.replaceAll(',', '')), refused)
  }

  if (previous === undefined || step.kind !== 'wait' || step.ms < 8 * DAY) return
  const [before, after] = [listedIn(previous), listedIn(look)]
  if (before > 0) yield ['totalsKept', after >= before, `${before} refusals have become ${after}`]
}

function listedIn({ overview }: View): number {
  return sum(overview.routes.flatMap(({ refusals }) => refusals.map(({ count }) => count)))
}

function sum(numbers: readonly number[]): number {
  return numbers.reduce((all, one) => all + one, 0)
}
