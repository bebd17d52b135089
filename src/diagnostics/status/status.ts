/**
 * Puts the findings and the table of routes into words, for the page, `status` and `show`. This directory is pure, runs
 * in browsers too, and decides nothing.
 */
import { groupBy, sumBy } from '../../base/lists.ts'
import type { Finding, Severity } from '../findings/finding.ts'
import { kindOf } from '../findings/kinds.ts'
import type { Described } from '../findings/wording.ts'
import { STALE } from '../records/types.ts'
import { firstRemedy, type Advice } from '../remedies/advice.ts'
import type { Overview } from '../views.ts'
import {
  countOf,
  counted,
  listFirst,
  listNames,
  readable,
  zonedTime,
  type RichText,
} from '../words.ts'
import { describeNames, describeRoutes, FULL, SHORT, type RouteLines } from './table.ts'

export interface Statement extends Described {
  readonly severity: Severity
}

export interface Status {
  /** The most urgent finding, or that all is well. */
  readonly headline: Statement
  /** The other findings that are no notes. */
  readonly problems: readonly Statement[]
  readonly routes: readonly RouteLines[]
  /** In `NAME_COLUMNS`. */
  readonly names: readonly RichText[]
  readonly notes: readonly Statement[]
  /** For the headline and the problems. */
  readonly advice: readonly Advice[]
}

/** Further findings of one kind are only counted. */
const MAX_OF_KIND = { full: 6, short: 3 }

/** The short form has the next step for so many problems, and the step towards enforcing. */
const ADVISED = 2

/** Everything. `linksScopes`: the reader has links to the scopes, and so needs no advice to look at one. */
export function describeStatus(overview: Overview, linksScopes = false): Status {
  const now = Date.parse(overview.now)
  const findings = withoutRepetitions(overview)
  const problems = findings.filter(isProblem)
  const notes = findings.filter((one) => !isProblem(one))
  const advised = problems.filter((one) => !(linksScopes && 'scopes' in one))
  return {
    ...withHeadline(describeAll(problems, overview), problems[0], overview),
    routes: describeRoutes(overview.routes, FULL, now),
    names: describeNames(overview.names ?? [], FULL, now),
    notes: describeAll(notes, overview),
    advice: adviceOn(advised, overview),
  }
}

/** The verdict, each finding once, the table and the next step. That normally fits 24 lines. */
export function summarizeStatus(overview: Overview): Status {
  const now = Date.parse(overview.now)
  const findings = withoutRepetitions(overview)
  const problems = findings.filter(isProblem)
  const notes = findings.filter((one) => !isProblem(one) && !isInTable(one))
  const brief = ({ severity, title, text }: Statement) => ({ severity, title, text, advice: [] })
  const summarize = (all: readonly Finding[]) =>
    describeAll(all, overview, MAX_OF_KIND.short).map(brief)
  const { headline, problems: others } = withHeadline(summarize(problems), problems[0], overview)
  const stepsOf = (finding: Finding) => firstRemedy(describe(finding, overview).advice)
  const remedies = problems.filter((one) => !isAboutEnforcing(one)).map(stepsOf)
  const steps = [
    ...remedies.filter((remedy) => remedy.length > 0).slice(0, ADVISED),
    ...problems.filter(isAboutEnforcing).map(stepsOf),
  ]
  return {
    headline: brief(headline),
    problems: others,
    routes: describeRoutes(overview.routes, SHORT, now),
    names: describeNames(overview.names ?? [], SHORT, now),
    notes: summarize(notes),
    advice: distinct(steps.flat()).map(({ what, command }) => ({ what, command })),
  }
}

export function describeAll(
  findings: readonly Finding[],
  overview: Overview,
  limit = MAX_OF_KIND.full,
): Statement[] {
  return groupBy(findings, ({ kind, severity }) => `${kind} ${severity}`).flatMap((ofKind) => {
    const [{ severity }] = ofKind
    const described = ofKind.map((finding) => ({ severity, ...describe(finding, overview) }))
    // Replicas may all report the same.
    const statements = groupBy(described, ({ title, text }) => title + text).map(([first]) => first)
    if (statements.length <= limit) return statements
    const title = `And ${counted(statements.length - limit, 'more finding')} of this kind.`
    const others = { severity, title, text: '', detail: 'status --json has all.', advice: [] }
    return [...statements.slice(0, limit), others]
  })
}

