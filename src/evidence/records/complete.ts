/**
 * Completes stored records, which lack the fields that were added after they were written. All
 * other code sees only complete records. Pure.
 */
import { createRecentWrites } from './recent.ts'
import type { RecordSettings } from '../record-settings.ts'
import {
  STALE,
  WORKED,
  type RecentWrites,
  type Records,
  type RefusedRecord,
  type RouteRecord,
  type StoredRecords,
  type StoredRoute,
} from './types.ts'

/** A digest that is missing counts as that of the current `settings`, except for `digest`. */
export function completeRecords(stored: StoredRecords, settings: RecordSettings): Records {
  const { leases } = stored
  return {
    ...stored,
    // Records without this digest count a 4xx as a success. So their successes prove nothing, as
    // after a change of the settings.
    digest: stored.digest ?? '',
    leasesDigest: stored.leasesDigest ?? settings.leasesDigest,
    routes: stored.routes.map((route) => completeRoute(route, settings)),
    respondedAt: stored.respondedAt ?? 0,
    owners: stored.owners ?? [],
    withToken: stored.withToken ?? [],
    leases: { ...leases, sendersSince: leases.sendersSince ?? leases.refusals?.since },
    readsWithToken: stored.readsWithToken ?? [],
    passed: stored.passed ?? [],
    recentNames: stored.recentNames ?? [],
    refused: stored.refused ?? deriveRefused(stored),
    handshakes: stored.handshakes ?? [],
  }
}

function completeRoute(stored: StoredRoute, settings: RecordSettings): RouteRecord {
  return {
    ...stored,
    digest: stored.digest ?? settings.digestOf(stored),
    recent: stored.recent ?? deriveRecent(stored),
    overdue: stored.overdue ?? [],
  }
}

/** The last success, and the refusals and failures since then. */
function deriveRecent({ lastSuccessAt, refusals, failures }: StoredRoute): RecentWrites {
  const success = { reason: WORKED, count: 1, since: lastSuccessAt, until: lastSuccessAt }
  const counted = [lastSuccessAt > 0 ? success : undefined, refusals, failures]
    .filter((streak) => streak !== undefined)
    .map(({ reason, count, since, until }) => ({ result: reason, count, since, until }))
  return { ...createRecentWrites(), counted: counted.sort((a, b) => a.until - b.until) }
}

/**
 * A group has only the times of its first and last refusal, so the others are dated to the first.
 */
function deriveRefused({ routes, leases }: StoredRecords): RefusedRecord {
  const groups = routes
    .flatMap(({ rows, dropped = [] }) => [...rows, ...dropped])
    .filter(({ handling, reason }) => handling === 'refused' && !STALE.has(reason))
    .map((group) => ({ ...group, kind: 'writes' }))
  const streaks = leases.refusals === undefined ? [] : [{ ...leases.refusals, kind: 'leases' }]
  const periods = [...groups, ...streaks].flatMap(({ kind, count, since, until }) => [
    { until: since, writes: 0, leases: 0, [kind]: Math.max(0, count - 1) },
    { until, writes: 0, leases: 0, [kind]: 1 },
  ])
  return { periods, names: [] }
}
