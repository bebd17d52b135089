/** Builds views from the responses of the store and all replicas. Pure. */
import { groupsByKey } from '../../base/lists.ts'
import { parseRaiser } from '../../core/store/metadata.ts'
import type { HistoryEntry } from '../../evidence/history/history.ts'
import type { MarkRow } from '../../core/store/store.ts'
import { formatIfAny, formatToken, highest, parseToken } from '../../model/token.ts'
import { hasVerifiedToken, namesHolder } from '../../explain/scope/entries.ts'
import type { Live } from '../peers/live.ts'
import type { Reply } from '../peers/client.ts'
import type { ReplicaView, ScopeRow, ScopeView, WriteView } from '../../explain/views.ts'
import { readable } from '../../explain/words.ts'

/**
 * One view for each scope of which anything is known. `rows` is undefined if the store does not
 * respond. Then the marks are the highest tokens that replicas have in memory.
 */
export function viewsOf(
  scopes: readonly string[],
  rows: ReadonlyMap<string, MarkRow> | undefined,
  replies: readonly Reply<readonly Live[]>[],
  history: readonly HistoryEntry[],
): ScopeView[] {
  const live = groupsByKey(replies.flatMap(withReplica), ({ scope }) => scope)
  const entries = groupsByKey(history, ({ scope }) => scope)
  return scopes.flatMap((scope) => {
    const view = viewOf(scope, rows?.get(scope), live.get(scope) ?? [])
    return view === undefined ? [] : [{ ...view, history: entries.get(scope) ?? [] }]
  })
}

/** Labels each write of another replica with that replica. */
function withReplica({ replica, response }: Reply<readonly Live[]>): readonly Live[] {
  if (replica === undefined) return response
  const label = (writes: readonly WriteView[]) => writes.map((write) => ({ ...write, replica }))
  return response.map((live) => ({ ...live, writes: label(live.writes), waits: label(live.waits) }))
}

function viewOf(
  scope: string,
  row: MarkRow | undefined,
  live: readonly Live[],
): Omit<ScopeView, 'history'> | undefined {
  const mark = row === undefined ? newestIn(live) : formatToken(row.mark)
  if (mark === undefined) return undefined
  const lease = live.find((one) => one.lease !== undefined)?.lease
  const named = (write: WriteView) =>
    lease?.token === write.token ? { ...write, holder: lease.holder } : write
  const writes = inOrder(live.flatMap((one) => one.writes)).map(named)
  const waits = inOrder(live.flatMap((one) => one.waits)).map(named)
  const asking = inOrder(live.flatMap((one) => one.asking))
  const settling = live.flatMap((one) => one.settling)
  // Without the store, the earliest activity is an upper bound for when the mark rose.
  const seenAt = [...writes, ...waits, ...asking, ...(lease === undefined ? [] : [lease])]
  const raisedAt =
    row?.raisedAt ?? Math.min(Date.now(), ...seenAt.map(({ since }) => Date.parse(since)))
  const settlingElsewhereUntil = latest(live.flatMap((one) => one.settlingElsewhereUntil ?? []))
  const raisedBy = parseRaiser(row?.raisedBy)
  return {
    scope,
    mark,
    raisedAt: new Date(raisedAt).toISOString(),
    inFlight: writes.length,
    waiting: waits.length + asking.length,
    settlingUntil: latest(settling.map(({ until }) => until)) ?? null,
    ...(lease !== undefined && { holder: lease.holder, leasedUntil: lease.until, lease }),
    ...(lease?.done && { done: true }),
    ...(raisedBy !== undefined && { raisedBy }),
    asking,
    writes,
    waits,
    settling,
    ...(settlingElsewhereUntil !== undefined && { settlingElsewhereUntil }),
  }
}

function latest(times: readonly string[]): string | undefined {
  return times.toSorted().at(-1)
}

export function rowOf(view: ScopeView): ScopeRow {
  const { scope, mark, raisedAt, inFlight, waiting, settlingUntil, holder, leasedUntil, done } =
    view
  return { scope, mark, raisedAt, inFlight, waiting, settlingUntil, holder, leasedUntil, done }
}

/** Merges the histories of all replicas, newest first. */
export function historyOf(replies: readonly Reply<readonly HistoryEntry[]>[]): HistoryEntry[] {
  // Replicas with the same data directory have the same history.
  const entries = new Map<string, HistoryEntry>()
  for (const { replica, response } of replies) {
    for (const entry of response) {
      const text = JSON.stringify(entry)
      if (entries.has(text)) continue
      entries.set(text, replica === undefined ? entry : { ...entry, replica })
    }
  }
  return withHolders([...entries.values()]).sort((a, b) =>
    a.until < b.until ? 1 : a.until > b.until ? -1 : 0,
  )
}

/**
 * Adds holder names to writes with a verified token, from the lease events of that token among
 * `known`.
 */
export function withHolders(
  entries: readonly HistoryEntry[],
  known: readonly HistoryEntry[] = entries,
): HistoryEntry[] {
  const keyOf = ({ scope, token }: HistoryEntry) => JSON.stringify([scope, token])
  const oldestFirst = known.filter(namesHolder).sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
  const leases = groupsByKey(oldestFirst, keyOf)
  return entries.map((entry) => {
    if (!lacksHolder(entry)) return entry
    // After a reset, a token may have been granted twice.
    const events = leases.get(keyOf(entry)) ?? []
    const holder = (events.findLast(({ at }) => at <= entry.until) ?? events[0])?.holder
    return holder === undefined ? entry : { ...entry, holder }
  })
}

/** Whether a lease event could name the holder of this entry. */
export function lacksHolder(entry: HistoryEntry): boolean {
  return entry.holder === undefined && hasVerifiedToken(entry)
}

/** Limits the length of `joinTroubles`, which has to fit in a header. */
const MAX_TROUBLES = 4

/** Why these replicas gave no reply. */
export function troublesOf(replicas: readonly ReplicaView[]): string[] {
  return replicas.flatMap(({ address, trouble }) =>
    trouble === undefined ? [] : [`the replica ${readable(address)} ${asPredicate(trouble)}`],
  )
}

/**
 * Makes the trouble fit after "the replica X". An error that a replica reports is a whole clause.
 */
function asPredicate(trouble: string): string {
  return /^(the|there) /.test(trouble) ? `reports that ${trouble}` : trouble
}

/** One text for all reasons why a response is incomplete. Undefined if it is complete. */
export function joinTroubles(troubles: readonly (string | undefined)[]): string | undefined {
  const all = [...new Set(troubles)].filter((trouble) => trouble !== undefined)
  if (all.length === 0) return undefined
  const shown = all.slice(0, MAX_TROUBLES).map((trouble) => readable(trouble, 400))
  const more = all.length - shown.length
  return [...shown, ...(more > 0 ? [`and ${more} more`] : [])].join('; ')
}

function inOrder<T extends { readonly since: string }>(all: readonly T[]): T[] {
  return all.toSorted((a, b) => (a.since < b.since ? -1 : a.since > b.since ? 1 : 0))
}

/** The highest token that any replica has in memory. */
function newestIn(live: readonly Live[]): string | undefined {
  return formatIfAny(highest(...live.map(({ newest = '' }) => parseToken(newest))))
}
