/**
 * Finds the scopes that a change of the routes has renamed, by routing the writes in the history
 * again. So a change that keeps the names, such as a new route, finds nothing.
 */
import { NIGHTLY_MS } from '../../base/duration.ts'
import { READS } from '../../config/config.ts'
import { LeasableScopes } from '../../core/routing/leasable.ts'
import type { History, HistoryEntry } from '../history/history.ts'
import { MAX_SENDER } from '../history/tally.ts'
import { findRenames, type RecordedWrite, type Rename } from '../routes/rename.ts'
import { HISTORY_PAGE, nextPageBefore } from './low-marks.ts'
import { compileSavedRoutes, type RouteSettings, type SavedRoutes } from './saved-routes.ts'

/** A write that was open at a crash has only its `takeover`. */
const OF_WRITES = ['write', 'outcome_unknown', 'takeover'] as const

interface Search {
  readonly find: History['find']
  readonly settings: RouteSettings
  /** Only the writes that now have one of these routes count. */
  readonly labels: ReadonlySet<string>
  /** What was saved for the earlier settings, and what will be saved for `settings`. */
  readonly before: SavedRoutes | undefined
  readonly next: SavedRoutes
}

/** Returns each rename once. Rejects if `find` does. */
export async function findRenamedScopes(search: Search): Promise<Rename[]> {
  const { find, settings, labels, before, next } = search
  const { routes } = settings
  const scopes = new LeasableScopes(() => routes)
  const change = { before: before && compileSavedRoutes(before), routes, scopes }
  // If nothing was saved, it is unknown which writes were only observed, and which renames are
  // long past. So only the recent writes count.
  const since = before === undefined ? Math.max(0, Date.now() - NIGHTLY_MS) : next.since
  const found = new Map<string, Rename>()
  let end: number | undefined = Number.MAX_SAFE_INTEGER
  while (end !== undefined) {
    const page = await find({ events: OF_WRITES, since, before: end, limit: HISTORY_PAGE })
    const writes = page.flatMap((entry) => writeOf(entry, next) ?? [])
    for (const rename of writes.flatMap((write) => findRenames(change, write))) {
      const { route, from, to } = rename
      if (labels.has(route.label)) found.set(JSON.stringify([route.label, from, to]), rename)
    }
    end = nextPageBefore(page, end)
  }
  return [...found.values()]
}

function writeOf(entry: HistoryEntry, { observedUntil }: SavedRoutes): RecordedWrite | undefined {
  const { event, route = '', scope, method, path, until } = entry
  if (scope === undefined || method === undefined || path === undefined) return undefined
  // The path of a read or a claim says nothing about its scope.
  if (event === 'takeover' && READS.has(method)) return undefined
  // Skips a path that was truncated, or in which `readablePath` has masked a lease id.
  if (path.length >= MAX_SENDER || path.includes('…')) return undefined
  const wasObserved = Date.parse(until) <= (observedUntil[route] ?? 0)
  return { method, path, scope, wasObserved, mayBeRead: event === 'takeover' }
}
