/**
 * Searches the histories of all replicas for an operator. Adds the names of the holders, and
 * reports why entries may be missing.
 */
import {
  HistoryError,
  type HistoryEntry,
  type HistoryQuery,
} from '../../evidence/history/history.ts'
import { askAll, type Replicas } from '../peers/client.ts'
import { historyOf, lacksHolder, troublesOf, withHolders } from './compose.ts'

interface Found {
  /** The newest first. */
  readonly entries: readonly HistoryEntry[]
  /** Why entries may be missing. */
  readonly troubles: readonly string[]
}

/** The most grants that one query returns, and the time limit for further queries. */
const MAX_GRANTS = 1_000
const GRANTS_WITHIN_MS = 500

/**
 * The leader records a grant by its own clock, which may be ahead of that of the writer's replica.
 */
const CLOCK_SKEW_MS = 60_000

/** Rejects with a `HistoryError` if this replica's own history cannot be read. */
export async function searchHistory(replicas: Replicas, query: HistoryQuery): Promise<Found> {
  const { replies, others } = await askAll(replicas, 'history', query)
  const entries = historyOf(replies).slice(0, query.limit)
  return { entries: await addHolders(replicas, entries), troubles: troublesOf(others) }
}

/** Like `searchHistory`, but an unreadable history is one of the `troubles`. */
export function trySearchHistory(replicas: Replicas, query: HistoryQuery): Promise<Found> {
  return searchHistory(replicas, query).catch((error: unknown) => {
    if (!(error instanceof HistoryError)) throw error
    return { entries: [], troubles: [error.message] }
  })
}

/**
 * Looks up the missing holders, because a filter or a limit may have left out their lease events.
 */
async function addHolders(replicas: Replicas, entries: HistoryEntry[]): Promise<HistoryEntry[]> {
  const deadline = performance.now() + GRANTS_WITHIN_MS
  const nameless = entries.filter(lacksHolder)
  if (nameless.length === 0) return entries
  const grants = await findGrants(replicas, nameless)
  let named = withHolders(entries, grants)
  if (grants.length < MAX_GRANTS) return named
  // The result was full, so later grants or those of other scopes may have displaced some. Queries
  // each remaining scope separately.
  for (const scope of new Set(named.filter(lacksHolder).map(({ scope }) => scope))) {
    if (performance.now() > deadline) break
    const ofScope = named.filter((entry) => entry.scope === scope && lacksHolder(entry))
    named = withHolders(named, await findGrants(replicas, ofScope))
  }
  return named
}

/** The last grants before these writes. Finds none if the history fails. */
async function findGrants(
  replicas: Replicas,
  writes: readonly HistoryEntry[],
): Promise<HistoryEntry[]> {
  const [scope, ...otherScopes] = new Set(writes.map((write) => write.scope))
  const query: HistoryQuery = {
    events: ['lease_granted'],
    ...(scope !== undefined && otherScopes.length === 0 && { scope }),
    before: Math.max(...writes.map(({ until }) => Date.parse(until))) + CLOCK_SKEW_MS,
    limit: MAX_GRANTS,
  }
  try {
    return historyOf((await askAll(replicas, 'history', query)).replies)
  } catch (error) {
    if (!(error instanceof HistoryError)) throw error
    return []
  }
}