/** Enforcing comes last, because everything else prepares it. */
export function adviceOn(findings: readonly Finding[], overview: Overview): Advice[] {
  const placeOf = (finding: Finding) => Number(isAboutEnforcing(finding))
  const ordered = findings.toSorted((a, b) => placeOf(a) - placeOf(b))
  return distinct(describeAll(ordered, overview).flatMap((statement) => statement.advice))
}

/** A step that applies a change is repeated after each change. */
function distinct(advice: readonly Advice[]): Advice[] {
  const keyOf = ([i, { what, command, isNextStep }]: [number, Advice]) =>
    [what, command, isNextStep && command && advice[i - 1]?.command].join(' ').trim()
  return groupBy(advice.entries(), keyOf).map(([[, first]]) => first)
}

function describe(finding: Finding, overview: Overview): Described {
  return kindOf(finding).describe(finding, overview, Date.parse(overview.now))
}

export function withoutRepetitions({ findings }: Overview): Finding[] {
  return findings.filter((one) => !findings.some((other) => kindOf(one).repeats?.(one, other)))
}

function isProblem({ severity }: Finding): boolean {
  return severity !== 'note'
}

function isInTable({ kind }: Finding): boolean {
  return kind === 'refusals' || kind === 'no_route'
}

function isAboutEnforcing({ kind }: Finding): boolean {
  return kind === 'not_enforcing'
}

function withHeadline(
  statements: readonly Statement[],
  first: Finding | undefined,
  overview: Overview,
): Pick<Status, 'headline' | 'problems'> {
  const [headline = describeHealth(overview), ...problems] = statements
  const text = [headline.text, ...describeLostWork(first, overview)].join(' ').trim()
  return { headline: { ...headline, text }, problems }
}

/** The proxy cannot tell a forgotten job from a scanner, so it gives the numbers, unless the headline has them. */
function describeLostWork(headline: Finding | undefined, { refused }: Overview): string[] {
  const { writes = 0, leases = 0, names = [] } = refused ?? {}
  const isAboutThem =
    headline?.kind === 'leases_refused' ||
    (headline?.kind === 'writes_refused' && !STALE.has(headline.reason))
  const sentences: string[] = []
  if (writes + leases > 0 && !(isAboutThem && headline.count === writes + leases)) {
    const counts = [
      ...(writes > 0 ? [countOf(writes, 'write')] : []),
      ...(leases > 0 ? [countOf(leases, 'lease request')] : []),
    ]
    const cause = leases > 0 ? 'a stale token or a held lease' : 'a stale token'
    const was = writes + leases === 1 ? 'was' : 'were'
    sentences.push(
      `Within 26 hours, ${listNames(counts)} ${was} refused for a reason other than ${cause}.`,
    )
  }
  const listed = listFirst(
    names.map((name) => readable(name, 40)),
    3,
  )
  if (names.length === 1) sentences.push(`The name ${listed} is not allowed.`)
  else if (names.length > 1) sentences.push(`The names ${listed} are not allowed.`)
  return sentences
}

function describeHealth({ routes, total, now }: Overview): Statement {
  const enforcing = routes.filter(({ fenced }) => fenced > 0)
  const since = Math.min(...enforcing.map((route) => Date.parse(route.since ?? now)))
  const fenced = sumBy(enforcing, (route) => route.fenced)
  const stale = sumBy(
    routes.flatMap(({ refusals }) => refusals),
    ({ reason, handling, count }) => (reason === 'stale' && handling === 'refused' ? count : 0),
  )
  const refused = stale === 0 ? '' : ` ${countOf(stale, 'stale write', 'was', 'were')} refused.`
  return {
    severity: 'note',
    title: 'All is well.',
    text: `${countOf(fenced, 'write', 'has', 'have')} passed the fence since ${zonedTime(since, Date.parse(now))}.${refused}`,
    detail: `${countOf(total, 'scope', 'has', 'have')} a mark.`,
    advice: [],
  }
}
