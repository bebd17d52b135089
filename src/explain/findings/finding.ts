/** The findings and the table of routes in `GET /overview`. All times are ISO 8601. */
import type { TroubleCode } from '../../evidence/trouble.ts'

/**
 * `action`: somebody has to do something, and `fencing-proxy status` exits with 1.
 * `warning`: nothing needs to be done now, but the proxy is not healthy.
 * `note`: worth knowing, but does not make the proxy unhealthy.
 */
export type Severity = 'action' | 'warning' | 'note'

/** A conclusion, with the facts that it rests on. Later versions may add kinds. */
export type Finding =
  | StoreFailing
  | MarksLost
  | BelowFloor
  | LastingCondition
  | SourceUnreadable
  | ModesDiffer
  | ApiFailing
  | WritesRefused
  | LeasesRefused
  | ReadsRefused
  | ResourceIncomplete
  | WritesCutOff
  | TimeLimit
  | SettleNotConfigured
  | Refusals
  | NoRoute
  | ScopesAffected
  | NamesConflict
  | UnlistedProxy
  | InvalidRequests
  | SettlingAfterCrash
  | NotEnforcing
  | NothingFencedYet

interface Judged {
  readonly severity: Severity
}

/**
 * The proxy refuses some requests, because its store fails or it is stopping. A start, a stop and a
 * short delay are warnings.
 */
export interface StoreFailing extends Judged {
  readonly kind: 'store_failing'
  /** Absent for the responding replica. */
  readonly replica?: string | undefined
  readonly trouble: string
  /** Later versions may add codes. */
  readonly code: TroubleCode
}

/** What has changed, and the ways on. It is for people, and its wording may change. */
export interface Ways {
  readonly notes?: readonly string[] | undefined
  /** Alternatives, of which the safe one comes first. */
  readonly cases?:
    | readonly {
        readonly condition: string
        readonly steps: readonly { readonly text: string; readonly command?: string | undefined }[]
      }[]
    | undefined
}

/** The store is outdated, another one, or a copy. So the replica refuses fenced requests. */
export interface MarksLost extends Judged, Ways {
  readonly kind: 'marks_lost'
  /** Absent for the responding replica. */
  readonly replica?: string | undefined
  /** When the replica found that. */
  readonly at: string
  readonly cause: string
  /** At least this many scopes are affected. It is 0 for a copy, which may lack nothing. */
  readonly count: number
  /** The highest mark that the replica knows of, and its scope. Absent for a copy. */
  readonly scope?: string | undefined
  readonly token?: string | undefined
}

/** The floor of a prune has made writes stale, in scopes that still have no mark. */
export interface BelowFloor extends Judged {
  readonly kind: 'below_floor'
  /** How many scopes are affected. Each replica remembers at most 100. */
  readonly count: number
  /** `scope`, `token` and `at` describe the last such write. */
  readonly scope: string
  readonly token: string
  readonly at: string
}

/** A problem that a replica has logged, and that still lasts. */
export interface LastingCondition extends Judged, Ways {
  readonly kind: 'condition'
  /** Absent for the responding replica. */
  readonly replica?: string | undefined
  /** The `event` of the log line. */
  readonly event: string
  /** Tells apart the conditions of one event. */
  readonly code: string
  /** `summary`, `cause` and `remedy` are for people, and their wording may change. */
  readonly summary: string
  readonly cause: string
  readonly remedy: string
  readonly since: string
  /** When a wait ends, if that is known. */
  readonly endsAt?: string | undefined
}

/**
 * The history or another replica cannot be read, so other findings may be missing. A failure that
 * may end by itself is a warning at first.
 */
export interface SourceUnreadable extends Judged {
  readonly kind: 'history_unreadable' | 'replica_unreadable'
  readonly replica?: string | undefined
  readonly trouble: string
  /** As in `store_failing`. Absent in `replica_unreadable`. */
  readonly code?: TroubleCode | undefined
}

/**
 * These replicas do not fence the same writes under the same scopes as the responding one. It is a
 * warning during a rollout.
 */
export interface ModesDiffer extends Judged {
  readonly kind: 'modes_differ'
  readonly replicas: readonly string[]
  /** What differs, such as `routes.scope`. */
  readonly settings: readonly string[]
}

/** Requests that have failed or were refused. */
interface Failed extends Judged {
  readonly count: number
  readonly since: string
  readonly until: string
  /** A result, a status or an error. */
  readonly reason: string
  /** Set if all these requests came to one replica other than the responding one. */
  readonly replica?: string | undefined
  /** The settings have changed since the last of these requests. The finding is then a warning. */
  readonly isOutdated?: boolean | undefined
}

