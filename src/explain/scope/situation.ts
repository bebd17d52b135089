import { NIGHTLY_MS } from '../../base/duration.ts'
import { maxBy } from '../../base/lists.ts'
import type { SettleCause } from '../../model/settle-cause.ts'
import type { LeaseView, Overview, ScopeView, Settings, WriteView } from '../views.ts'
import type { HistoryEntry } from '../../evidence/history/history.ts'
import { MINUTE, readable } from '../words.ts'
import { hasFailed } from './entries.ts'
import { highMarkOf, sinceReset, type HighMark } from './high-mark.ts'
import {
  grantingTo,
  isOlder,
  ownersOf,
  senderOf,
  wasResumed,
  wasSetManually,
  type Owner,
} from './owners.ts'

/** Facts derived from the view of a scope. All times are ms since 1970. */
export interface Situation {
  /** Its history begins at the last reset. */
  readonly view: ScopeView
  readonly settings: ScopeSettings
  readonly now: number
  readonly owners: readonly Owner[]
  /** The owner whose token is the mark. */
  readonly owner: Owner
  /**
   * The newest owner if it waits, then the clients with a pending lease request, longest wait
   * first.
   */
  readonly waiting: readonly Waiting[]
  /** What the clients in `waiting` wait for, or what a new client would have to wait for. */
  readonly blocker: Blocker | undefined
  /** Set if the mark seems to be wrong. */
  readonly highMark: HighMark | undefined
  /**
   * `store resume` has set the mark, and new owners still come with tokens of an earlier
   * generation.
   */
  readonly lacksGeneration: boolean
}

export interface ScopeSettings extends Settings {
  readonly leases?: boolean
}

export function scopeSettingsOf({ settings, leases }: Overview): ScopeSettings {
  return { ...settings, leases }
}

export interface Waiting {
  readonly who: string
  readonly since: number
  /** Whether the client already has the newest token. */
  readonly owns: boolean
  /** True if its request is pending, false if it has to ask again. */
  readonly queues: boolean
}

/**
 * What keeps a new owner waiting. `unblockedBy` is the latest time at which the scope becomes free,
 * if that is known.
 */
export type Blocker =
  /**
   * Older writes have not ended, the oldest first. The proxy gives up on the last of them at
   * `endsBy`.
   */
  | {
      readonly is: 'writes'
      readonly writes: readonly [WriteView, ...WriteView[]]
      readonly since: number
      readonly endsBy: number | undefined
      readonly unblockedBy: number | undefined
    }
  /**
   * The upstream may still apply an older write. It has no `token` if an earlier run or a silent
   * replica sent it.
   */
  | {
      readonly is: 'settling'
      readonly token: string | undefined
      readonly cause: SettleCause | undefined
      readonly unblockedBy: number
    }
  /** Older writes may be in flight at another replica, or from before a restart. */
  | { readonly is: 'unseen'; readonly unblockedBy: undefined }
  /** The waiting writes have several scopes, and `scope` is not free yet. */
  | { readonly is: 'other scope'; readonly scope: string; readonly unblockedBy: undefined }
  | {
      readonly is: 'lease'
      readonly lease: LeaseView
      /** When its holder was heard from last. */
      readonly heardAt: number
      readonly isSilent: boolean
      readonly unblockedBy: number
    }

export type Behind<Kind extends Blocker['is']> = Extract<Blocker, { is: Kind }>

/** A client that was turned away within this time may still want the scope. */
export const ASKS_AGAIN = 5 * MINUTE

/** The holder of a lease with a longer TTL may renew it only once in hours, or never. */
const LONG_LEASE = 15 * MINUTE

/** The holder of a long lease that was never renewed counts as silent after this time. */
const SILENT = 2 * MINUTE

