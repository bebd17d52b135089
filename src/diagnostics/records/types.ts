/**
 * What one proxy has seen of its writes. These values are JSON: they are stored in `history.db`, and sent to other
 * replicas. All times are ms since 1970.
 *
 * The names of the fields are a format that other releases read. So `rows`, `handling`, `rest` and `placement` keep
 * their names, although the code speaks of groups, dispositions, others and matches.
 */

export interface Records {
  /** When recording began. */
  since: number
  /** The upstream that `unreachable` and the failures refer to. */
  upstream: string
  /** See `RecordSettings`. These three are absent in the records of 0.3.0. */
  digest?: string | undefined
  clientsDigest?: string | undefined
  leasesDigest?: string | undefined
  routes: RouteRecord[]
  /** Requests that found no connection to the upstream, since its last response. */
  unreachable: Streak | undefined
  /** The time of that response, or 0. Absent in the records of 0.3.0. */
  respondedAt?: number | undefined
  /** By the hash of a scope: when its owner has last written. Absent in the records of 0.3.0. */
  owners?: [scope: number, at: number][] | undefined
  /** The hashes of the senders and paths that have come with a token, on routes that cover every path. */
  withToken?: [hash: number, at: number][] | undefined
  leases: LeaseRecord
  lostMarks: LostMarks | undefined
  /** The `readingWord` of each request that has come with a token. Older releases do not record them. */
  readsWithToken?: string[] | undefined
  /** By `requestKey` and `senderKey`: the last observed write that would have passed. Absent in the records of 0.3.0. */
  passed?: [key: string, at: number][] | undefined
  /** Absent if no write has declared a name, and in the records of 0.3.0. */
  names?: NameRecord | undefined
  /** Absent if there was no such request, and in the records of 0.3.0. */
  invalid?: InvalidRecord | undefined
  /** Absent if the issue floor has refused nothing, and in the records of 0.3.0. */
  belowFloor?: FloorRefusal[] | undefined
}

/** The last write that the issue floor has made stale in a scope. */
export interface FloorRefusal {
  readonly scope: string
  readonly token: string
  readonly at: number
}

export type Mode = 'enforce' | 'observe' | 'pass'

/** A `pass` route can have the same path as one that fences, so the label alone is not unique. */
export interface RouteKey {
  readonly route: string
  readonly isPass: boolean
}

export interface RouteRecord extends RouteKey {
  /** Undefined if the settings no longer have the route. Its slow writes still count for 26 hours. */
  mode: Mode | undefined
  /** Of the settings under which `recent` was recorded. Absent in the records of 0.3.0. */
  digest?: string | undefined
  /** Absent in the records of 0.3.0, so read it with `recentOf`. */
  recent?: RecentWrites | undefined
  /** Its first and its last write. */
  since: number
  until: number
  /** How many writes had each result. */
  results: Record<string, number>
  /** How many came while the route observed, even if the upstream could not be reached. */
  observed: number
  /** How many passed the fence and got a status below 400. 0.3.0 counts up to 499. */
  fenced: number
  /** Each of these times is 0 if there was no such write. */
  lastForwardedAt: number
  lastSuccessAt: number
  lastFailureAt: number
  /** The last write that counts as `fenced`. 0 again when `Records.digest` changes. */
  lastFencedAt: number
  /** The upstream's responses to observed writes that would have passed. Absent if it has sent none. */
  answers?: Answers | undefined
  /** Refused writes since the last that was forwarded. Stale writes do not count. Only 0.3.0 judges by it. */
  refusals: Streak | undefined
  /** Writes that got a 5xx or no response, since the last lower status. Only 0.3.0 judges by it. */
  failures: Streak | undefined
  /** The slowest write of each hour, and the newest; oldest first. A write is left out if a later one was slower. */
  slowest: SlowWrite[]
  /** The same among those that outlasted their `settle`. Another method or a MOVE may be allowed more time. */
  overdue: SlowWrite[]
  /** The last write that the upstream did not respond to in time. One without `settle` has priority for 26 hours. */
  timeout: TimedOutWrite | undefined
  /** For each status in `settleAfter`: the last write that got it. */
  unfinished: UnfinishedWrite[]
  rows: RefusalGroup[]
  /** The groups that have left `rows`, by reason and disposition. */
  dropped?: DroppedRefusals[] | undefined
}

/** Each list is in the order of time. It has the last `RECENT_WRITES` one by one, and earlier ones merged. */
export interface RecentWrites {
  /** Those that count for or against the route. */
  counted: RecentWrite[]
  stale: StaleWrite[]
  /** Refused on a route that covers every path. Neither their sender nor their path had come with a token. */
  tokenless: TokenlessWrite[]
}

/** One write, or several that were merged. */
export interface RecentWrite {
  /** `WORKED`, `WAITED`, `CHECK_FAILED`, a refusal, the API's status, `reset` or `timeout`. */
  readonly result: string
  count: number
  since: number
  readonly until: number
}

/** `scope` and `token` are hashes. */
export interface StaleWrite extends RecentWrite {
  readonly scope: number
  readonly token: number
  /** Its token was far below the mark. */
  readonly isFarBelow: boolean
}

/** `sender` and `path` are hashes. */
export interface TokenlessWrite extends RecentWrite {
  readonly sender: number
  readonly path: number
}

