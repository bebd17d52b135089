/** Updates the groups of refusals when the settings change or time passes. */
import { NIGHTLY_MS } from '../../base/duration.ts'
import { backdateUnrouted, forgetGroup } from './adapt.ts'
import { reclassify, type RecordSettings } from './reclassify.ts'
import { ANY_DEPTH, hasUnlisted, sharedPathOf, type RefusalTable } from './refusal-table.ts'
import { dropGroup } from './retention.ts'
import { countResult } from './route-record.ts'
import type { RouteRecords } from './routes.ts'
import {
  LISTED_MS,
  NO_ROUTE,
  OTHER_ROUTES,
  OVERLAPPED,
  type RefusalGroup,
  type RouteRecord,
} from './types.ts'

/** Drops the old groups, and reclassifies the others under the current settings. */
export function regroup(
  routes: RouteRecords,
  refusals: RefusalTable,
  settings: RecordSettings,
  now: number,
): void {
  const isOld = (group: RefusalGroup) =>
    now - group.until > Math.min(settings.keepMs, refusals.isFull(group) ? NIGHTLY_MS : LISTED_MS)
  const old = new Set(refusals.all().filter(isOld))
  const placed = refusals.take().map((group) => {
    const isFixed = old.has(group) || group.route === OTHER_ROUTES
    return { group, next: isFixed ? group : reclassify(group, settings) }
  })
  const unchanged = placed.filter(({ group, next }) => next === group).map(({ group }) => group)
  let hasNewRoute = false
  for (const { group, next } of placed) {
    const recordOf = () => routes.of(group.route, group.isPass, group.until)
    if (old.has(group)) dropGroup(recordOf(), group, true)
    else if (next === group) refusals.add(group)
    else {
      if (!mayStillFail(group, settings)) forgetGroup(recordOf(), group, unchanged)
      move(routes, refusals, group, next)
      if (group.route === NO_ROUTE) hasNewRoute = true
    }
  }
  if (hasNewRoute) backdateUnrouted(routes.of(NO_ROUTE, false, now), refusals.all())
}

/**
 * Replaces the group with `next`, or drops it if `next` is undefined. Its counts move with it, so
 * that a route's totals include the writes of its groups.
 */
function move(
  routes: RouteRecords,
  refusals: RefusalTable,
  group: RefusalGroup,
  next: RefusalGroup | undefined,
): void {
  if (next === undefined) {
    dropGroup(routes.of(group.route, group.isPass, group.until), group, hasUnlisted(group))
  } else {
    addCount(routes, group, -group.count)
    refusals.add({ ...next, route: addCount(routes, next, next.count).route })
  }
}

/**
 * Whether the group's unlisted writes may still fail, although the settings treat its example
 * differently. Writes without a route are a special case: their later successes count for another
 * route, and so cannot end their finding. They are taken as fixed once the group's path pattern has
 * a route for each of POST, PUT, PATCH and DELETE.
 */
function mayStillFail(group: RefusalGroup, settings: RecordSettings): boolean {
  if (!hasUnlisted(group)) return false
  if (group.route !== NO_ROUTE) return true
  const shared = sharedPathOf(group)
  const paths = [shared.replace(ANY_DEPTH, '') || '/', shared.replace(ANY_DEPTH, '/*/*')]
  return ['POST', 'PUT', 'PATCH', 'DELETE'].some((method) =>
    paths.some((path) => settings.match({ ...group.example, method, path })?.route === NO_ROUTE),
  )
}

function addCount(routes: RouteRecords, group: RefusalGroup, count: number): RouteRecord {
  const record = routes.of(group.route, group.isPass, group.until)
  if (group.reason === OVERLAPPED) return record
  countResult(record, group.reason, count)
  if (group.handling === 'observed') record.observed = Math.max(0, record.observed + count)
  record.since = Math.min(record.since, group.since)
  record.until = Math.max(record.until, group.until)
  return record
}
