import type { AskView, ScopeView } from '../views.ts'
import type { HistoryEntry, HistoryEvent } from '../../evidence/history/history.ts'
import { beginsGeneration, parseToken } from '../../model/token.ts'
import { andOthers, readable } from '../words.ts'
import { hasVerifiedToken, LEASE_ENDS, TAKES_OVER, VERIFIED } from './entries.ts'

/** A current or former owner of the scope. */
export interface Owner {
  readonly token: string
  /** The holder of its lease, else the identity in its certificate, else its address. */
  readonly name: string | undefined
  /** When it took the scope over. All times are ms since 1970. */
  readonly tookOver: number | undefined
  /** When its lease ended. */
  readonly endedAt: number | undefined
  /** Its history entries, oldest first. */
  readonly entries: readonly HistoryEntry[]
}

const ENDS: HistoryEvent[] = [...LEASE_ENDS, 'released_by_hand']

/**
 * Events whose token belongs to an owner. Tokens of other events may be invented, or were never
 * recorded.
 */
const OF_OWNERS: HistoryEvent[] = [...TAKES_OVER, ...LEASE_ENDS, ...VERIFIED, 'barrier_timeout']

export function isOlder(token: string, than: string): boolean {
  return (parseToken(token) ?? -1n) < (parseToken(than) ?? -1n)
}

/** All current and former owners, ordered by token, and the one whose token is the mark. */
export function ownersOf(view: ScopeView): { owners: Owner[]; owner: Owner } {
  const entries = new Map<string, HistoryEntry[]>()
  const know = (token: string) => {
    const known = entries.get(token) ?? []
    entries.set(token, known)
    return known
  }
  for (const { token } of [...view.writes, ...view.waits, ...view.settling]) know(token)
  for (const entry of view.history.toReversed()) {
    const token = ownersTokenOf(view, entry)
    if (token !== undefined) know(token).push(entry)
  }
  const owner = ownerOf(view, view.mark, know(view.mark))
  const owners = [...entries]
    .map(([token, entries]) => (token === view.mark ? owner : ownerOf(view, token, entries)))
    .toSorted((a, b) => (isOlder(a.token, b.token) ? -1 : 1))
  return { owners: owners.filter((one, i) => !isAttempt(one, owners[i + 1])), owner }
}

/** The token of the owner that an entry is about. */
function ownersTokenOf(view: ScopeView, entry: HistoryEntry): string | undefined {
  const { event, token, mark } = entry
  // In this entry, `token` is the new mark, and `mark` is the former holder's token.
  if (event === 'released_by_hand') return mark
  // A client that gave up early may have invented a token above the mark.
  if (event === 'barrier_timeout' && !hasVerifiedToken(entry) && isOlder(view.mark, token ?? ''))
    return undefined
  return OF_OWNERS.includes(event) ? token : undefined
}

function ownerOf(view: ScopeView, token: string, entries: readonly HistoryEntry[]): Owner {
  const takeovers = entries.filter(({ event }) => TAKES_OVER.includes(event))
  const times = takeovers.map(({ at }) => Date.parse(at))
  // A mark that an operator has set gets its owner with the first write.
  const firstUse = wasSetManually(view) ? entries[0]?.at : undefined
  const since = firstUse ?? (wasResumed(view) ? undefined : view.raisedAt)
  if (token === view.mark && since !== undefined) times.push(Date.parse(since))
  const end = entries.findLast(({ event }) => ENDS.includes(event))
  return {
    token,
    name: nameOf(view, token, entries),
    tookOver: times.length === 0 ? undefined : Math.min(...times),
    endedAt: end && Date.parse(end.at),
    entries,
  }
}

export function wasSetManually(view: ScopeView): boolean {
  return view.raisedBy?.by !== undefined || wasResumed(view)
}

/**
 * `store resume` raises marks to the start of a generation. It records no raiser, and leaves
 * `raisedAt` as it was.
 */
export function wasResumed({ mark, raisedBy }: ScopeView): boolean {
  return raisedBy === undefined && beginsGeneration(parseToken(mark))
}

function nameOf(
  view: ScopeView,
  token: string,
  entries: readonly HistoryEntry[],
): string | undefined {
  const raisers = token === view.mark && view.raisedBy !== undefined ? [view.raisedBy] : []
  const writes = [...view.writes, ...view.waits].filter((write) => write.token === token)
  const known = [...raisers, ...entries, ...writes]
  // Any number of clients may send a stale token, so their addresses do not name its owner.
  const stale = entries.filter(({ event }) => event === 'stale_write')
  const owning = [...raisers, ...entries.filter(({ event }) => event !== 'stale_write'), ...writes]
  const lease = view.lease?.token === token ? view.lease : undefined
  const holder = lease?.holder ?? (token === view.mark ? grantingTo(view)?.holder : undefined)
  const name =
    holder ??
    known.find(({ holder }) => holder !== undefined)?.holder ??
    owning.find(({ client }) => client !== undefined)?.client ??
    owning.find(({ remote }) => remote !== undefined && !NOWHERE.has(remote))?.remote
  if (name !== undefined) return readable(name, 40)
  return stale.some((entry) => senderOf(entry) !== SOMEBODY) ? sendersOf(stale) : undefined
}

/**
 * The client that gets the lease once older writes have ended. Its token is already the mark, but
 * nobody holds the lease yet.
 */
export function grantingTo({ lease, asking, raisedBy, raisedAt }: ScopeView): AskView | undefined {
  if (lease !== undefined) return undefined
  // Not every mark records who raised it.
  return raisedBy === undefined
    ? asking.find(({ since }) => Date.parse(since) <= Date.parse(raisedAt))
    : asking.find(({ holder }) => holder === raisedBy.holder)
}

export const SOMEBODY = 'somebody'

/** The display name of a request's sender. The request's token is not used to identify it. */
export function senderOf({
  holder,
  client,
  remote = 'unknown',
}: Pick<HistoryEntry, 'holder' | 'client' | 'remote'>): string {
  return readable(holder ?? client ?? (NOWHERE.has(remote) ? SOMEBODY : remote), 40)
}

/** Names the first sender, and counts the others. */
export function sendersOf(entries: readonly HistoryEntry[]): string {
  const senders = new Set(entries.map(senderOf))
  const [first = SOMEBODY] = senders
  return andOthers(first, senders.size)
}

/** Addresses that identify no client. All clients of a Unix socket share one. */
const NOWHERE: ReadonlySet<string> = new Set(['unix:', 'unknown'])

/**
 * Whether this token never reached a client: the lease was abandoned first, and the same client
 * retried. Each attempt gets a new token.
 */
function isAttempt({ entries, name }: Owner, next: Owner | undefined): boolean {
  if (next === undefined || entries.length === 0) return false
  return next.name === name && entries.every(({ event }) => event === 'lease_abandoned')
}
