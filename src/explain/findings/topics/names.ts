/**
 * Findings about declared names: which are in use, and whether two of them change one URL.
 * Names are untrusted client input.
 */
import { groupBy, sumBy } from '../../../base/lists.ts'
import { declaredScope } from '../../../core/routing/declared.ts'
import type { Routes } from '../../../core/routing/route.ts'
import type { CompiledRoute } from '../../../core/routing/scope.ts'
import { readablePath } from '../../../http/target.ts'
import { areInConflict, MAX_CONFLICTS, pairOf } from '../../../evidence/records/names.ts'
import type { Change, Conflict } from '../../../evidence/records/types.ts'
import { resolveExample } from '../../../evidence/routes/example.ts'
import { pathNamesResource } from '../../../evidence/routes/resource-path.ts'
import type { Overview } from '../../views.ts'
import { ago, andOthers, readable } from '../../words.ts'
import { isoTime, isRecent, type Recorded } from '../evidence.ts'
import type { Finding, NamedWrite, NamesConflict, NameView } from '../finding.ts'
import type { Described } from '../wording.ts'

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

export function* judgeNames({ reports, routes, now }: Recorded): Iterable<Finding> {
  const records = reports.flatMap(({ records }) => records.names ?? [])
  const conflicts = [
    ...records.flatMap((record) => record.conflicts),
    ...findConflicts(records.flatMap(({ changes }) => changes)),
  ].filter(([, later]) => isRecent(later.at, now))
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
