/** The types and constants of the records. `schema.ts` describes the fields. The page imports this file, so it loads nothing. */
import type * as z from 'zod'
import type * as schema from './schema.ts'

export type Records = z.infer<typeof schema.records>
export type Mode = z.infer<typeof schema.mode>
export type RouteKey = z.infer<typeof schema.routeKey>
export type RouteRecord = z.infer<typeof schema.routeRecord>
export type RecentWrites = z.infer<typeof schema.recentWrites>
export type RecentWrite = z.infer<typeof schema.recentWrite>
export type StaleWrite = z.infer<typeof schema.staleWrite>
export type TokenlessWrite = z.infer<typeof schema.tokenlessWrite>
export type RefusalGroup = z.infer<typeof schema.refusalGroup>
export type DroppedRefusals = z.infer<typeof schema.droppedRefusals>
export type Answers = z.infer<typeof schema.answers>
export type Streak = z.infer<typeof schema.streak>
export type Example = z.infer<typeof schema.example>
export type SlowWrite = z.infer<typeof schema.slowWrite>
export type TimedOutWrite = z.infer<typeof schema.timedOutWrite>
export type UnfinishedWrite = z.infer<typeof schema.unfinishedWrite>
export type LeaseRecord = z.infer<typeof schema.leaseRecord>
export type InvalidRecord = z.infer<typeof schema.invalidRecord>
export type InvalidGroup = z.infer<typeof schema.invalidGroup>
export type LostMarks = z.infer<typeof schema.lostMarks>
export type FloorRefusal = z.infer<typeof schema.floorRefusal>
export type NameRecord = z.infer<typeof schema.nameRecord>
export type NameUse = z.infer<typeof schema.nameUse>
export type Change = z.infer<typeof schema.change>
export type Conflict = z.infer<typeof schema.conflict>
export type NameWrites = z.infer<typeof schema.nameWrites>
export type RefusedRecord = z.infer<typeof schema.refusedRecord>
export type RefusedPeriod = z.infer<typeof schema.refusedPeriod>
export type FailedHandshake = z.infer<typeof schema.failedHandshake>
export type InvalidRequest = Omit<InvalidGroup, 'count' | 'until'>

/**
 * What the proxy did with a write.
 * - `fenced`: it passed the fence.
 * - `refused`: it was not forwarded.
 * - `observed`: it was forwarded, because its route does not enforce.
 * - `passed`: it was forwarded, because a setting with the value `pass` asks for that.
 */
export type Disposition = 'fenced' | 'refused' | 'observed' | 'passed'

/** A route is judged by this many writes. */
export const RECENT_WRITES = 30

/** The API has answered below 400. */
export const WORKED = 'worked'

/** A new owner's write got `busy`, because it had waited for older writes for `takeoverTimeout`. */
export const WAITED = 'barrier_timeout'

/** These refusals are the fence at work. */
export const STALE: ReadonlySet<string> = new Set(['stale', 'superseded', 'repeated'])

/** These refusals tell the client to try again. They say nothing against the write. */
export const TRANSIENT: ReadonlySet<string> = new Set(['busy', 'unavailable'])

/** An observed write was still open when a newer owner's write began. */
export const OVERLAPPED = 'overlapped'

/** A write has failed the last check. Its client gets `unavailable`, but the cause is a bug, and not the store. */
export const CHECK_FAILED = 'guarantee_check_failed'

/** The label of writes that have no route, as in the metrics. */
export const NO_ROUTE = 'none'

/** The label of removed routes, and of those that have found no room. */
export const OTHER_ROUTES = 'others'

/** So many handshakes must fail on their certificates to be a warning. */
export const FAILED_HANDSHAKES = 10

/** OpenSSL's code for a client that has sent no certificate. */
export const NO_CERTIFICATE = 'ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE'

const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS

/** Groups are listed for this long after their last write, so that a weekly job stays visible. */
export const LISTED_MS = 8 * DAY_MS

/** An example is replaced by a write of a later minute, so that no example is much older than its time says. */
export function isLaterMinute(at: number, earlier: number): boolean {
  return Math.floor(at / MINUTE_MS) > Math.floor(earlier / MINUTE_MS)
}