/**
 * Too many of the recent writes have not worked. The fields below are absent in `api_unreachable`,
 * and in the finding that the API has rejected all observed writes.
 */
interface FailedWrites extends Failed {
  /** How many recent writes were judged. `count` of them have not worked. */
  readonly writes?: number | undefined
  /** Each is a result, a status of the API, `reset` or `timeout`. The most frequent comes first. */
  readonly reasons?: readonly { readonly reason: string; readonly count: number }[] | undefined
  /** There are several replicas, and all these writes came to the responding one. */
  readonly isLocal?: boolean | undefined
  /**
   * Set if the route works, and only the writes under this declared name fail. `route` and
   * `routes` then include the name: `/** under the name backup`.
   */
  readonly name?: string | undefined
}

/** No connection to the API since its last response, or recent writes that mostly fail there. */
export interface ApiFailing extends FailedWrites {
  readonly kind: 'api_unreachable' | 'writes_failing'
  /** The routes of the failed writes. */
  readonly routes: readonly string[]
}

/** The recent writes of a route are mostly refused. */
export interface WritesRefused extends FailedWrites {
  readonly kind: 'writes_refused'
  /** `none` stands for writes that have a token, but no route. */
  readonly route: string
  /** See `RefusalView.hold`. It is that of the last write. */
  readonly hold?: string | undefined
  /** The first few senders. */
  readonly senders: readonly string[]
  /** The first few senders, told apart by `User-Agent`. */
  readonly writers: readonly Writer[]
}

/** The last ten or more requests for a lease were invalid or forbidden. */
export interface LeasesRefused extends Failed {
  readonly kind: 'leases_refused'
  readonly senders: readonly string[]
}

/** Within 26 hours, reads or claims were refused because of the tokens that they name. */
export interface ReadsRefused extends Judged {
  readonly kind: 'reads_refused'
  /** The route of the scope. `none` if no route has it, or if the headers were invalid. */
  readonly route: string
  readonly reason: string
  /** See `RefusalView.hold`. */
  readonly hold?: string | undefined
  /** They were not refused, because the scope only observed. */
  readonly isObserved: boolean
  readonly count: number
  readonly until: string
  /** The first few senders, told apart by `User-Agent`. */
  readonly writers: readonly Writer[]
  /** One of the last requests. */
  readonly example: WriteExample
  /** A few of the values of `Fencing-Token-Scope`, with ids replaced as in `RefusalView.path`. */
  readonly names: readonly string[]
}

/** Within 26 hours, the API may have got only a part of a write's body. */
export interface ResourceIncomplete extends Judged {
  readonly kind: 'resource_incomplete'
  /** Without its query. */
  readonly path: string
  readonly scopes: readonly string[]
  readonly token: string
  readonly at: string
}

/** Within 26 hours, writes to resources that are not known were cut off, or may have been. */
export interface WritesCutOff extends Judged {
  readonly kind: 'writes_cut_off'
  /** How many writes the records had no room for. Absent if the cause is a crash. */
  readonly count?: number | undefined
  /** The time of the last such write, or a time soon after the crash. */
  readonly at: string
}

export interface WriteExample {
  readonly method: string
  /** Without its query. */
  readonly path: string
  readonly sender: string
  readonly userAgent?: string | undefined
}

/** A program that sends writes. */
export interface Writer {
  readonly sender: string
  readonly userAgent?: string | undefined
}

/** Within 26 hours, a write has timed out, or has taken longer than `responseTimeout`. */
export interface TimeLimit extends Judged {
  readonly kind: 'response_timeout'
  readonly route: string
  readonly example: WriteExample
  readonly at: string
  /** How long the write took. After a timeout, the API may have worked on it for longer. */
  readonly durationMs: number
  /** The current value of the setting. */
  readonly limitMs: number
}

/**
 * Within 26 hours, a request was refused before it had a route. Invalid HTTP, for example, is
 * refused in every mode.
 */
export interface InvalidRequests extends Judged {
  readonly kind: 'invalid_requests'
  /** All such requests since `since`, also those that are not listed. */
  readonly count: number
  readonly since: string
  readonly until: string
  /**
   * The requests of the last 26 hours that the records had room for. Those with a token come first.
   */
  readonly requests: readonly {
    readonly reason: string
    /** Absent if it is not known. */
    readonly method?: string | undefined
    readonly sender: string
    readonly hasToken: boolean
    readonly count: number
    readonly until: string
  }[]
}

/**
 * Within 26 hours, a route without `settle` got a status below 400, such as 202, after which the API
 * may still be working.
 */
