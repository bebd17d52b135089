/**
 * Puts the findings and the table of routes into words, for the page, `status` and `show`. This directory is pure, runs
 * in browsers too, and decides nothing.
 */
import { groupBy, sumBy } from '../../base/lists.ts'
import type { Advice } from '../diagnosis/advice.ts'
import type { Finding, Severity } from '../findings/finding.ts'
import type { Overview } from '../views.ts'
import { countOf, counted, zonedTime } from '../words.ts'
import { describeFinding } from './finding-text.ts'
import { describeNames, type NameLine } from './name-text.ts'
import { describeRoutes, type RouteLines } from './route-text.ts'
import type { Described } from './wording.ts'

export interface Statement extends Described {
  readonly severity: Severity
}

export interface Status {
  /** The most urgent finding, or that all is well. */
  readonly headline: Statement
  /** The other findings that are no notes. */
  readonly problems: readonly Statement[]
  readonly routes: readonly RouteLines[]
  readonly names: readonly NameLine[]
  readonly notes: readonly Statement[]
  /** For the headline and the problems. */
  readonly advice: readonly Advice[]
}

export const ALL_IS_WELL = 'All is well.'

/** Further findings of one kind are only counted. */
const MAX_OF_KIND = 6

/** `linksScopes`: the reader has links to the scopes, and so needs no advice to look at one. */
export function describeStatus(overview: Overview, linksScopes = false): Status {
  const findings = overview.findings.filter((one) => !isRepetition(one, overview.findings))
  const advised = findings.filter((one) => isProblem(one) && !(linksScopes && 'scopes' in one))
  const statements = describeAll(findings, overview)
  const [headline = describeHealth(overview), ...problems] = statements.filter(isProblem)
  return {
    headline,
    problems,
    routes: describeRoutes(overview.routes, Date.parse(overview.now)),
    names: describeNames(overview.names ?? [], Date.parse(overview.now)),
    notes: statements.filter((statement) => !isProblem(statement)),
    advice: adviceOn(advised, overview),
  }
}

export function describeAll(findings: readonly Finding[], overview: Overview): Statement[] {
  return groupBy(findings, ({ kind, severity }) => `${kind} ${severity}`).flatMap((ofKind) => {
    const [{ severity }] = ofKind
    const shown = ofKind.slice(0, MAX_OF_KIND)
    const statements = shown.map((finding) => ({ severity, ...describeFinding(finding, overview) }))
    if (shown.length === ofKind.length) return statements
    const title = `And ${counted(ofKind.length - shown.length, 'more finding')} of this kind.`
    return [...statements, { severity, title, text: 'status --json has all.', advice: [] }]
  })
}

/** Enforcing comes last, because everything else prepares it. */
export function adviceOn(findings: readonly Finding[], overview: Overview): Advice[] {
  const placeOf = ({ kind }: Finding) => Number(kind === 'not_enforcing')
  const ordered = findings.toSorted((a, b) => placeOf(a) - placeOf(b))
  const advice = describeAll(ordered, overview).flatMap((statement) => statement.advice)
  const keyOf = ([i, { what, command, isNextStep }]: [number, Advice]) =>
    `${what} ${command} ${isNextStep && advice[i - 1]?.command}`
  return groupBy(advice.entries(), keyOf).map(([[, first]]) => first)
}

/** Whether another finding says the same already. */
function isRepetition(finding: Finding, all: readonly Finding[]): boolean {
  if (finding.kind === 'writes_failing' && finding.reason === 'unreachable')
    return all.some(({ kind }) => kind === 'api_unreachable')
  if (finding.kind === 'nothing_fenced_yet')
    return all.some(({ kind }) => kind === 'writes_failing' || kind === 'writes_refused')
  if (finding.kind === 'condition' && finding.event === 'config_changed') {
    return all.some(
      (other) =>
        other.kind === 'condition' &&
        other.event === 'reload_failed' &&
        other.replica === finding.replica,
    )
  }
  if (finding.kind !== 'refusals' || finding.handling !== 'refused') return false
  // Only the note has the remedy for these.
  if (finding.reads !== undefined && finding.reads.length > 0) return false
  return all.some(
    (other) =>
      other.kind === 'writes_refused' &&
      other.route === finding.route &&
      other.reason === finding.reason,
  )
}

function isProblem({ severity }: { readonly severity: Severity }): boolean {
  return severity !== 'note'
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
    title: ALL_IS_WELL,
    text: `${countOf(fenced, 'write', 'has', 'have')} passed the fence since ${zonedTime(since, Date.parse(now))}.${refused} ${countOf(total, 'scope', 'has', 'have')} a mark.`,
    advice: [],
  }
}
