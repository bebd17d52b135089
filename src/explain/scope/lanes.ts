import { groupBy, sumBy } from '../../base/lists.ts'
import { BRIEF_MS, type HistoryEntry, type HistoryEvent } from '../../evidence/history/history.ts'
import { countOf, listFirst, MINUTE, readable, thousands } from '../words.ts'
import { hasFailed, isOverlapped, OBSERVED, READ_RESULTS } from './entries.ts'
import { isOlder, senderOf, type Owner } from './owners.ts'
import { isUnowned, type Situation } from './situation.ts'
import { waitOf } from './urgency.ts'

export interface Lane {
  readonly name: string
  /** Absent for a client that is only requesting the lease. */
  readonly token?: string
  /** Whether it owns the scope now. */
  readonly isOwner: boolean
  /** When it took the scope over. */
  readonly tookOver?: number | undefined
  /** In their order, without overlaps, and not in the future. */
  readonly spans: readonly Span[]
  /** Its ended writes and waits, and their settling, from the history. They lie on top of `spans`. */
  readonly ended: readonly Span[]
  readonly dots: readonly Dot[]
  /** Counts its stale writes, and names their senders. */
  readonly stale?: string | undefined
  /** The latest time at which its wait ends. */
  readonly unblockedBy?: number | undefined
}

/**
 * - `owns`: an active owner.
 * - `quiet`: a silent owner.
 * - `over`: no longer the owner.
 * - `open`: has a write in flight.
 * - `settles`: has a write that may still take effect.
 * - `waits`: blocked by another client.
 */
export interface Span {
  readonly is: 'owns' | 'quiet' | 'over' | 'open' | 'settles' | 'waits'
  readonly from: number
  readonly to: number
}

/** The writes that stand out. `passed` are stale writes that were only observed. */
export const SIGNS = ['refused', 'passed', 'overlapped', 'unknown', 'failed'] as const

export type Sign = (typeof SIGNS)[number]

/** Writes at one point in time. */
export interface Dot {
  readonly is: 'write' | Sign
  readonly at: number
  readonly count: number
}

/** Shorter silences are not drawn. */
const SILENCE = MINUTE

/** One lane for each owner, then one for each client that requests the lease. Oldest first. */
export function lanesOf(situation: Situation): Lane[] {
  const owners = situation.owners.filter(({ token }) => !isUnowned(situation, token))
  return [...owners.map((owner) => laneOf(situation, owner)), ...requesterLanes(situation)]
}

function laneOf(situation: Situation, owner: Owner): Lane {
  const { now, blocker } = situation
  const ended = endedSpansOf(situation, owner)
  return {
    name: owner.name ?? 'unknown',
    token: readable(owner.token),
    isOwner: owner === situation.owner && ownedUntil(situation, owner) === undefined,
    tookOver: owner.tookOver,
    spans: spansOf(situation, owner, ended).filter(({ from, to }) => from < to),
    ended: [...settlingSpansOf(owner, now), ...ended],
    dots: owner.entries.flatMap(dotsOf).filter(({ at }) => at <= now),
    stale: describeStale(owner),
    unblockedBy: waitsSince(situation, owner) === undefined ? undefined : blocker?.unblockedBy,
  }
}

/**
 * When an ownership ended: when its lease ended, or when a takeover or an operator raised the mark.
 * An ended lease counts although its token is still the mark, because anyone can acquire the scope.
 */
function ownedUntil({ view, owners }: Situation, owner: Owner): number | undefined {
  // Ignore raises above the current mark, because a reset has undone them.
  const raises = view.history.filter(
    ({ event, token = '' }) =>
      event === 'raised_by_hand' && isOlder(owner.token, token) && !isOlder(view.mark, token),
  )
  const ends = [
    view.lease?.token === owner.token && !view.lease.done ? undefined : owner.endedAt,
    ...owners.slice(owners.indexOf(owner) + 1).map(({ tookOver }) => tookOver),
    ...raises.map(({ at }) => Date.parse(at)),
  ].filter((at) => at !== undefined)
  return ends.length === 0 ? undefined : Math.min(...ends)
}

/** When an owner began to wait for older writes. */
function waitsSince({ waiting, owner }: Situation, { token }: Owner): number | undefined {
  return token === owner.token ? waiting.find(({ owns }) => owns)?.since : undefined
}

function endedSpansOf({ view, now }: Situation, owner: Owner): Span[] {
  return view.history.flatMap(({ event, token, until, durationMs }) => {
    if (token !== owner.token || durationMs === undefined) return []
    const to = Math.min(now, Date.parse(until))
    return { is: event === 'barrier_wait' ? 'waits' : 'open', from: to - durationMs, to }
  })
}

function settlingSpansOf({ entries }: Owner, now: number): Span[] {
  return entries.flatMap(({ until, settleMs }) => {
    const from = Math.min(now, Date.parse(until))
    return settleMs === undefined ? [] : { is: 'settles', from, to: Math.min(now, from + settleMs) }
  })
}