export interface SettleNotConfigured extends Judged {
  readonly kind: 'settle_not_configured'
  readonly route: string
  readonly status: number
  readonly at: string
}

/** Writes that were refused, or would be, in the last 26 hours. */
interface Listed extends Judged {
  /**
   * `observed`: forwarded, because nothing was enforced. `passed`: forwarded, because a setting
   * asks for it.
   */
  readonly handling: 'refused' | 'observed' | 'passed'
  readonly count: number
  readonly until: string
  readonly senders: readonly string[]
  /** The first few senders, told apart by `User-Agent`. */
  readonly writers: readonly Writer[]
  readonly example: WriteExample
  /** The requests among these whose method or path suggests that they only read. */
  readonly reads?: readonly PossibleRead[] | undefined
}

export interface PossibleRead {
  readonly method: string
  readonly path: string
  /** A route that lets the request pass. It belongs at the start of `routes`. */
  readonly suggestion: Suggestion
}

/**
 * The listed writes of one route and one reason. In `stale_forwarded` and `writes_overlapped`, the
 * writes were forwarded, and may have been applied out of order.
 */
export interface Refusals extends Listed {
  readonly kind: 'stale_forwarded' | 'writes_overlapped' | 'refusals'
  readonly route: string
  readonly reason: string
  /** See `RefusalView.hold`. */
  readonly hold?: string | undefined
  /** The methods of these requests that only read, such as PROPFIND. */
  readonly readingMethods: readonly string[]
  /**
   * Up to 20 observed writes that are not known to be corrected: no later write with the same
   * method, path and `User-Agent` would have passed. Absent if the writes were not observed, or
   * if they were stale or overlapped.
   */
  readonly uncorrected?: readonly WriteExample[] | undefined
}

/** The listed writes that match no route. */
export interface NoRoute extends Listed {
  readonly kind: 'no_route'
  /** With these routes at the end of `routes`, the writes are accepted. */
  readonly suggestions: readonly Suggestion[]
  /**
   * Set if the present scopes cannot cover the writes: one route to replace all routes that fence.
   */
  readonly replacement?: Suggestion | undefined
  /** A route has been added for these writes since, so there are no suggestions. */
  readonly hasRoute?: boolean | undefined
  /** Whether any route enforces. Renaming scopes would then let former owners write again. */
  readonly isEnforcing?: boolean | undefined
  /** Some of the writes have come with a token. */
  readonly hasTokens?: boolean | undefined
  /** A write for which there is no suggestion, and why. */
  readonly unroutable?:
    { readonly method: string; readonly path: string; readonly detail: string } | undefined
}

export interface Suggestion {
  /**
   * `narrow`: a scope for each id.
   * `wide`: one scope.
   * `declared`: the workers name the scopes.
   * `pass`: for requests that only read.
   * `optional`: for requests that write if they have a token.
   */
  readonly kind: 'narrow' | 'wide' | 'declared' | 'pass' | 'optional'
  /** As YAML. */
  readonly route: string
  /** The route as a value of `--scope`, if the route consists only of a path. */
  readonly pattern?: string | undefined
  /** The scope of one of its writes. */
  readonly scope?: string | undefined
}

/**
 * Scopes that need attention. `Overview.busy` contains their details. A long wait is `scopes_stuck`
 * only if it outlasts what the settings allow.
 */
export interface ScopesAffected extends Judged {
  readonly kind:
    'scopes_stuck' | 'scopes_waiting' | 'mark_too_high' | 'locked_out' | 'no_response_yet'
  readonly scopes: readonly string[]
  /** Whether more scopes may be affected than were examined. */
  readonly isCut: boolean
}

/**
 * Two writes changed one URL under names that do not fence each other. The finding is based on a
 * sample of the writes.
 */
export interface NamesConflict extends Judged {
  readonly kind: 'names_conflict'
  /** Without its query, which was the same in both writes. */
  readonly path: string
  readonly earlier: NamedWrite
  readonly later: NamedWrite
}

export interface NamedWrite {
  readonly method: string
  /** The scopes that it declared. */
  readonly names: readonly string[]
  readonly at: string
}

/**
 * Writes came with `X-Forwarded-For` or `Forwarded` from addresses that are not in
 * `trustedProxies`.
 */
export interface UnlistedProxy extends Judged {
  readonly kind: 'unlisted_proxy'
  /** The first few. */
  readonly addresses: readonly string[]
  /** The last such write that was recorded. */
  readonly until: string
}

