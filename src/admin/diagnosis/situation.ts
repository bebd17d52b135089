import type { AskView, LeaseView, ScopeView, Settings, WriteView } from '../views.ts'
import type { HistoryEntry } from '../../telemetry/history/history.ts'
import { grantingTo, isOlder, ownersOf, senderOf, type Owner } from './owners.ts'
import { HOUR, MINUTE, readable } from './words.ts'

/** What the view of a scope comes to. All times are ms since 1970. */
export interface Situation {
  readonly view: ScopeView
  readonly settings: Settings
  readonly now: number
  readonly owners: readonly Owner[]
  /** The one with the newest token. */
  readonly owner: Owner
  /** Who waits: first the newest owner, and then who asks for the lease, the longest first. */
  readonly waiting: readonly Waiting[]
  /** What they wait for, or would have to wait for. */
  readonly blocker: Blocker | undefined
  /** Owners whose writes came too late in the last hour. The latest comes last. */
  readonly late: readonly Late[]
}

export interface Waiting {
  readonly who: string
  readonly since: number
  /** It has the newest token already. */
  readonly owns: boolean
  /** It keeps its place. Otherwise it asks again and again. */
  readonly queues: boolean
}

/** `goesOnBy`: when the scope is free at the latest, if that is known. */
export type Blocker =
  /** Older writes have no response yet, the oldest first. */
  | {
      readonly is: 'writes'
      readonly writes: readonly [WriteView, ...WriteView[]]
      readonly since: number
      readonly goesOnBy: number | undefined
    }
  /** The outcome of an older write is unknown. */
  | { readonly is: 'settling'; readonly token: string; readonly goesOnBy: number }
  /** Older writes may be under way where nobody can look. */
  | { readonly is: 'unseen'; readonly goesOnBy: undefined }
  | {
      readonly is: 'lease'
      readonly lease: LeaseView
      /** When its holder was heard from last. */
      readonly heardAt: number
      readonly isSilent: boolean
      readonly goesOnBy: number
    }

export interface Late {
  readonly owner: Owner
  readonly count: number
  readonly since: number
  readonly until: number
  /** They were forwarded all the same, because the route only observes. */
  readonly passed: boolean
}

/** The `result` of late writes on a route that only observes. */
export const OBSERVED = 'observed'

/** Whoever asks again within this time still waits. */
const ASKS_AGAIN = 5 * MINUTE

/** Holders of longer leases may not renew them at all, or only once in hours. */
const LONG_LEASE = 15 * MINUTE

/** If somebody asks for the scope, this is a long silence. */
const SILENT = 2 * MINUTE

/** Some seconds are normal, for a write and for a takeover. */
export const LONG = 10_000

/** What is over so soon needs nobody. */
export const SOON = 30_000

export function situationOf(view: ScopeView, settings: Settings, now: number): Situation {
  const owners = ownersOf(view)
  const found = owners.find(({ token }) => token === view.mark)
  const owner = found ?? { token: view.mark, name: undefined, tookOver: undefined, ended: undefined, entries: [] } // prettier-ignore
  const waiting = [...waitsOf(view, owner, now), ...asksOf(view, now)].toSorted(
    (a, b) => Number(b.owns) - Number(a.owns) || a.since - b.since,
  )
  const isHeldUp = waiting.some(({ owns }) => owns)
  return {
    ...{ view, settings, now, owners, owner, waiting },
    blocker: blockerOf(view, settings, owner, isHeldUp, now),
    late: owners
      .flatMap((each) => [lateOf(each, true, now), lateOf(each, false, now)].flat())
      .toSorted((a, b) => a.until - b.until),
  }
}

/** What the page shows first. */
export type Urgency =
  /** Somebody waits, and will for more than some seconds. */
  | 'stuck'
  /** Somebody waits, but not for long. */
  | 'soon'
  /** Somebody waits until the holder of the lease, which is at work, gives it up. */
  | 'in line'
  /** An operator has made the token of the last owner stale, which goes on with it. There is no other owner. */
  | 'shut out'
  /** Nobody waits, but the API has not responded a write for long. */
  | 'slow'
  | 'none'

