/**
 * Carries rows over a change of the settings. A write that had no route may have one now, and then still lack a
 * token. Its next run may be a day away, so its row says now what will happen to it. Pure.
 */
import { OVERLAPPED, type Example, type Mode, type RouteKey, type Row } from './types.ts'

/** What the records need to know of the settings. */
export interface RecordSettings {
  readonly upstream: string
  readonly responseTimeoutMs: number
  /** In lower case. */
  readonly tokenHeader: string
  /** Undefined if there is no such route. */
  modeOf(route: RouteKey): Mode | undefined
  /** Undefined for a read. */
  place(example: Example): Placement | undefined
}

/** What the settings make of a write, as far as its method and path decide that. */
export interface Placement extends RouteKey {
  /** Why it would be refused. */
  readonly reason: string | undefined
  /** The reasons for which a setting lets writes pass. */
  readonly passes: readonly string[]
}

export function placementText(settings: RecordSettings, example: Example): string {
  return JSON.stringify(settings.place(example) ?? null)
}

/** These reasons lie in the route, so they say nothing about another one. */
const OF_ROUTE: ReadonlySet<string> = new Set(['unmatched', 'ambiguous', 'unscoped', OVERLAPPED])

/** Returns the same row, a changed one, or undefined if the settings have resolved it. */
export function carryOver(row: Row, settings: RecordSettings): Row | undefined {
  const placement = placementText(settings, row.example)
  if (placement === row.placement) return settings.modeOf(row) === undefined ? undefined : row
  const place = settings.place(row.example)
  // A refusal has happened for its recorded reason, and for no other.
  if (place === undefined || row.handling === 'refused') return undefined
  const isSameRoute = place.route === row.route && place.isPass === row.isPass
  // The other writes of such a row are unknown, and may belong anywhere.
  if (row.rest !== undefined && !isSameRoute) return undefined
  const reason = reasonAt(place, row, isSameRoute)
  if (reason === undefined) return undefined
  const handling = place.passes.includes(reason) ? 'passed' : 'observed'
  return { ...row, route: place.route, isPass: place.isPass, reason, handling, placement }
}

function reasonAt(place: Placement, { reason }: Row, isSameRoute: boolean): string | undefined {
  if (place.reason !== undefined || place.isPass) return place.reason
  if (isSameRoute && reason !== 'ambiguous') return reason
  return OF_ROUTE.has(reason) ? undefined : reason
}