/** New owners wait for writes that an earlier run or a dead replica may have left in flight. */
export interface SettlingAfterCrash extends Judged {
  readonly kind: 'settling_after_restart'
  readonly until: string
  /** The addresses of the replicas that have gone silent. */
  readonly replicas?: readonly string[] | undefined
}

/** Some routes only observe, or none fences. */
export interface NotEnforcing extends Judged {
  readonly kind: 'not_enforcing'
  /** How many routes have each mode. */
  readonly enforcing: number
  readonly observing: number
  /** The proxy was started with `--observe`. */
  readonly byFlag: boolean
  /** `writes` were observed since this time. Enforcing would have refused `wouldRefuse` of them. */
  readonly since: string
  readonly writes: number
  readonly wouldRefuse: number
  /** The time of the last write that enforcing would have refused. */
  readonly until?: string | undefined
  /**
   * The time of the last write that enforcing may still refuse, and that the records counted but
   * did not list. Absent after 26 hours.
   */
  readonly unlistedUntil?: string | undefined
  /** Writes have succeeded since `until`, and enforcing would have passed them all. */
  readonly isPassing?: boolean | undefined
  /**
   * Present until a write that would have passed gets a status below 400. `count` such writes got a
   * higher status, and `status` is the lowest of those.
   */
  readonly withoutSuccess?:
    { readonly count: number; readonly status?: number | undefined } | undefined
  /** Set if some write has not ended. */
  readonly hasOpenWrite?: boolean
}

/** No write has passed the fence and succeeded under the current routes and upstream. */
export interface NothingFencedYet extends Judged {
  readonly kind: 'nothing_fenced_yet'
  readonly since: string
  /** All writes that have ended since then. */
  readonly writes: number
  /** Set if some write has not ended. */
  readonly hasOpenWrite?: boolean
}

/** A declared name, and the writes that the fence has accepted under it, or would have. */
export interface NameView {
  /** Absent in the one item that counts the writes under all unlisted names. */
  readonly name?: string | undefined
  readonly writes: number
  /** The time of the last such write. */
  readonly until: string
}

/** A route, and the writes that all replicas have recorded for it. */
export interface RouteView {
  /**
   * The route's path. `none` stands for writes without a route. `others` stands for removed routes,
   * and for routes that the records had no room for.
   */
  readonly route: string
  readonly mode: 'enforce' | 'observe' | 'pass'
  /** The patterns of the scopes that workers may name. */
  readonly declare?: readonly string[] | undefined
  readonly writes: number
  /** How many passed the fence and succeeded. */
  readonly fenced: number
  /** What the fence has decided, or would have. */
  readonly results: readonly { readonly result: string; readonly count: number }[]
  /** The time of the first write. */
  readonly since?: string | undefined
  readonly lastSuccessAt?: string | undefined
  /** The last write that got a 5xx or no response. */
  readonly lastFailureAt?: string | undefined
  /** The last write that outlasted `responseTimeout`. */
  readonly lastTimeoutAt?: string | undefined
  /** The slowest write, measured from its last byte to the end of the response. */
  readonly slowest?: { readonly durationMs: number; readonly example: WriteExample } | undefined
  /**
   * The last few scopes in which a write has failed at the API, newest first. `reason` is a status,
   * `reset` or `timeout`. If a late write was let through, it is `stale` or `overlapped`.
   */
  readonly scopes?:
    readonly { readonly scope: string; readonly reason: string; readonly at: string }[] | undefined
  readonly refusals: readonly RefusalView[]
}

/** Writes that were refused, or would be. */
export interface RefusalView {
  /**
   * A result, `guarantee_check_failed` for a bug in the proxy, or `overlapped` for an observed
   * write that was still open when a newer one began.
   */
  readonly reason: string
  /**
   * What has held the writes, if that is why they got `busy` or `unavailable`: `no_store`,
   * `starting`, `draining`, `unrecorded`, `disputed`, `store_outdated` or `routes_changed`.
   */
  readonly hold?: string | undefined
  readonly handling: 'refused' | 'observed' | 'passed'
  /** In `path`, ids are replaced with `{n}`, `{uuid}` or `{hex}`. */
  readonly method: string
  readonly path: string
  readonly sender: string
  readonly userAgent?: string | undefined
  /** The name that the writes declared, if it is not allowed. */
  readonly name?: string | undefined
  /**
   * Whether the records had no room to list these writes. The fields above then describe only the
   * last of them. Those fields are empty if the writes are old.
   */
  readonly isRest: boolean
  /** The writes were observed, and the settings have since given them a route or let them pass. */
  readonly isOutdated?: boolean | undefined
  readonly count: number
  readonly since: string
  readonly until: string
}
