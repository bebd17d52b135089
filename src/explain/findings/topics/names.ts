/**
 * Findings about declared names: which are in use, which fail, and whether two of them change one
 * URL. Names are untrusted client input.
 */
import { NIGHTLY_MS } from '../../../base/duration.ts'
import { groupBy, groupsByKey, sumBy, unique } from '../../../base/lists.ts'
import { declaredScope } from '../../../core/routing/declared.ts'
import type { Routes } from '../../../core/routing/route.ts'
import type { CompiledRoute } from '../../../core/routing/scope.ts'
import { readablePath } from '../../../http/target.ts'
import { areInConflict, MAX_CONFLICTS, pairOf } from '../../../evidence/records/names.ts'
import { hashOf } from '../../../evidence/records/recent.ts'
import { WORKED, type Change, type Conflict } from '../../../evidence/records/types.ts'
import { resolveExample } from '../../../evidence/routes/example.ts'
import { pathNamesResource } from '../../../evidence/routes/resource-path.ts'
import type { Overview } from '../../views.ts'
import { ago, andOthers, readable } from '../../words.ts'
import { countedWrites, currentWrites, inOrder, type CountedWrite } from '../counted-writes.ts'
import { isoTime, routeRecords, writersOf, type Recorded } from '../evidence.ts'
import type {
  ApiFailing,
  Finding,
  NamedWrite,
  NamesConflict,
  NameView,
  WritesRefused,
} from '../finding.ts'
import type { Described } from '../wording.ts'
import { findOutdated, findTrouble, HANDFUL, judgeRoutes, toFinding, underName } from './writes.ts'

/**
 * Lists the names in use, the most recently used first. An item that counts all unlisted names
 * comes last. Undefined if no route declares scopes.
 */
export function listDeclaredNames({ reports, routes }: Recorded): NameView[] | undefined {
  const declaring = routes.all.filter(({ config }) => config.declare !== undefined)
  if (declaring.length === 0) return undefined
  const uses = reports
    .flatMap(({ records }) => records.names?.uses ?? [])
    .filter(({ name }) => name === undefined || declaring.some((route) => declares(route, name)))
    .sort(
      (a, b) => Number(a.name === undefined) - Number(b.name === undefined) || b.until - a.until,
    )
  return groupBy(uses, ({ name = '' }) => name).map((ofName) => ({
    name: ofName[0].name,
    writes: sumBy(ofName, ({ writes }) => writes),
    until: isoTime(ofName[0].until),
  }))
}

type Failing = ApiFailing | WritesRefused

/**
 * Warns of each declared name whose writes fail on a route that works. Names are judged by the same
 * rule as routes (writes.ts).
 */
export function judgeFailingNames(evidence: Recorded): Finding[] {
  const listed = new Set(evidence.config.routes.flatMap(({ declare = [] }) => declare))
  const failing = writesByName(evidence).flatMap(({ name, writes }) => {
    const trouble = findTrouble(currentWrites(writes), evidence) ?? findOutdated(writes, evidence)
    if (trouble === undefined) return []
    const finding = toFinding({ ...trouble, needsAction: false }, evidence)
    // A name from a pattern may be used only once, so that no success follows an ordinary failure.
    // Report such a name only after more than `HANDFUL` failures.
    return finding.count > HANDFUL || listed.has(name) ? { name, finding } : []
  })
  if (failing.length === 0) return []
  const failingRoutes = new Set([...judgeRoutes(evidence)].flatMap(routesOf))
  return failing
    .filter(({ finding }) => routesOf(finding).some((route) => !failingRoutes.has(route)))
    .map(({ name, finding }) => narrowToName(finding, name, evidence))
}

/** For each name that a route declares: its recent writes at all replicas, in the order of time. */
function writesByName(evidence: Recorded): { name: string; writes: CountedWrite[] }[] {
  const { reports, routes } = evidence
  const declaring = routes.all.filter(({ config }) => config.declare !== undefined)
  const lists = reports
    .flatMap(({ replica, records }) =>
      records.recentNames.map((one) => {
        const record = records.routes.find(({ route, isPass }) => route === one.route && !isPass)
        return { ...one, replica, outdatedUntil: record?.outdatedUntil ?? 0 }
      }),
    )
    .filter(({ name, route }) =>
      declaring.some((one) => one.label === route && declares(one, name)),
    )
  if (lists.length === 0) return []
  // Of the counted writes, only the stale ones have a `scope`. `countedWrites` has already dropped
  // the expected retries of former owners.
  const stale = groupsByKey(
    countedWrites(evidence).flat(),
    (write) => 'scope' in write && write.scope,
  )
  return groupBy(lists, ({ name }) => name).map((ofName) => {
    const [{ name }] = ofName
    const own = ofName.flatMap(({ route, replica, outdatedUntil, workedAt, failed }) => {
      const worked = workedAt.map((at) => ({ result: WORKED, count: 1, since: at, until: at }))
      return [...worked, ...failed].map((write) => ({ ...write, route, replica, outdatedUntil }))
    })
    const ownStale = (stale.get(hashOf(name)) ?? []).filter((write) =>
      ofName.some(({ route }) => route === write.route),
    )
    return { name, writes: inOrder([...own, ...ownStale]) }
  })
}