export function situationOf(whole: ScopeView, settings: ScopeSettings, now: number): Situation {
  const view = sinceReset(whole)
  const { owners, owner } = ownersOf(view)
  const waiting = [...waitsOf(view, owner, now), ...asksOf(view)].toSorted(
    (a, b) => Number(b.owns) - Number(a.owns) || a.since - b.since,
  )
  const isOwnerWaiting = waiting.some(({ owns }) => owns)
  const blocker = blockerOf(view, settings, owner, isOwnerWaiting, now)
  const rising = highMarkOf(view, now)
  // A mark from `store resume` is meant to be above all earlier tokens, and no reset lowers it.
  const lacksGeneration = rising !== undefined && wasResumed(view)
  const highMark = lacksGeneration ? undefined : rising
  return { view, settings, now, owners, owner, waiting, blocker, highMark, lacksGeneration }
}

/**
 * The display name of a token's owner. Adds the token if an earlier owner has the same name as the
 * newest.
 */
export function ownerName({ owners, owner }: Situation, token: string): string {
  const name = owners.find((each) => each.token === token)?.name
  if (name === undefined) return `token ${readable(token)}`
  return name === owner.name && token !== owner.token ? `${name} (token ${readable(token)})` : name
}

/** The scope's last write, if that has got a server error, or has lost its connection. */
export function lastFailureOf({ view, now }: Situation): HistoryEntry | undefined {
  const last = view.history.find(({ event }) => event === 'write' || event === 'outcome_unknown')
  if (last === undefined || now - Date.parse(last.until) >= NIGHTLY_MS) return undefined
  return hasFailed(last) || last.result === 'reset' ? last : undefined
}

/** The newest owner, if it waits for older writes to end. */
function waitsOf(view: ScopeView, owner: Owner, now: number): Waiting[] {
  const ask = grantingTo(view)
  const queues = view.waits.length > 0 || ask !== undefined
  if (!queues && !isStillBlocked(view, owner, now)) return []
  const times = [ask, ...view.waits].flatMap((one) =>
    one === undefined ? [] : [Date.parse(one.since)],
  )
  // A new owner waits from its first write on, however often it was told to try again.
  const hasWritten = owner.entries.some(({ event }) => event === 'write')
  const tookOver = otherScopeOf(view) === undefined && !hasWritten ? owner.tookOver : undefined
  const since = Math.min(now, tookOver ?? now, ...times, ...abandonedAt(view, owner, now))
  return [{ who: owner.name ?? `token ${readable(owner.token)}`, since, owns: true, queues }]
}

/**
 * The times at which this owner abandoned earlier lease requests that waited for the same writes.
 * Each request had a token of its own.
 */
function abandonedAt(view: ScopeView, { name }: Owner, now: number): number[] {
  const { history, writes } = view
  // A lease is granted only when all older writes have settled.
  const grantedAt = history.find(({ event }) => event === 'lease_granted')?.at ?? ''
  const isSettling = settlingOf(view, now) !== undefined
  const wasBlocked = ({ token = '', at }: HistoryEntry) =>
    (isSettling && at > grantedAt) || writes.some((write) => isOlder(write.token, token))
  return history
    .filter((entry) => entry.event === 'lease_abandoned' && senderOf(entry) === name)
    .filter(wasBlocked)
    .map(({ at }) => Date.parse(at))
}

/** The other scope that blocks the writes waiting here, if nothing in this scope blocks them. */
function otherScopeOf({ waits }: ScopeView): string | undefined {
  return waits.every(({ waitsIn }) => waitsIn !== undefined) ? waits[0]?.waitsIn : undefined
}

/** Whether the newest owner has timed out or given up, and would have to wait again. */
function isStillBlocked(view: ScopeView, { entries }: Owner, now: number): boolean {
  const timeout = entries.findLast(
    ({ event }) => event === 'barrier_timeout' || event === 'lease_abandoned',
  )
  if (timeout === undefined) return false
  // Do not apply `ASKS_AGAIN`: a write may settle for much longer than any client keeps retrying.
  if (settlingOf(view, now) !== undefined) return true
  const isBlocked = view.writes.some(({ token }) => isOlder(token, view.mark))
  return isBlocked && now - Date.parse(timeout.until) < ASKS_AGAIN
}

