/**
 * Says how the present settings would treat a recorded write. The records keep each write under the
 * route that it had when it came. Pure.
 */
import type { Route } from '../../config/config.ts'
import { unmatchedMode } from '../../core/routing/modes.ts'
import { hasUnlisted, routeKey } from '../../evidence/records/refusal-table.ts'
import {
  NO_ROUTE,
  type Example,
  type Mode,
  type RefusalGroup,
  type RouteKey,
} from '../../evidence/records/types.ts'
import { resolveExample } from '../../evidence/routes/example.ts'
import { routeRecords, type Recorded } from './evidence.ts'

/** Undefined if the write has no route. */
export function currentRoute(
  example: Example,
  key: RouteKey,
  evidence: Recorded,
): Route | undefined {
  const resolution = resolveExample(evidence.routes, example)
  // An example may match no route merely because its path was truncated, or its method overridden.
  return evidence.routes.routeOf(resolution)?.config ?? recordedRoute(key, evidence)
}

function recordedRoute({ route, isPass }: RouteKey, { config }: Recorded): Route | undefined {
  return isPass
    ? undefined
    : config.routes.find(({ path, mode }) => path === route && mode !== 'pass')
}

/**
 * Whether the group's writes came under other settings. If not, the proxy's own verdict holds: it
 * rests on headers that the example lacks.
 */
function hadOtherSettings(group: RefusalGroup, { reports }: Recorded): boolean {
  const key = routeKey(group)
  return reports.some(
    ({ records }) =>
      records.digest !== reports[0]?.records.digest ||
      records.routes.some(
        (one) => (one.outdatedUntil ?? 0) >= group.until && routeKey(one) === key,
      ),
  )
}

const MODES = { refused: 'enforce', observed: 'observe', passed: 'pass' } as const

/** `pass` if a setting now lets the group's writes pass in spite of their fault. */
export function currentMode(group: RefusalGroup, evidence: Recorded): Mode {
  const { example, reason } = group
  const { config } = evidence
  const isOutdated = hadOtherSettings(group, evidence)
  // Whether an ambiguous write is forwarded also depends on the other routes.
  if (!isOutdated && reason !== 'ambiguous') return MODES[group.handling]
  // The example says nothing about the paths of unlisted writes.
  const isRerouted = isOutdated && !hasUnlisted(group)
  const route = isRerouted ? currentRoute(example, group, evidence) : recordedRoute(group, evidence)
  if (route === undefined) {
    const isUnmatched = isRerouted ? reason !== 'ambiguous' : reason === 'unmatched'
    if (isUnmatched) return unmatchedMode(config)
    // An ambiguous write is forwarded as long as no route enforces, and so is any unlisted one.
    const modes = new Set(config.routes.map(({ mode }) => mode))
    const onlyObserves =
      config.observe !== undefined || (modes.has('observe') && !modes.has('enforce'))
    return onlyObserves ? 'observe' : 'enforce'
  }
  if (reason === 'unscoped' && route.missingScope === 'pass') return 'pass'
  // Any other reason lay in the earlier route.
  const lacksToken = !example.hasToken && (reason === 'missing' || route.path !== group.route)
  return lacksToken && route.missingToken === 'pass' ? 'pass' : route.mode
}

/** The groups of all replicas, each with the mode that its writes would meet at their replica. */
export function groupsWithModes(evidence: Recorded): { group: RefusalGroup; mode: Mode }[] {
  const { reports } = evidence
  return reports.flatMap(({ records }) => {
    // Of a replica with other settings, only the modes of its routes are known.
    const hasOtherSettings = records.digest !== reports[0]?.records.digest
    return records.routes.flatMap(({ rows, mode }) =>
      rows.map((group) => ({
        group,
        mode: hasOtherSettings && mode === 'observe' ? mode : currentMode(group, evidence),
      })),
    )
  })
}

/** The route that the group's writes lacked, if it has been added since. */
export function addedRoute(group: RefusalGroup, evidence: Recorded): Route | undefined {
  const hadNoRoute = group.route === NO_ROUTE && group.reason === 'unmatched'
  return hadNoRoute && hadOtherSettings(group, evidence)
    ? currentRoute(group.example, group, evidence)
    : undefined
}

/** Whether the group's writes were refused for lack of a route, and a write has since worked on it. */
export function worksOnAddedRoute(group: RefusalGroup, evidence: Recorded): boolean {
  const added = addedRoute(group, evidence)
  if (added === undefined || group.handling !== 'refused' || hasUnlisted(group)) return false
  return routeRecords(evidence).some(
    ({ route, lastSuccessAt }) => route === added.path && lastSuccessAt > group.until,
  )
}
