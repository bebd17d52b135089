/**
 * Merges the records of all replicas into the table of routes, and into the count of refused
 * requests. Pure.
 */
import { groupBy, maxBy, sumBy, unique } from '../../base/lists.ts'
import { LeasableScopes } from '../../core/routing/leasable.ts'
import { MAX_REFUSED_NAMES } from '../../evidence/records/refused.ts'
import { modeOfOtherRoutes } from '../../evidence/records/route-record.ts'
import { routeKey, shapeOf } from '../../evidence/records/refusal-table.ts'
import {
  NO_ROUTE,
  OTHER_ROUTES,
  type DroppedRefusals,
  type Mode,
  type RouteRecord,
  type RefusalGroup,
} from '../../evidence/records/types.ts'
import type { RefusedRequests } from '../views.ts'
import { addedRoute, currentMode } from './current-route.ts'
import { isoTime, isRecent, latest, routeRecords, showExample, type Recorded } from './evidence.ts'
import type { RefusalView, RouteView } from './finding.ts'

/** Routes without a write are added only until the table has this many rows. */
export const MAX_IDLE_ROUTES = 20

type Listed = Omit<RefusalGroup, 'route' | 'isPass' | 'placement'> & {
  readonly isOutdated?: boolean
}
type Current = RouteRecord & { readonly mode: Mode }

/** In the order of the configuration. Writes without a route come last. */
export function createRouteTable(evidence: Recorded): RouteView[] {
  const { config } = evidence
  const records = routeRecords(evidence)
    .filter((record) => countWrites(record) + record.rows.length > 0)
    .map((record): Current => {
      const { mode, isPass } = record
      if (mode !== undefined) return { ...record, mode }
      return { ...record, route: OTHER_ROUTES, mode: modeOfOtherRoutes(config.routes, isPass) }
    })
  const used = groupBy(records, (record) => `${record.mode} ${routeKey(record)}`)
  const table = used.map((same) => mergeRoute(same, evidence))
  const listed = new Set(records.map(routeKey))
  for (const { path: route, mode } of config.routes) {
    if (table.length >= MAX_IDLE_ROUTES) break
    const key = keyOf(route, mode)
    if (!listed.has(key))
      table.push({ route, mode, writes: 0, fenced: 0, results: [], refusals: [] })
    listed.add(key)
  }
  // Reversed, so that the first of several routes with one path counts.
  const places = new Map(
    config.routes.map(({ path, mode }, i) => [keyOf(path, mode), i] as const).reverse(),
  )
  const placeOf = ({ route, mode }: RouteView) =>
    places.get(keyOf(route, mode)) ?? config.routes.length + Number(route === NO_ROUTE)
  const declared = new Map(
    config.routes.flatMap(({ path, declare }) => (declare ? [[path, declare] as const] : [])),
  )
  return table
    .sort((a, b) => placeOf(a) - placeOf(b))
    .map((view) => ({
      ...view,
      declare: view.mode === 'pass' ? undefined : declared.get(view.route),
    }))
}

/** A refused name is left out once a route allows it. */
export function countRefused({ reports, routes, now }: Recorded): RefusedRequests {
  const all = reports.map(({ records }) => records.refused)
  const periods = all.flatMap((one) => one.periods).filter(({ until }) => isRecent(until, now))
  const scopes = new LeasableScopes(() => routes)
  const names = unique(all.flatMap((one) => one.names.map(([name]) => name)))
  const grant = maxBy(
    all.flatMap((one) => one.grant ?? []),
    ({ at }) => at,
  )
  return {
    ...(grant !== undefined && isRecent(grant.at, now) && { hold: grant.hold }),
    ...(periods.length > 0 && { until: isoTime(latest(periods.map(({ until }) => until))) }),
    writes: sumBy(periods, ({ writes }) => writes),
    leases: sumBy(periods, ({ leases }) => leases),
    names: names
      .filter((name) => !scopes.someRouteOf(name, () => true))
      .slice(0, MAX_REFUSED_NAMES),
  }
}

function keyOf(route: string, mode: Mode): string {
  return routeKey({ route, isPass: mode === 'pass' })
}

export function countWrites({ results }: RouteRecord): number {
  return sumBy(Object.values(results), (count) => count)
}

function mergeRoute(records: readonly [Current, ...Current[]], evidence: Recorded): RouteView {
  const [{ route, mode }] = records
  const results = groupBy(
    records.flatMap((record) => Object.entries(record.results)),
    ([result]) => result,
  )
    .map((entries) => ({ result: entries[0][0], count: sumBy(entries, ([, count]) => count) }))
    .filter(({ count }) => count > 0)
  const last = (timeOf: (record: RouteRecord) => number) => {
    const at = Math.max(...records.map(timeOf))
    return at === 0 ? undefined : isoTime(at)
  }
  const slowest = maxBy(
    records.flatMap((record) => record.slowest),
    (write) => write.durationMs,
  )
  const groups = records.flatMap(({ rows, dropped = [] }) => [
    ...rows.map((group) => ({ ...group, isOutdated: isOutdated(group, evidence) })),
    ...dropped.map(withoutDetails),
  ])
  const scopes = records
    .flatMap((record) => record.scopes ?? [])
    .filter(({ at }) => isRecent(at, evidence.now))
    .sort((a, b) => b.at - a.at)
    .map((one) => ({ ...one, at: isoTime(one.at) }))
  return {
    route,
    mode,
    writes: sumBy(records, countWrites),
    fenced: sumBy(records, ({ fenced }) => fenced),
    results,
    since: isoTime(maxBy(records, ({ since }) => -since).since),
    lastSuccessAt: last((record) => record.lastSuccessAt),
    lastFailureAt: last((record) => record.lastFailureAt),
    lastTimeoutAt: last(({ lastTimeoutAt = 0, timeout }) =>
      Math.max(lastTimeoutAt, timeout?.at ?? 0),
    ),
    slowest: slowest && { durationMs: slowest.durationMs, example: showExample(slowest.example) },
    ...(scopes.length > 0 && { scopes }),
    refusals: groupBy(groups, groupKey).map(mergeGroups),
  }
}

function isOutdated(group: RefusalGroup, evidence: Recorded): boolean {
  if (group.handling !== 'observed') return false
  return addedRoute(group, evidence) !== undefined || currentMode(group, evidence) === 'pass'
}

function withoutDetails(refusals: DroppedRefusals): Listed {
  const example = { method: '', path: '', sender: '', isUpgrade: false, hasToken: false }
  return { ...refusals, rest: 'senders', example }
}

function groupKey({
  reason,
  hold,
  handling,
  rest,
  example: { method, path, sender, userAgent, name },
}: Listed): string {
  const what = rest === undefined ? [method, shapeOf(path), userAgent, name] : []
  return JSON.stringify([reason, hold, handling, rest, rest === 'senders' ? '' : sender, what])
}

function mergeGroups(groups: readonly [Listed, ...Listed[]]): RefusalView {
  const { reason, hold, handling, rest, example, until, isOutdated } = maxBy(
    groups,
    (group) => group.until,
  )
  return {
    reason,
    ...(hold !== undefined && { hold }),
    handling,
    method: example.method,
    path: shapeOf(example.path),
    sender: example.sender,
    userAgent: example.userAgent,
    ...(example.name !== undefined && { name: example.name }),
    isRest: rest !== undefined,
    ...(isOutdated === true && { isOutdated }),
    count: sumBy(groups, ({ count }) => count),
    since: isoTime(maxBy(groups, ({ since }) => -since).since),
    until: isoTime(until),
  }
}
