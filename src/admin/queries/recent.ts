/** Condenses the last hour of the history for `Overview.recent`. Pure. */
import { groupBy, sumBy, unique } from '../../base/lists.ts'
import { READS, type Config } from '../../config/config.ts'
import { resolveExample } from '../../evidence/routes/example.ts'
import type { Routes } from '../../core/routing/route.ts'
import type { HistoryEntry } from '../../evidence/history/history.ts'
import { shapeOf } from '../../evidence/records/refusal-table.ts'
import { senderOf } from '../../explain/scope/owners.ts'
import { MOST_RECENT, type RecentEntry } from '../../explain/views.ts'

const MAX_UNMATCHED = 10

/** `entries` are newest first. */
export function condense(
  entries: readonly HistoryEntry[],
  config: Config,
  routes: Routes,
): RecentEntry[] {
  const current = entries.filter((entry) =>
    isUnmatched(entry) ? isStillUnmatched(entry, config, routes) : entry.event !== 'write_passed',
  )
  return groupBy(current, ({ event, result }) => `${event} ${result}`).flatMap((ofKind) =>
    groupBy(ofKind, subjectOf)
      .slice(0, isUnmatched(ofKind[0]) ? MAX_UNMATCHED : MOST_RECENT)
      .map(merge),
  )
}

function isUnmatched({ result }: HistoryEntry): boolean {
  return result === 'unmatched'
}

/** The user may have added the route since, or changed `unmatchedWrites`. */
function isStillUnmatched(
  entry: HistoryEntry,
  { unmatchedWrites }: Config,
  routes: Routes,
): boolean {
  const { event, method = 'GET', path = '/' } = entry
  if (event !== (unmatchedWrites === 'pass' ? 'write_passed' : 'write_refused')) return false
  return resolveExample(routes, { method, path, isUpgrade: READS.has(method) }).kind === 'unmatched'
}

function subjectOf(entry: HistoryEntry): string {
  return isUnmatched(entry) ? shapeOf(entry.path ?? '') : (entry.scope ?? `\0${entry.route}`)
}

/** Merges the entries into one, which keeps the sender of the newest. */
function merge(entries: readonly [HistoryEntry, ...HistoryEntry[]]): RecentEntry {
  const [newest] = entries
  const senders = unique(entries.map(senderOf)).length
  return {
    ...newest,
    at: entries.reduce((first, { at }) => (at < first ? at : first), newest.at),
    count: sumBy(entries, ({ count }) => count),
    ...(senders > 1 && { senders }),
  }
}