export function urgencyOf(situation: Situation): Urgency {
  const { view, waiting, blocker, late, now } = situation
  const [first] = waiting
  if (first === undefined || blocker === undefined) {
    const isRefused = late.some(({ until, passed }) => !passed && now - until < MINUTE)
    if (isRefused && isUnowned(situation, view.mark)) return 'shut out'
    return view.writes.some(({ since }) => now - Date.parse(since) > SOON) ? 'slow' : 'none'
  }
  if (blocker.is === 'lease' && !blocker.isSilent) return 'in line'
  const isNew = blocker.is !== 'lease' && now - first.since < LONG
  const isSoonOver = blocker.goesOnBy !== undefined && blocker.goesOnBy - now <= SOON
  return isNew || isSoonOver ? 'soon' : 'stuck'
}

/**
 * The owner of a token, as sentences name it. An earlier one may have the name or the address of the newest.
 * Then the token tells them apart.
 */
export function ownerName({ owners, owner }: Situation, token: string): string {
  const name = owners.find((each) => each.token === token)?.name
  if (name === undefined) return `token ${readable(token)}`
  return name === owner.name && token !== owner.token ? `${name} (token ${readable(token)})` : name
}

/** The newest owner, if it waits for older writes to end. */
function waitsOf(view: ScopeView, owner: Owner, now: number): Waiting[] {
  const ask = grantingTo(view)
  if (view.waits.length === 0 && ask === undefined && !triesAgain(view, owner, now)) return []
  const times = [ask, ...view.waits].flatMap((one) => (one === undefined ? [] : [Date.parse(one.since)])) // prettier-ignore
  // A new owner waits from its first write on, however often it was told to try again.
  const since = Math.min(now, owner.tookOver ?? now, ...times)
  return [{ who: owner.name ?? `token ${readable(owner.token)}`, since, owns: true, queues: true }]
}

/** Whether the newest owner was told lately to try again, and would have to wait once more. */
function triesAgain(view: ScopeView, { entries }: Owner, now: number): boolean {
  const isHindered = view.settling.length > 0 || view.writes.some(({ token }) => isOlder(token, view.mark)) // prettier-ignore
  const told = entries.findLast(
    ({ event }) => event === 'barrier_timeout' || event === 'lease_abandoned',
  )
  return isHindered && told !== undefined && now - Date.parse(told.until) < ASKS_AGAIN
}

/** Who asks for the lease, by name. */
function asksOf(view: ScopeView, now: number): Waiting[] {
  const owner = view.lease?.holder ?? grantingTo(view)?.holder ?? view.raisedBy?.holder
  const asking = new Map<string, Waiting>()
  const note = ({ holder, since }: AskView, queues: boolean) => {
    if (holder === owner) return
    const known = asking.get(holder)
    asking.set(holder, {
      who: readable(holder, 40),
      since: Math.min(Date.parse(since), known?.since ?? Infinity),
      owns: false,
      queues: queues || known?.queues === true,
    })
  }
  for (const ask of view.asking) note(ask, true)
  for (const [holder, { since, until }] of refusedAsks(view.history)) {
    if (asking.has(holder) || now - until < ASKS_AGAIN) {
      note({ holder, since: new Date(since).toISOString() }, false)
    }
  }
  return [...asking.values()]
}

/** Since when, and until when, each of those who were refused the lease has asked without a long pause. */
function refusedAsks(history: readonly HistoryEntry[]) {
  const asks = new Map<string, { since: number; until: number }>()
  /** They have had the lease since. */
  const granted = new Set<string>()
  for (const { event, at, until, holder } of history) {
    if (holder === undefined) continue
    if (event === 'lease_granted') granted.add(holder)
    if (event !== 'lease_refused' || granted.has(holder)) continue
    const [first, last] = [Date.parse(at), Date.parse(until)]
    const later = asks.get(holder)
    if (later === undefined) asks.set(holder, { since: first, until: last })
    else if (later.since - last < ASKS_AGAIN) later.since = Math.min(first, later.since)
  }
  return asks
}

/** How long newer owners wait after these writes have timed out. Older replicas do not report it. */
export function settleMsOf(writes: readonly WriteView[], settings: Settings): number {
  return Math.max(...writes.map(({ settleMs }) => settleMs ?? settings.settleMs))
}

