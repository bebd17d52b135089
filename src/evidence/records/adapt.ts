/** Forgets the evidence that a reload or a restart has outdated. The totals stay. */
import { createRecentWrites } from './recent.ts'
import type { RecordSettings } from './reclassify.ts'
import { hasUnlisted } from './refusal-table.ts'
import {
  NO_ROUTE,
  type RecentWrite,
  type Records,
  type RefusalGroup,
  type RouteRecord,
} from './types.ts'

type Evidence = Pick<Records, 'routes' | 'unreachable' | 'respondedAt' | 'leases' | 'recentNames'>
type Earlier = Pick<Records, 'upstream' | 'digest' | 'clientsDigest' | 'leasesDigest'>

export function adapt(records: Evidence, earlier: Earlier, settings: RecordSettings): void {
  const hasNewUpstream = earlier.upstream !== settings.upstream
  const hasNewDigest = earlier.digest !== settings.digest
  const hasNewClients = earlier.clientsDigest !== settings.clientsDigest
  const hasNewLeases = earlier.leasesDigest !== settings.leasesDigest
  if (hasNewUpstream) {
    records.unreachable = undefined
    records.respondedAt = 0
  }
  if (hasNewDigest || hasNewClients || hasNewLeases) {
    records.leases.refusals = undefined
    records.leases.senders = []
  }
  for (const record of records.routes) {
    const [mode, digest] = [settings.modeOf(record), settings.digestOf(record)]
    const ofNames = record.isPass
      ? []
      : records.recentNames.filter(({ route }) => route === record.route)
    if (hasNewUpstream || mode !== record.mode || digest !== record.digest) {
      record.recent = createRecentWrites()
      record.rejections = undefined
      for (const writes of ofNames) Object.assign(writes, { workedAt: [], failed: [] })
    }
    if (hasNewUpstream) record.answers = undefined
    if (hasNewDigest) record.lastFencedAt = 0
    if (hasNewClients) {
      forget(record, (one) => (isForbidden(one) ? one.count : 0))
      for (const writes of ofNames) writes.failed = writes.failed.filter((one) => !isForbidden(one))
    }
    record.mode = mode
    record.digest = digest
  }
}

function isForbidden({ result }: RecentWrite): boolean {
  return result === 'forbidden'
}

/**
 * Forgets the recent writes of a group whose example the new routes treat differently. The group's
 * count may include writes that an earlier reload has already forgotten, and writes of other groups
 * could be forgotten in their place. So the last write of each `unchanged` group is kept.
 */
export function forgetGroup(
  record: RouteRecord,
  group: RefusalGroup,
  unchanged: readonly RefusalGroup[] = [],
): void {
  // Without a route, only writes with a token are among the recent writes. Their results are not
  // compared, because a forwarded write has the API's result.
  const matches = ({ example, reason }: RefusalGroup, result: string) =>
    record.route === NO_ROUTE ? example.hasToken : result === reason
  const kept = new Set(
    unchanged.filter((other) => other.route === group.route && matches(other, group.reason)),
  )
  const countOutdated = ({ result, count, since, until }: RecentWrite) => {
    if (!matches(group, result) || until < group.since || since > group.until) return 0
    const ending = [...kept].filter((other) => other.until >= since && other.until <= until)
    for (const other of ending) kept.delete(other)
    return Math.max(0, count - ending.length)
  }
  forget(record, countOutdated, group.count)
}

/**
 * Backdates the recent writes without a route. Call it after `forgetGroup`, which leaves the right
 * number of writes, but cannot tell to which group each belongs. The remaining writes belong to
 * groups that may still have no route, so none can be later than those groups.
 */
export function backdateUnrouted(record: RouteRecord, groups: readonly RefusalGroup[]): void {
  const listed = groups.filter(
    (group) => group.route === NO_ROUTE && (group.example.hasToken || hasUnlisted(group)),
  )
  const unlisted = (record.dropped ?? [])
    .filter(({ openUntil }) => openUntil > 0)
    .map(({ since, openUntil }) => ({ since, until: openUntil }))
  const remaining = [...listed, ...unlisted]
  if (remaining.length === 0) return
  const since = Math.min(...remaining.map((group) => group.since))
  const until = Math.max(...remaining.map((group) => group.until))
  const { recent } = record
  const counted = recent.counted.map((write) =>
    write.until > until ? { ...write, since: Math.min(write.since, since), until } : write,
  )
  record.recent = { ...recent, counted }
}

/** Forgets at most `limit` writes, because those of other groups may look alike. */
function forget(
  record: RouteRecord,
  countOutdated: (write: RecentWrite) => number,
  limit = Infinity,
): void {
  let left = limit
  function shorten<T extends RecentWrite>(writes: readonly T[]): T[] {
    return writes.flatMap((write) => {
      const forgotten = Math.min(countOutdated(write), left)
      left -= forgotten
      return forgotten < write.count ? [{ ...write, count: write.count - forgotten }] : []
    })
  }
  const { counted, stale, tokenless } = record.recent
  record.recent = {
    counted: shorten(counted),
    stale: shorten(stale),
    tokenless: shorten(tokenless),
  }
}