/** A route is judged by this many writes. */
export const RECENT_WRITES = 30

/** The API has answered below 400. */
export const WORKED = 'worked'

/** A new owner's write got `busy`, because it had waited for older writes for `takeoverTimeout`. */
export const WAITED = 'barrier_timeout'

/** Refusals without details, because they are old or the routes have changed. */
export interface DroppedRefusals extends Pick<RefusalGroup, 'reason' | 'handling'> {
  count: number
  since: number
  until: number
  /** The last of them that enforcing may still refuse, or 0. */
  openUntil: number
}

export interface Answers {
  readonly count: number
  /** The lowest status. */
  readonly best: number
}

/** Events of one kind in a row. */
export interface Streak {
  count: number
  since: number
  until: number
  /** That of the last: a result, a status or an error code. */
  reason: string
}

/** A write without its query and body. */
export interface Example {
  readonly method: string
  readonly path: string
  readonly isUpgrade: boolean
  readonly hasToken: boolean
  /** The identity in its certificate, or else its address. */
  readonly sender: string
  /** Tells apart the programs at one address. */
  readonly userAgent?: string | undefined
  /** The address of its connection, if that named another client, but was not in `trustedProxies`. */
  readonly proxy?: string | undefined
  /** The path of its `Destination`. Only kept with a time, because that route's `settle` counts too. */
  readonly destination?: string | undefined
}

export interface SlowWrite {
  readonly example: Example
  readonly at: number
  /** From its last byte to the end of the response. */
  readonly durationMs: number
}

export interface TimedOutWrite extends SlowWrite {
  /** `responseTimeout` at that time. */
  readonly limitMs: number
}

export interface UnfinishedWrite {
  example: Example
  at: number
  readonly status: number
}

/**
 * What the proxy did with a write.
 * - `fenced`: it passed the fence.
 * - `refused`: it was not forwarded.
 * - `observed`: it was forwarded, because its route does not enforce.
 * - `passed`: it was forwarded, because a setting with the value `pass` asks for that.
 */
export type Disposition = 'fenced' | 'refused' | 'observed' | 'passed'

/** Writes that were refused, or would be, with the same reason, method, path shape, sender and `User-Agent`. */
export interface RefusalGroup extends RouteKey {
  /** A result, or `OVERLAPPED`. */
  readonly reason: string
  readonly handling: Exclude<Disposition, 'fenced'>
  /** The group stands for all further paths of its sender, or for all further senders. */
  readonly rest: 'paths' | 'senders' | undefined
  /** A write from the minute of the last. In a group with `rest`, the last. */
  example: Example
  /** The `matchText` of the example when it was recorded. */
  placement: string
  count: number
  since: number
  until: number
}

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

export interface LeaseRecord {
  /** The last request for a lease that was valid and permitted. 0 if there was none. */
  lastValidAt: number
  /** The refused requests since then. */
  refusals: Streak | undefined
  /** Their first few senders. */
  senders: string[]
  /** When the first of these was recorded. Absent in the records of 0.3.0. */
  sendersSince?: number | undefined
}

/** The requests that were refused before they had a route. Their paths are not kept: they may hold a lease id. */
export interface InvalidRecord {
  /** All of them, also those that are in no group. */
  readonly count: number
  readonly since: number
  readonly until: number
  readonly groups: readonly InvalidGroup[]
}

export interface InvalidRequest {
  /** As in the log. */
  readonly reason: string
  /** Undefined if it is not known. */
  readonly method?: string | undefined
  readonly sender: string
  readonly hasToken: boolean
}

export interface InvalidGroup extends InvalidRequest {
  count: number
  until: number
}

/** At a start, the history knew higher tokens than the store. */
export interface LostMarks {
  readonly at: number
  /** Only the most recently used scopes are compared. */
  readonly scopes: number
  /** One of them, with the token in the history. */
  readonly scope: string
  readonly token: string
}

/** What the writes on routes with `declare` have named and changed. */
export interface NameRecord {
  readonly uses: readonly NameUse[]
  /** A sample of the changed URLs, each with its last change. */
  readonly changes: readonly Change[]
  readonly conflicts: readonly Conflict[]
}

export interface NameUse {
  /** Undefined for all names that found no room. */
  readonly name?: string | undefined
  writes: number
  until: number
}

/** A POST, PUT, PATCH or DELETE that the fence has accepted, and that has succeeded. */
export interface Change {
  readonly method: string
  /** Its path. If it has a query or is too long, a `?` and a digest of the whole target follow. */
  readonly url: string
  readonly names: readonly string[]
  at: number
}

/** Two changes of one URL that had no name in common. */
export type Conflict = readonly [earlier: Change, later: Change]

const MINUTE_MS = 60_000
export const HOUR_MS = 60 * MINUTE_MS
export const DAY_MS = 24 * HOUR_MS

/** Groups are listed for this long after their last write, so that a weekly job stays visible. */
export const LISTED_MS = 8 * DAY_MS

/** An example is replaced by a write of a later minute, so that no example is much older than its time says. */
export function isLaterMinute(at: number, earlier: number): boolean {
  return Math.floor(at / MINUTE_MS) > Math.floor(earlier / MINUTE_MS)
}