function blockerOf(
  view: ScopeView,
  settings: Settings,
  owner: Owner,
  isHeldUp: boolean,
  now: number,
): Blocker | undefined {
  const older = view.writes.filter(({ token }) => isOlder(token, view.mark))
  const [oldest, ...others] = older.toSorted((a, b) => Date.parse(a.since) - Date.parse(b.since))
  if (oldest !== undefined) {
    const ends = older.map(({ endsBy }) => (endsBy === undefined ? NaN : Date.parse(endsBy)))
    const last = Math.max(...ends)
    const settleMs = settleMsOf(older, settings)
    const goesOnBy = Number.isNaN(last) ? undefined : Math.max(now, last) + settleMs
    return { is: 'writes', writes: [oldest, ...others], since: Date.parse(oldest.since), goesOnBy }
  }
  const settling = view.settling
    .filter(({ token }) => isOlder(token, view.mark))
    .map(({ token, until }) => ({ token, until: Date.parse(until) }))
    .toSorted((a, b) => b.until - a.until)[0]
  if (settling !== undefined && settling.until > now) {
    return { is: 'settling', token: settling.token, goesOnBy: settling.until }
  }
  if (isHeldUp) return { is: 'unseen', goesOnBy: undefined }
  const { lease } = view
  if (lease === undefined) return undefined
  const heardAt = Math.min(now, heardFrom(view, owner, lease))
  const silentMs = now - heardAt
  const renews = Date.parse(lease.heardAt) - Date.parse(lease.since) > 1_000
  const isSilent = silentMs > (renews || lease.ttlMs <= LONG_LEASE ? lease.ttlMs / 2 : SILENT)
  return { is: 'lease', lease, heardAt, isSilent, goesOnBy: Date.parse(lease.until) }
}

function heardFrom({ writes }: ScopeView, { entries }: Owner, lease: LeaseView): number {
  const own = writes.filter(({ token }) => token === lease.token)
  const signs = entries.filter(({ event }) => event === 'write' || event === 'outcome_unknown')
  return Math.max(
    Date.parse(lease.heardAt),
    ...signs.map(({ until }) => Date.parse(until)),
    ...own.map(({ since }) => Date.parse(since)),
  )
}

function lateOf(owner: Owner, passed: boolean, now: number): Late[] {
  const late = owner.entries.filter(
    ({ event, until, result }) =>
      event === 'stale_write' && (result === OBSERVED) === passed && now - Date.parse(until) < HOUR,
  )
  const [first] = late
  if (first === undefined) return []
  const count = late.reduce((sum, { count }) => sum + count, 0)
  const until = Math.max(...late.map(({ until }) => Date.parse(until)))
  return [{ owner, count, since: Date.parse(first.at), until, passed }]
}

/** Whether nobody has this token, because it comes from an operator who raised the mark by hand. */
export function isUnowned({ view, owner }: Situation, token: string): boolean {
  return (
    token === view.mark &&
    view.raisedBy?.by !== undefined &&
    view.lease?.token !== token &&
    owner.entries.length + view.writes.filter((write) => write.token === token).length === 0
  )
}

/** A client that did something wrong, other than to come too late. */
export interface ClientError {
  readonly who: string
  /** It goes on after "writes". */
  readonly how: string
  /** What became of the write. */
  readonly end: string
  readonly result: string
}

/** The mistakes of the last hour. The newest comes first. */
export function clientErrorsIn({ view, now }: Situation): ClientError[] {
  return view.history
    .filter(({ until }) => now - Date.parse(until) < HOUR)
    .flatMap((entry) => describeClientError(entry) ?? [])
}

export function describeClientError(entry: HistoryEntry): ClientError | undefined {
  const { event, result: reason = 'refused' } = entry
  if (event !== 'unissued_write' && event !== 'write_refused') return undefined
  const result = event === 'unissued_write' ? 'unissued' : reason
  const end = reason === OBSERVED ? 'passes, because the route only observes' : 'is refused'
  return { who: senderOf(entry), how: HOW.get(result) ?? `(${readable(result)})`, end, result }
}

const HOW: ReadonlyMap<string, string> = new Map([
  ['missing', 'without a token'],
  ['malformed', 'with a malformed token'],
  ['unissued', 'with a token that was not issued for this scope'],
  ['repeated', 'with a token that had been used before'],
  ['busy', 'while too many others wait'],
  ['unavailable', 'while the fence cannot record it'],
  ['unreachable', 'while the API cannot be reached'],
  ['incomplete', 'with an incomplete body'],
])
