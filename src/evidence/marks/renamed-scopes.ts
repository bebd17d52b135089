/**
 * Finds the scopes that a change of the routes has renamed, by routing the writes in the history
 * again. So a change that keeps the names, such as a new route, finds nothing.
 */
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
  readonly before: SavedRoutes
  readonly next: SavedRoutes
}

/** Returns each rename once. Rejects if `find` does. */
export async function findRenamedScopes(search: Search): Promise<Rename[]> {
  const { find, settings, labels, before, next } = search
  const { routes } = settings
  const scopes = new LeasableScopes(() => routes)
  const compile = (saved: SavedRoutes['routes']) =>
    saved && compileSavedRoutes(saved, before.tokenHeader)
  const old = compile(before.routes)
  const earlier = before.earlier.flatMap((saved) => compile(saved) ?? [])
  const scopesBefore = old && new LeasableScopes(() => old)
  const change = { before: old, earlier, scopesBefore, routes, scopes }
  const { since } = next
  const found = new Map<string, Rename>()
  let end: number | undefined = Number.MAX_SAFE_INTEGER
  while (end !== undefined) {
    const page = await find({ events: OF_WRITES, since, before: end, limit: HISTORY_PAGE })
    // A busy path has an entry in every minute.
    const writes = new Map<string, RecordedWrite>()
    for (const write of page.flatMap((entry) => writeOf(entry, next) ?? []))
      writes.set(JSON.stringify(write), write)
    for (const rename of [...writes.values()].flatMap((write) => findRenames(change, write))) {
      const { route, from, to } = rename
      if (labels.has(route.label)) found.set(JSON.stringify([route.label, from, to]), rename)
    }
    end = nextPageBefore(page, end)
  }
  // The Destination of a MOVE needs no report if another write shows its new scope.
  const renames = [...found.values()]
  const keyOf = ({ route, from }: Rename) => JSON.stringify([route.label, from])
  const known = new Set(renames.filter(({ to }) => to !== undefined).map(keyOf))
  return renames.filter((rename) => rename.to !== undefined || !known.has(keyOf(rename)))
}

function writeOf(entry: HistoryEntry, saved: SavedRoutes): RecordedWrite | undefined {
  const { event, route = '', scope, method, path, at, until } = entry
  if (scope === undefined || method === undefined || path === undefined) return undefined
  // The path of a read or a claim says nothing about its scope.
  if (event === 'takeover' && READS.has(method)) return undefined
  // Skips a path that was truncated, or in which `readablePath` has masked a lease id.
  if (path.length >= MAX_SENDER || path.includes('…')) return undefined
  const wasObserved =
    Date.parse(at) > (saved.enforcedUntil[route] ?? 0) &&
    Date.parse(until) <= (saved.observedUntil[route] ?? 0)
  return { label: route, method, path, scope, wasObserved, mayBeRead: event === 'takeover' }
}
