/**
 * What one proxy has seen of its writes. These values are JSON: they are stored in `history.db`,
 * and sent to other replicas. All times are ms since 1970. Import their types from `types.ts`,
 * which does not load zod.
 *
 * The names of the fields are a format that other releases read. So `rows`, `handling` and `rest`
 * keep their names, although the code speaks of groups, dispositions and others. A new field must be optional, or
 * have a default for the stored records that lack it.
 */
import * as z from 'zod'

/** Makes a key optional in JSON, which has no `undefined`, but required in the type. */
function maybe<T extends z.ZodType>(type: T) {
  return type.optional().transform((value) => value)
}

/** The schema is built on demand, because it takes several MB, and is used only once at a start. */
export function createSchema() {
  const text = z.string()
  const flag = z.boolean()
  const count = z.int().min(0)
  const hash = count
  /** At most the highest time that a `Date` can hold. */
  const time = z.number().min(0).max(8.64e15)
  const listOf = <T extends z.ZodType>(item: T) => z.array(item).default(() => [])
  const period = z.object({ count, since: time, until: time })

  const mode = z.enum(['enforce', 'observe', 'pass'])

  /** A `pass` route can have the same path as one that fences, so the label alone is not unique. */
  const routeKey = z.object({ route: text, isPass: flag })

  /** Consecutive events of one kind. */
  const streak = period.extend({
    /** The result, status or error code of the last event. */
    reason: text,
  })

  /** A write without its query and body. */
  const example = z.object({
    method: text,
    path: text,
    isUpgrade: flag,
    hasToken: flag,
    /** The identity in the client's certificate, or else the client's address. */
    sender: text,
    /** Tells apart the programs at one address. */
    userAgent: text.optional(),
    /**
     * The address of the connection, if the request had a forwarding header, but that address was
     * not in `trustedProxies`.
     */
    proxy: text.optional(),
    /**
     * The declared name, if the write was refused because its route does not allow that name. For a
     * read or a claim: the scopes that it names, as `shapeOf` returns them.
     */
    name: text.optional(),
  })

  const slowWrite = z.object({
    example,
    at: time,
    /** The time from the request's last byte to the end of the response. */
    durationMs: z.number(),
  })

  const timedOutWrite = slowWrite.extend({
    /** `responseTimeout` at that time. */
    limitMs: z.number(),
  })

  const unfinishedWrite = z.object({ example, at: time, status: z.int() })

  /** See `Disposition`. */
  const handling = z.enum(['refused', 'observed', 'passed'])

  /**
   * Writes that were refused, or would be, with the same reason, method, path shape, sender,
   * `User-Agent` and name.
   */
  const refusalGroup = routeKey.extend(period.shape).extend({
    /** A result, or `OVERLAPPED`. */
    reason: text,
    /** The `HoldCause`. It is not the `reason`, because 2.0.0 would take that for a client's mistake. */
    hold: text.optional(),
    handling,
    /**
     * Set if the group collects the writes beyond a limit: all further paths of its sender, or all
     * further senders.
     */
    rest: maybe(z.enum(['paths', 'senders'])),
    /**
     * A write from the same minute as the group's last write. With `rest`, the last write itself.
     */
    example,
    /** Nothing reads it, but after a rollback, 2.0.0 discards stored records that lack it. */
    placement: text,
  })

  /** Refusals without details, because they are old. */
  const droppedRefusals = period.extend({
    reason: text,
    handling,
    /** The time of the last such write that enforcing may still refuse, or 0. */
    openUntil: time,
  })

  /** One write, or several that were merged. */
  const recentWrite = period.extend({
    /** `WORKED`, `WAITED`, `CHECK_FAILED`, a refusal, the API's status, `reset` or `timeout`. */
    result: text,
  })

  const staleWrite = recentWrite.extend({
    scope: hash,
    token: hash,
    /** Its token was far below the mark. */
    isFarBelow: flag,
  })

  const tokenlessWrite = recentWrite.extend({ sender: hash, path: hash })

  /**
   * Each list is sorted by time. Its last `RECENT_WRITES` items are single writes, and earlier
   * writes may be merged.
   */
  const recentWrites = z.object({
    /** The writes that count for or against the route. */
    counted: z.array(recentWrite),
    stale: z.array(staleWrite),
    /**
     * Writes without a token that were refused on a route that covers every path. Neither their
     * sender nor their path had been seen with a token.
     */
    tokenless: z.array(tokenlessWrite),
  })

  const answers = z.object({
    count,
    /** The lowest status. */
    best: z.int(),
  })

  const routeRecord = routeKey.extend({
    /**
     * Undefined if the settings no longer have the route. Its slow writes still count for 26 hours.
     */
    mode: maybe(mode),
    /** See `RecordSettings.digestOf`. */
    digest: text.default(''),
    /** The writes up to this time came under other settings than those of `digest`. */
    outdatedUntil: time.optional(),
    recent: recentWrites.optional(),
    /** The times of the route's first and last write. */
    since: time,
    until: time,
    /** How many writes had each result. */
    results: z.record(text, count),
    /** How many writes arrived in observe mode, even if the upstream could not be reached. */
    observed: count,
    /** How many writes passed the fence and got a status below 400. */
    fenced: count,
    /** Nothing reads it, but after a rollback, 2.0.0 discards stored records that lack it. */
    lastForwardedAt: time,
    /** Each of these times is 0 if there was no such write. */
    lastSuccessAt: time,
    lastFailureAt: time,
    /** When a write last timed out. `timeout.at` can be earlier or later. */
    lastTimeoutAt: time.optional(),
    /** When a write last counted as `fenced`. Reset to 0 when `Records.digest` changes. */
    lastFencedAt: time,
    /**
     * The upstream's responses to observed writes that would have passed. Absent if it has sent
     * none.
     */
    answers: answers.optional(),
    /**
     * Stored records without `recent` have these two in its place: the refused writes since the
     * last that was forwarded, and the writes that got a 5xx or no response since the last that got
     * a lower status.
     */
    refusals: streak.optional(),
    failures: streak.optional(),
    /** Observed writes that got a 4xx, since the last status below 400. */
    rejections: streak.optional(),
    /**
     * The slowest write of each hour, and the newest; oldest first. A write is left out if a later
     * one was slower.
     */
    slowest: z.array(slowWrite),
    /**
     * Like `slowest`, for the writes that outlasted `responseTimeout`. So a faster write cannot
     * displace the last of them.
     */
    overdue: listOf(slowWrite),
    /** The last write that the upstream did not respond to in time. */
    timeout: maybe(timedOutWrite),
    /** For each status in `settleAfter` below 400: the last write that got it. */
    unfinished: z.array(unfinishedWrite),
    /** See `recordScope`. Absent before 3.0.0. */
    scopes: z.array(z.object({ scope: text, reason: text, at: time })).optional(),
    rows: z.array(refusalGroup),
    /** The groups that have left `rows`, by reason and disposition. */
    dropped: z.array(droppedRefusals).optional(),
  })

  const leaseRecord = z.object({
    /** The last request for a lease that was valid and permitted. 0 if there was none. */
    lastValidAt: time,
    /** The refused requests since then. */
    refusals: maybe(streak),
    /** The requests up to this time came under other settings than those of `leasesDigest`. */
    outdatedUntil: time.optional(),
    /** The first few senders of `refusals`. */
    senders: z.array(text),
    /** When the first of `senders` was recorded. */
    sendersSince: time.optional(),
  })

  const invalidGroup = z.object({
    /** The reason for the refusal, as in the log. */
    reason: text,
    /** Undefined if it is not known. */
    method: text.optional(),
    sender: text,
    hasToken: flag,
    count,
    until: time,
  })

  /**
   * See `InvalidRequests`. `count` includes the requests that are in no group. Paths are not kept,
   * because they may contain a lease id.
   */
  const invalidRecord = period.extend({ groups: z.array(invalidGroup) })

  /** The last write that the issue floor has made stale in a scope. */
  const floorRefusal = z.object({ scope: text, token: text, at: time })

  const nameUse = z.object({
    /** Undefined in the item that counts all names beyond `MAX_NAMES`. */
    name: text.optional(),
    writes: count,
    until: time,
  })

  /** A POST, PUT, PATCH or DELETE that the fence has accepted, and that has succeeded. */
  const change = z.object({
    method: text,
    /**
     * The path. If the target has a query or is too long, a `?` and a digest of the target follow.
     */
    url: text,
    names: z.array(text),
    at: time,
  })

  /** An earlier and a later change of one URL that had no name in common. */
  const conflict = z.tuple([change, change])

  /** The names that writes have declared, and the URLs that they have changed. */
  const nameRecord = z.object({
    uses: z.array(nameUse),
    /** A sample of the changed URLs, each with its last change. */
    changes: z.array(change),
    conflicts: z.array(conflict),
  })

  /** The recent writes under one declared name on one route. Each list is in the order of time. */
  const nameWrites = z.object({
    name: text,
    route: text,
    /** The last write, whatever its result was. */
    until: time,
    /** The times of the last `RECENT_WRITES` successful writes. */
    workedAt: z.array(time),
    /**
     * The failed writes. Those before the last `RECENT_WRITES` may be merged. Stale writes are not
     * included.
     */
    failed: z.array(recentWrite),
  })

  /** How many requests were refused in a period of a few minutes, and the time of the last. */
  const refusedPeriod = z.object({ until: time, writes: count, leases: count })

  /** What was refused for anything but a stale token or a held lease, in the last 26 hours. */
  const refusedRecord = z.object({
    periods: z.array(refusedPeriod),
    /** The last few names that were not allowed, each with its last refusal. */
    names: z.array(z.tuple([text, time])),
    /** The `HoldCause` of the last grant that a hold has refused. */
    grant: z.object({ hold: text, at: time }).optional(),
  })

  /** A TLS handshake that has failed on the client's certificate, with OpenSSL's code. */
  const failedHandshake = z.object({ code: text, at: time })

  /** When each hash was last seen. */
  const lastSeen = listOf(z.tuple([hash, time]))

  /** The reads and claims that were refused, or would be. */
  const readRecord = z.object({
    groups: z.array(refusalGroup),
    /** The last few stale tokens, each hashed with its scope. */
    staleTokens: lastSeen,
    /** By `readKeys`: the reads and claims that have passed. */
    passed: lastSeen,
  })

  /** A fenced write whose body the upstream may have got only in part. */
  const cutOff = z.object({
    /** See `cutOffKey`. */
    key: hash,
    path: text,
    scopes: z.array(text),
    token: text,
    at: time,
  })

  const cutOffRecord = z.object({
    resources: z.array(cutOff),
    /** By `key`: the whole PUTs that have succeeded. */
    rewritten: lastSeen,
    /** The writes for which `resources` had no room. */
    unlisted: maybe(z.object({ count, until: time })),
    /** When this proxy last learned of a run that had not stopped cleanly, or 0. */
    crashAt: time,
  })

  return z.object({
    /** When recording began. */
    since: time,
    /** The upstream that `unreachable` and the failures refer to. */
    upstream: text,
    /**
     * See `RecordSettings` for these two. Records without `digest` count a 4xx as a success, so
     * their successes prove nothing, as after a change of the settings.
     */
    digest: text.default(''),
    leasesDigest: text.default(''),
    routes: z.array(routeRecord),
    /** The requests that could not connect to the upstream, since its last response or a pause of 26 hours. */
    unreachable: maybe(streak),
    /** When the upstream last responded, or 0. */
    respondedAt: time.default(0),
    /** By scope: when its owner has last written. */
    owners: lastSeen,
    /**
     * When each sender and path was last seen with a token, on any route. Recorded only while some
     * route covers every path.
     */
    withToken: lastSeen,
    leases: leaseRecord,
    /** The `readingWord` of each request that has come with a token. */
    readsWithToken: listOf(text),
    /** By `requestKey` and `senderKey`: the last observed write that would have passed. */
    passed: listOf(z.tuple([text, time])),
    /** Absent if no write has declared a name. */
    names: nameRecord.optional(),
    /** Absent if there was no such request. */
    invalid: invalidRecord.optional(),
    /** Absent if the issue floor has refused nothing. */
    belowFloor: z.array(floorRefusal).optional(),
    recentNames: listOf(nameWrites),
    refused: refusedRecord.optional(),
    /** The last `FAILED_HANDSHAKES`. */
    handshakes: listOf(failedHandshake),
    /** Records that were stored before 2.0.0 lack these two. */
    reads: readRecord.optional(),
    cutOffs: cutOffRecord.optional(),
  })
}
