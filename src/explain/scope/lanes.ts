import type { HistoryEntry, HistoryEvent } from '../../evidence/history/history.ts'
import { MINUTE, readable } from '../words.ts'
import { OBSERVED, READ_RESULTS } from './entries.ts'
import { isOlder, type Owner } from './owners.ts'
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
  readonly dots: readonly Dot[]
  /** The latest time at which its wait ends. */
  readonly unblockedBy?: number | undefined
}

/**
 * - `owns`: an active owner.
 * - `quiet`: a silent owner.
 * - `over`: no longer the owner.
 * - `open`: has a write in flight.
 * - `waits`: blocked by another client.
 */
export interface Span {
  readonly is: 'owns' | 'quiet' | 'over' | 'open' | 'waits'
  readonly from: number
  readonly to: number
}

/** Writes at one point in time. */
export interface Dot {
  readonly is: 'write' | 'refused' | 'unknown'
  readonly at: number
  readonly count: number
}

/** Shorter silences are not drawn. */
const SILENCE = MINUTE

/** Shorter waits and writes are not drawn. */
const BRIEF = 1_000

/** One lane for each owner, then one for each client that requests the lease. Oldest first. */
export function lanesOf(situation: Situation): Lane[] {
  const owners = situation.owners.filter(({ token }) => !isUnowned(situation, token))
  return [...owners.map((owner) => laneOf(situation, owner)), ...requesterLanes(situation)]
}

function laneOf(situation: Situation, owner: Owner): Lane {
  const { now, blocker } = situation
  return {
    name: owner.name ?? 'unknown',
    token: readable(owner.token),
    isOwner: owner === situation.owner && ownedUntil(situation, owner) === undefined,
    tookOver: owner.tookOver,
    spans: spansOf(situation, owner).filter(({ from, to }) => from < to),
    dots: owner.entries.flatMap(dotsOf).filter(({ at }) => at <= now),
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
    view.lease?.token === owner.token ? undefined : owner.endedAt,
    ...owners.slice(owners.indexOf(owner) + 1).map(({ tookOver }) => tookOver),
    ...raises.map(({ at }) => Date.parse(at)),
  ].filter((at) => at !== undefined)
  return ends.length === 0 ? undefined : Math.min(...ends)
}

/** When an owner began to wait for older writes. */
function waitsSince({ waiting, owner }: Situation, { token }: Owner): number | undefined {
  return token === owner.token ? waiting.find(({ owns }) => owns)?.since : undefined
}

function spansOf(situation: Situation, owner: Owner): Span[] {
  const { now, blocker } = situation
  const sentAt = sendTimesOf(situation, owner)
  const signs = owner.entries.filter(({ event }) => !NO_SIGNS.has(event))
  const start = owner.tookOver ?? Math.min(...signs.map(({ at }) => Date.parse(at)), ...sentAt)
  const until = Math.min(now, ownedUntil(situation, owner) ?? now)
  // Only stale writes are known of this owner.
  if (start === Infinity) return [{ is: 'over', from: until, to: now }]

  const end = Math.max(start, until)
  const heard = [...signs.map(({ until }) => Date.parse(until)), ...sentAt]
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
  if (since > now - BRIEF) return past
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

function dotsOf({ event, at, until, count, result }: HistoryEntry): Dot[] {
  const is = DOTS.get(event)
  if (is === undefined || result === READ_RESULTS.observe) return []
  const last = { is: result === OBSERVED ? 'write' : is, at: Date.parse(until) }
  if (count === 1 || at === until) return [{ ...last, count }]
  // An entry records only the times of its first and last occurrence.
  return [
    { ...last, at: Date.parse(at), count: count - 1 },
    { ...last, count: 1 },
  ]
}

const DOTS: ReadonlyMap<HistoryEvent, Dot['is']> = new Map([
  ['write', 'write'],
  ['stale_write', 'refused'],
  ['outcome_unknown', 'unknown'],
])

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
      dots: [],
      unblockedBy: isSoon ? blocker?.unblockedBy : undefined,
    }))
}