function spansOf(situation: Situation, owner: Owner, ended: readonly Span[]): Span[] {
  const { now, blocker } = situation
  const sentAt = sendTimesOf(situation, owner)
  const signs = owner.entries.filter(({ event }) => !NO_SIGNS.has(event))
  const began = [...sentAt, ...ended.map(({ from }) => from)]
  const start = owner.tookOver ?? Math.min(...signs.map(({ at }) => Date.parse(at)), ...began)
  const until = Math.min(now, ownedUntil(situation, owner) ?? now)
  // Only stale writes are known of this owner.
  if (start === Infinity) return [{ is: 'over', from: until, to: now }]

  const end = Math.max(start, until)
  const heard = [...signs.map(({ until }) => Date.parse(until)), ...began]
  if (owner === situation.owner && blocker?.is === 'lease') {
    heard.push(blocker.isSilent ? blocker.heardAt : now)
  }
  const last = Math.max(start, ...heard.filter((at) => at <= end))
  const quiet = end - last > SILENCE ? last : end
  const past: Span[] = [
    { is: 'owns', from: start, to: quiet },
    { is: 'quiet', from: quiet, to: end },
    { is: 'over', from: end, to: now },
  ]

  const open = Math.min(...sentAt)
  const waits = waitsSince(situation, owner) ?? Infinity
  const since = Math.max(start, Math.min(open, waits))
  if (since > now - BRIEF_MS) return past
  return [
    ...past.map((span) => ({ ...span, to: Math.min(span.to, since) })),
    { is: open <= waits ? 'open' : 'waits', from: since, to: now },
  ]
}

/** Events that do not show an active owner: others cause them, or they follow a takeover. */
const NO_SIGNS: ReadonlySet<HistoryEvent> = new Set<HistoryEvent>([
  'stale_write',
  'lease_expired',
  'released_by_hand',
])

function dotsOf(entry: HistoryEntry): Dot[] {
  const { at, until, count, durationMs } = entry
  const is = kindOf(entry)
  if (is === undefined) return []
  const last = { is, at: Date.parse(until), count }
  // An entry records only the times of its first and last occurrence.
  const dots =
    count === 1 || at === until
      ? [last]
      : [
          { is, at: Date.parse(at), count: count - 1 },
          { ...last, count: 1 },
        ]
  // A span shows the writes that have a duration.
  if (is !== 'write' || durationMs === undefined) return dots
  return dots.filter((dot) => dot.at < last.at - durationMs)
}

function kindOf(entry: HistoryEntry): Dot['is'] | undefined {
  if (entry.result === READ_RESULTS.observe) return undefined
  if (isOverlapped(entry)) return 'overlapped'
  if (hasFailed(entry)) return 'failed'
  const is = DOTS.get(entry.event)
  return is === 'refused' && entry.result === OBSERVED ? 'passed' : is
}

const DOTS: ReadonlyMap<HistoryEvent, Dot['is']> = new Map([
  ['write', 'write'],
  ['stale_write', 'refused'],
  ['outcome_unknown', 'unknown'],
])

/** `3 stale writes refused: 1 from 10.0.0.2 and 2 from 10.0.0.3` */
function describeStale({ entries, name }: Owner): string | undefined {
  const total = (some: readonly HistoryEntry[]) => sumBy(some, ({ count }) => count)
  const refused = entries.filter((entry) => kindOf(entry) === 'refused')
  const passed = entries.filter((entry) => kindOf(entry) === 'passed')
  const stale = [...refused, ...passed]
  if (stale.length === 0) return undefined
  const counts = [
    ...(refused.length > 0 ? [`${countOf(total(refused), 'stale write')} refused`] : []),
    ...(passed.length > 0 ? [`${countOf(total(passed), 'stale write')} let through`] : []),
  ].join(', ')
  // All writes with a lease's token have its holder, wherever they come from.
  const originOf = ({ client, remote = 'unknown' }: HistoryEntry) =>
    senderOf(client === undefined ? { remote } : { client })
  const groups = groupBy(stale, originOf)
  if (groups.length === 1 && stale.every((entry) => senderOf(entry) === name)) return counts
  const senders = groups.map((group) => `${thousands(total(group))} from ${originOf(group[0])}`)
  return `${counts}: ${listFirst(senders, NAMED_SENDERS)}`
}

const NAMED_SENDERS = 5

/** When the open writes of this owner were sent. */
function sendTimesOf({ view }: Situation, owner: Owner): number[] {
  const own = view.writes.filter(({ token }) => token === owner.token)
  return own.map(({ since }) => Date.parse(since))
}

function requesterLanes(situation: Situation): Lane[] {
  const { now, waiting, blocker } = situation
  const isSoon = waitOf(situation) === 'soon'
  return waiting
    .filter(({ owns }) => !owns)
    .map(({ who, since }) => ({
      name: who,
      isOwner: false,
      spans: [{ is: 'waits' as const, from: since, to: now }].filter(({ from, to }) => from < to),
      ended: [],
      dots: [],
      unblockedBy: isSoon ? blocker?.unblockedBy : undefined,
    }))
}