/**
 * The pending lease requests. Clients whose request was refused are left out, because they may have
 * exited.
 */
function asksOf(view: ScopeView): Waiting[] {
  const granting = grantingTo(view)
  const owner = view.lease?.holder ?? granting?.holder ?? view.raisedBy?.holder
  const asking = view.asking.filter((ask) => ask !== granting)
  return asking.map(({ holder, since }) => ({
    // Workers on one machine have the same name, unless they choose one.
    who: `${readable(holder, 40)}${holder === owner ? ' (another request)' : ''}`,
    since: Date.parse(since),
    owns: false,
    queues: true,
  }))
}

/** How long newer owners wait after these writes have timed out. */
export function settleMsOf(writes: readonly WriteView[], settings: Settings): number {
  return Math.max(...writes.map(({ settleMs }) => settleMs ?? settings.settleMs))
}

function blockerOf(
  view: ScopeView,
  settings: Settings,
  owner: Owner,
  isOwnerWaiting: boolean,
  now: number,
): Blocker | undefined {
  const open = openWritesOf(view, settings, now)
  const settling = settlingOf(view, now)
  // If older writes are both open and settling, report those that block for longer.
  const settlesLast =
    settling !== undefined && settling.unblockedBy > (open?.unblockedBy ?? Infinity)
  const older = settlesLast ? settling : (open ?? settling)
  if (older !== undefined) return older
  const scope = otherScopeOf(view)
  if (scope !== undefined) return { is: 'other scope', scope, unblockedBy: undefined }
  if (isOwnerWaiting) return { is: 'unseen', unblockedBy: undefined }
  const { lease } = view
  if (lease === undefined) return undefined
  const heardAt = Math.min(now, heardFrom(view, owner, lease))
  const silentMs = now - heardAt
  const renews = Date.parse(lease.heardAt) - Date.parse(lease.since) > 1_000
  const limitMs = renews || lease.ttlMs <= LONG_LEASE ? lease.ttlMs / 2 : SILENT
  const isSilent = silentMs > limitMs && !lease.done
  return { is: 'lease', lease, heardAt, isSilent, unblockedBy: Date.parse(lease.until) }
}

function openWritesOf(view: ScopeView, settings: Settings, now: number): Blocker | undefined {
  const older = view.writes.filter(({ token }) => isOlder(token, view.mark))
  const [oldest, ...others] = older.toSorted((a, b) => Date.parse(a.since) - Date.parse(b.since))
  if (oldest === undefined) return undefined
  const ends = older.map(({ endsBy }) => (endsBy === undefined ? NaN : Date.parse(endsBy)))
  const endsBy = ends.some(Number.isNaN) ? undefined : Math.max(...ends)
  return {
    is: 'writes',
    writes: [oldest, ...others],
    since: Date.parse(oldest.since),
    endsBy,
    unblockedBy: endsBy && Math.max(now, endsBy) + settleMsOf(older, settings),
  }
}

/** The older write that settles last, at any replica. */
function settlingOf(view: ScopeView, now: number): Behind<'settling'> | undefined {
  const { settling, mark, settlingElsewhereUntil: until } = view
  const older = settling.filter(({ token }) => isOlder(token, mark))
  const elsewhere = until === undefined ? [] : [{ token: undefined, cause: undefined, until }]
  const last = maxBy([...older, ...elsewhere], (one) => Date.parse(one.until))
  if (last === undefined) return undefined
  const { token, cause } = last
  const unblockedBy = Date.parse(last.until)
  return unblockedBy > now ? { is: 'settling', token, cause, unblockedBy } : undefined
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

/** Whether this token has no owner, because an operator set the mark to it. */
export function isUnowned({ view, owner }: Situation, token: string): boolean {
  return (
    token === view.mark &&
    wasSetManually(view) &&
    view.lease?.token !== token &&
    owner.entries.length + view.writes.filter((write) => write.token === token).length === 0
  )
}
