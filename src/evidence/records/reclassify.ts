/**
 * Classifies refusals again after a change of the settings. A write that had no route may have one
 * now, and then still lack a token. Its job may not run again for a day, so the group is updated to
 * predict what will happen then. Pure.
 */
import type { SettleRule } from '../../model/settle.ts'
import { hasUnlisted } from './refusal-table.ts'
import { OVERLAPPED, type Example, type Mode, type RouteKey, type RefusalGroup } from './types.ts'

/** What the records need to know of the settings. */
export interface RecordSettings {
  readonly upstream: string
  /**
   * A digest of the upstream, the routes and the source of the tokens. When it changes, earlier
   * successes prove nothing.
   */
  readonly digest: string
  /** Like `digest`, but leaves out the other routes. */
  digestOf(route: RouteKey): string
  /** Digests of the settings `clients` and `leases`. */
  readonly clientsDigest: string
  readonly leasesDigest: string
  /** The labels of the routes that cover every path. */
  readonly catchAll: ReadonlySet<string>
  /** `history.keep`. No path, sender or name is kept for longer. */
  readonly keepMs: number
  readonly responseTimeoutMs: number
  /** The settle rule for writes without a route. */
  readonly settle: SettleRule
  /** In lower case. */
  readonly tokenHeader: string
  /** Undefined if there is no such route. */
  modeOf(route: RouteKey): Mode | undefined
  /** Routes the example under these settings. Undefined for a read. */
  match(example: Example): RouteMatch | undefined
}

/** How the settings treat a write, as far as its example shows. */
export interface RouteMatch extends RouteKey {
  /** Why the write would be refused. */
  readonly reason: string | undefined
  /** The reasons for refusal that a `pass` setting overrides. */
  readonly passes: readonly string[]
}

export function matchText(settings: RecordSettings, example: Example): string {
  return JSON.stringify(settings.match(example) ?? null)
}

/** These reasons depend on the route, so they do not carry over to another route. */
const OF_ROUTE: ReadonlySet<string> = new Set(['unmatched', 'ambiguous', 'unscoped', OVERLAPPED])

/**
 * Returns the group itself if the settings treat it as before, or else a changed copy. Returns
 * undefined if the group does not show how these settings treat its writes.
 */
export function reclassify(
  group: RefusalGroup,
  settings: RecordSettings,
): RefusalGroup | undefined {
  const placement = matchText(settings, group.example)
  if (placement === group.placement) return settings.modeOf(group) === undefined ? undefined : group
  const match = settings.match(group.example)
  // A write that was actually refused must not be listed under another reason.
  if (match === undefined || group.handling === 'refused') return undefined
  const isSameRoute = match.route === group.route && match.isPass === group.isPass
  // The group's unlisted writes are unknown, and may belong to any route.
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
