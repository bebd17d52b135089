/**
 * What one proxy has seen of its writes. These values are JSON: they are stored in `history.db`, and sent to other
 * replicas. All times are ms since 1970. Import their types from `types.ts`, which does not load zod.
 *
 * The names of the fields are a format that other releases read. So `rows`, `handling`, `rest` and `placement` keep
 * their names, although the code speaks of groups, dispositions, others and matches. A new field must be optional.
 */
import * as z from 'zod'

/** JSON has no `undefined`, so the key may be missing. In the type, it is required. */
function maybe<T extends z.ZodType>(type: T) {
  return type.optional().transform((value) => value)
}

/** Built on demand, because it takes several MB, and is used only once at a start. */
export function createSchema() {
  const text = z.string()
  const flag = z.boolean()
  const count = z.int().min(0)
  const hash = count
  /** At most the highest time that a `Date` can hold. */
  const time = z.number().min(0).max(8.64e15)
  const period = z.object({ count, since: time, until: time })

  const mode = z.enum(['enforce', 'observe', 'pass'])

  /** A `pass` route can have the same path as one that fences, so the label alone is not unique. */
  const routeKey = z.object({ route: text, isPass: flag })

  /** Events of one kind in a row. */
  const streak = period.extend({
    /** That of the last: a result, a status or an error code. */
    reason: text,
  })

  /** A write without its query and body. */
  const example = z.object({
    method: text,
    path: text,
    isUpgrade: flag,
    hasToken: flag,
    /** The identity in its certificate, or else its address. */
    sender: text,
    /** Tells apart the programs at one address. */
    userAgent: text.optional(),
    /** The address of its connection, if that named another client, but was not in `trustedProxies`. */
    proxy: text.optional(),
    /** The path of its `Destination`. Only kept with a time, because that route's `settle` counts too. */
    destination: text.optional(),
    /** The name that it declared, if it was refused because its route does not allow that. */
    name: text.optional(),
  })

  const slowWrite = z.object({
    example,
    at: time,
    /** From its last byte to the end of the response. */
    durationMs: z.number(),
  })

  const timedOutWrite = slowWrite.extend({
    /** `responseTimeout` at that time. */
    limitMs: z.number(),
  })

  const unfinishedWrite = z.object({ example, at: time, status: z.int() })

  /** See `Disposition`. */
  const handling = z.enum(['refused', 'observed', 'passed'])

  /** Writes that were refused, or would be, with the same reason, method, path shape, sender, `User-Agent` and name. */
  const refusalGroup = routeKey.extend(period.shape).extend({
    /** A result, or `OVERLAPPED`. */
    reason: text,
    handling,
    /** The group stands for all further paths of its sender, or for all further senders. */
    rest: maybe(z.enum(['paths', 'senders'])),
    /** With `rest`: a pattern of its paths. `*` is any segment, and a final `/**` any further ones. Absent up to 0.4.0. */
    sharedPath: text.optional(),
    /** A write from the minute of the last. In a group with `rest`, the last. */
    example,
    /** The `matchText` of the example when it was recorded. */
    placement: text,
  })

  /** Refusals without details, because they are old or the routes have changed. */
  const droppedRefusals = period.extend({
    reason: text,
    handling,
    /** The last of them that enforcing may still refuse, or 0. */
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

  /** Each list is in the order of time. It has the last `RECENT_WRITES` one by one, and earlier ones merged. */
  const recentWrites = z.object({
    /** Those that count for or against the route. */
    counted: z.array(recentWrite),
    stale: z.array(staleWrite),
    /** Refused on a route that covers every path. Neither their sender nor their path had come with a token. */
    tokenless: z.array(tokenlessWrite),
  })

  const answers = z.object({
    count,
    /** The lowest status. */
    best: z.int(),
  })

  const routeRecord = routeKey.extend({
    /** Undefined if the settings no longer have the route. Its slow writes still count for 26 hours. */
    mode: maybe(mode),
    /** Of the settings under which `recent` was recorded. Absent in the records of 0.3.0. */
    digest: text.optional(),
    /** Absent in the records of 0.3.0, so read it with `recentOf`. */
    recent: recentWrites.optional(),
    /** Its first and its last write. */
    since: time,
    until: time,
    /** How many writes had each result. */
    results: z.record(text, count),
    /** How many came while the route observed, even if the upstream could not be reached. */
    observed: count,
    /** How many passed the fence and got a status below 400. 0.3.0 counts up to 499. */
    fenced: count,
    /** Each of these times is 0 if there was no such write. */
    lastForwardedAt: time,
    lastSuccessAt: time,
    lastFailureAt: time,
    /** It can be later than `timeout`. Absent without a timeout, and up to 0.5.0. */
    lastTimeoutAt: time.optional(),
    /** The last write that counts as `fenced`. 0 again when `Records.digest` changes. */
    lastFencedAt: time,
    /** The upstream's responses to observed writes that would have passed. Absent if it has sent none. */
    answers: answers.optional(),
    /** Refused writes since the last that was forwarded. Stale writes do not count. Only 0.3.0 judges by it. */
    refusals: maybe(streak),
    /** Writes that got a 5xx or no response, since the last lower status. Only 0.3.0 judges by it. */
    failures: maybe(streak),
    /** Observed writes that got a 4xx, since the last status below 400. Absent up to 0.4.0. */
    rejections: streak.optional(),
    /** The slowest write of each hour, and the newest; oldest first. A write is left out if a later one was slower. */
    slowest: z.array(slowWrite),
    /** The same among those that outlasted their `settle`. Another method or a MOVE may be allowed more time. */
    overdue: z.array(slowWrite).default([]),
    /** The last write that the upstream did not respond to in time. One without `settle` has priority for 26 hours. */
    timeout: maybe(timedOutWrite),
    /** For each status in `settleAfter`: the last write that got it. */
    unfinished: z.array(unfinishedWrite),
    rows: z.array(refusalGroup),
    /** The groups that have left `rows`, by reason and disposition. */
    dropped: z.array(droppedRefusals).optional(),
  })

  const leaseRecord = z.object({
    /** The last request for a lease that was valid and permitted. 0 if there was none. */
    lastValidAt: time,
    /** The refused requests since then. */
    refusals: maybe(streak),
    /** Their first few senders. */
    senders: z.array(text),
    /** When the first of these was recorded. Absent in the records of 0.3.0. */
    sendersSince: time.optional(),
  })

  const invalidGroup = z.object({
    /** As in the log. */
    reason: text,
    /** Undefined if it is not known. */
    method: text.optional(),
    sender: text,
    hasToken: flag,
    count,
    until: time,
  })

  /**
   * The requests that were refused before they had a route. `count` includes those that are in no group. Their paths are
   * not kept: they may hold a lease id.
   */
  const invalidRecord = period.extend({ groups: z.array(invalidGroup) })

  /** At a start, the history knew higher tokens than the store. */
  const lostMarks = z.object({
    at: time,
    /** Only the most recently used scopes are compared. */
    scopes: count,
    /** One of them, with the token in the history. */
    scope: text,
    token: text,
  })

  /** The last write that the issue floor has made stale in a scope. */
  const floorRefusal = z.object({ scope: text, token: text, at: time })

  const nameUse = z.object({
    /** Undefined for all names that found no room. */
    name: text.optional(),
    writes: count,
    until: time,
  })

  /** A POST, PUT, PATCH or DELETE that the fence has accepted, and that has succeeded. */
  const change = z.object({
    method: text,
    /** Its path. If it has a query or is too long, a `?` and a digest of the whole target follow. */
    url: text,
    names: z.array(text),
    at: time,
  })

  /** An earlier and a later change of one URL that had no name in common. */
  const conflict = z.tuple([change, change])

  /** What the writes on routes with `declare` have named and changed. */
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
    /** The last `RECENT_WRITES` that have worked. */
    workedAt: z.array(time),
    /** As many that have not, and earlier ones merged. Stale writes are not among them. */
    failed: z.array(recentWrite),
  })

  /** The refusals within a few minutes, and the time of the last. */
  const refusedPeriod = z.object({ until: time, writes: count, leases: count })

  /** What was refused for anything but a stale token or a held lease, in the last 26 hours. */
  const refusedRecord = z.object({
    periods: z.array(refusedPeriod),
    /** The last few names that were not allowed, each with its last refusal. */
    names: z.array(z.tuple([text, time])),
  })

  /** A TLS handshake that has failed on the client's certificate, with OpenSSL's code. */
  const failedHandshake = z.object({ code: text, at: time })

  /** The records of 0.3.0 lack all optional fields. */
  return z.object({
    /** When recording began. */
    since: time,
    /** The upstream that `unreachable` and the failures refer to. */
    upstream: text,
    /** See `RecordSettings` for these three. */
    digest: text.optional(),
    clientsDigest: text.optional(),
    leasesDigest: text.optional(),
    routes: z.array(routeRecord),
    /** Requests that found no connection to the upstream, since its last response. */
    unreachable: maybe(
      streak.extend({
        /** If over 26 hours have passed between two of these requests: those after the last such gap. */
        afterGap: streak.optional(),
      }),
    ),
    /** The time of that response, or 0. */
    respondedAt: time.optional(),
    /** By scope: when its owner has last written. */
    owners: z.array(z.tuple([hash, time])).optional(),
    /** The senders and paths that have come with a token, on routes that cover every path. */
    withToken: z.array(z.tuple([hash, time])).optional(),
    leases: leaseRecord,
    lostMarks: maybe(lostMarks),
    /** The `readingWord` of each request that has come with a token. */
    readsWithToken: z.array(text).optional(),
    /** By `requestKey` and `senderKey`: the last observed write that would have passed. */
    passed: z.array(z.tuple([text, time])).optional(),
    /** Absent if no write has declared a name. */
    names: nameRecord.optional(),
    /** Absent if there was no such request. */
    invalid: invalidRecord.optional(),
    /** Absent if the issue floor has refused nothing. */
    belowFloor: z.array(floorRefusal).optional(),
    /** Absent up to 0.4.0. */
    recentNames: z.array(nameWrites).optional(),
    /** Absent up to 0.4.0, so read it with `refusedOf`. */
    refused: refusedRecord.optional(),
    /** The last `FAILED_HANDSHAKES`. Absent up to 0.4.0. */
    handshakes: z.array(failedHandshake).optional(),
  })
}
