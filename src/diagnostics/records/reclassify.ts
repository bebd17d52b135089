/**
 * Classifies refusals again after a change of the settings. A write that had no route may have one now, and then still lack a
 * token. Its next run may be a day away, so its group says now what will happen to it. Pure.
 */
import type { SettleRule } from '../../base/settle.ts'
import { hasUnlisted } from './refusal-table.ts'
import { OVERLAPPED, type Example, type Mode, type RouteKey, type RefusalGroup } from './types.ts'

/** What the records need to know of the settings. */
export interface RecordSettings {
  readonly upstream: string
  /** Of the upstream, the routes and the source of the tokens. When it changes, earlier successes prove nothing. */
  readonly digest: string
  /** The same, without the other routes. */
  digestOf(route: RouteKey): string
  /** Of the settings `clients` and `leases`. */
  readonly clientsDigest: string
  readonly leasesDigest: string
  /** The labels of the routes that cover every path. */
  readonly catchAll: ReadonlySet<string>
  /** `history.keep`. No path, sender or name is kept for longer. */
  readonly keepMs: number
  readonly responseTimeoutMs: number
  /** For writes without a route. */
  readonly settle: SettleRule
  /** In lower case. */
  readonly tokenHeader: string
  /** Undefined if there is no such route. */
  modeOf(route: RouteKey): Mode | undefined
  /** Undefined for a read. */
  match(example: Example): RouteMatch | undefined
}

/** What the settings make of a write, as far as its method and path decide that. */
export interface RouteMatch extends RouteKey {
  /** Why it would be refused. */
  readonly reason: string | undefined
  /** The reasons for which a setting lets writes pass. */
  readonly passes: readonly string[]
}

export function matchText(settings: RecordSettings, example: Example): string {
  return JSON.stringify(settings.match(example) ?? null)
}

/** These reasons lie in the route, so they say nothing about another one. */
const OF_ROUTE: ReadonlySet<string> = new Set(['unmatched', 'ambiguous', 'unscoped', OVERLAPPED])

/** Returns the same group, a changed one, or undefined if it says nothing about these settings. */
export function reclassify(
  group: RefusalGroup,
  settings: RecordSettings,
): RefusalGroup | undefined {
  const placement = matchText(settings, group.example)
  if (placement === group.placement) return settings.modeOf(group) === undefined ? undefined : group
  const match = settings.match(group.example)
  // A refusal has happened for its recorded reason, and for no other.
  if (match === undefined || group.handling === 'refused') return undefined
  const isSameRoute = match.route === group.route && match.isPass === group.isPass
  // The other writes of such a group are unknown, and may belong anywhere.
  if (hasUnlisted(group) && !isSameRoute) return undefined
  const reason = reasonAt(match, group, isSameRoute)
  if (reason === undefined) return undefined
  const handling = match.passes.includes(reason) ? 'passed' : 'observed'
  return { ...group, route: match.route, isPass: match.isPass, reason, handling, placement }
}

function reasonAt(
  match: RouteMatch,
  { reason }: RefusalGroup,
  isSameRoute: boolean,
): string | undefined {
  if (match.reason !== undefined || match.isPass) return match.reason
  if (isSameRoute && reason !== 'ambiguous') return reason
  return OF_ROUTE.has(reason) ? undefined : reason
}