function routesOf(finding: Failing): readonly string[] {
  return finding.kind === 'writes_refused' ? [finding.route] : finding.routes
}

function narrowToName(finding: Failing, name: string, evidence: Recorded): Failing {
  const narrow = (route: string) => route + underName(name)
  if (finding.kind !== 'writes_refused')
    return { ...finding, name, routes: finding.routes.map(narrow) }
  const named = { ...finding, name, route: narrow(finding.route) }
  // A group of refusals can mix several names. So find the group of this name's last write by its
  // time.
  const last = routeRecords(evidence)
    .flatMap(({ rows }) => rows)
    .filter(({ reason, until }) => reason === finding.reason && isoTime(until) === finding.until)
  if (last.length === 0) return named
  return {
    ...named,
    senders: unique(last.map(({ example }) => example.sender)),
    writers: writersOf(last),
  }
}

export function* judgeNames({ reports, routes, now }: Recorded): Iterable<Finding> {
  const records = reports.flatMap(({ records }) => records.names ?? [])
  const conflicts = [
    ...records.flatMap((record) => record.conflicts),
    ...findConflicts(records.flatMap(({ changes }) => changes)),
  ].filter(([, later]) => now - later.at < NIGHTLY_MS)
  const newestFirst = conflicts
    .filter((conflict) => canRecur(conflict, routes))
    .sort(([, a], [, b]) => b.at - a.at)
  for (const [[earlier, later]] of groupBy(newestFirst, pairOf).slice(0, MAX_CONFLICTS)) {
    yield {
      kind: 'names_conflict',
      severity: 'warning',
      path: readablePath(later.url),
      earlier: showChange(earlier),
      later: showChange(later),
    }
  }
}

/**
 * Finds conflicts between the writes of different replicas. Each replica has already compared its
 * own writes.
 */
function findConflicts(changes: readonly Change[]): Conflict[] {
  const inOrder = changes.toSorted((a, b) => a.at - b.at)
  return groupBy(inOrder, ({ url }) => url).flatMap((ofUrl) =>
    ofUrl.flatMap((later, i): Conflict[] => {
      const earlier = ofUrl[i - 1]
      return earlier !== undefined && areInConflict(earlier, later) ? [[earlier, later]] : []
    }),
  )
}

/**
 * Whether the conflict can still occur. The user may have given the path another route since, or
 * removed one of the names.
 */
function canRecur(conflict: Conflict, routes: Routes): boolean {
  return conflict.every(({ method, url, names }) => {
    const found = resolveExample(routes, { method, path: readablePath(url), isUpgrade: false })
    if (found.kind !== 'write' || !pathNamesResource(found.route)) return false
    return names.some((name) => declares(found.route, name))
  })
}

function declares({ declared }: CompiledRoute, name: string): boolean {
  return declaredScope(declared, name) !== undefined
}

function showChange({ method, names, at }: Change): NamedWrite {
  return { method, names, at: isoTime(at) }
}

export function describeConflict(
  { path, earlier, later }: NamesConflict,
  _: Overview,
  now: number,
): Described {
  const describe = (write: NamedWrite) =>
    `${readable(write.method, 20)} under ${nameAll(write)}, ${ago(write.at, now)}`
  return {
    title: 'One path was changed under two names, which are not fenced against each other.',
    text: `${readable(path, 80)} got ${describe(earlier)}, and ${describe(later)}.`,
    detail:
      'This comes from a sample of the writes, so there may be more such paths. It ends 26 hours after the last such write.',
    advice: [
      {
        text: `If the jobs of ${nameAll(later)} and ${nameAll(earlier)} change the same data, repeat --scope so that one job holds both names. Or merge the two names, but only by the steps under "Changing scope names" in the manual, or old tokens pass.`,
        why: "Otherwise keep them away from each other's paths.",
      },
    ],
  }
}

function nameAll({ names }: NamedWrite): string {
  return andOthers(readable(names[0] ?? ''), names.length)
}
