/**
 * The JSON responses of the admin API, which the commands and the web UI read. All times are ISO
 * 8601, by the clock of the responding machine.
 */
import type { SettleCause } from '../model/settle-cause.ts'
import type { HistoryEntry } from '../evidence/history/history.ts'
import type { Finding, NameView, RouteView, Ways } from './findings/finding.ts'

/** `GET /scopes`: a page of all scopes that have a mark, in the order of their names. */
export interface ScopeList {
  readonly scopes: readonly ScopeRow[]
  /** The `after` value for the next page; null on the last one. */
  readonly next: string | null
  /** How many scopes have a mark. */
  readonly total: number
  /** The scope of a write to `q`, if that is a path or a URL. It may have no mark. */
  readonly meant?: string | undefined
  /** How long takeovers may still have to wait for writes of an earlier run or a dead replica. */
  readonly settlingMs: number
  /**
   * Why the list is incomplete. Either a replica does not respond, or the store does not. Without
   * the store, only the scopes in memory are listed.
   */
  readonly trouble?: string
}

export interface ScopeRow {
  readonly scope: string
  /** The highest token recorded. */
  readonly mark: string
  readonly raisedAt: string
  /**
   * How many writes are in flight, and how many clients wait for older writes or for the lease.
   * Both counts cover all replicas.
   */
  readonly inFlight: number
  readonly waiting: number
  readonly settlingUntil: string | null
  readonly holder?: string | undefined
  readonly leasedUntil?: string | undefined
  /** The holder has finished its work, and the lease only records that. */
  readonly done?: boolean | undefined
}

/** `GET /scopes/{scope}`: all that is known about one scope. */
export interface ScopeView extends ScopeRow {
  readonly raisedBy?: Raiser
  readonly lease?: LeaseView
  /** Pending lease requests, oldest first. */
  readonly asking: readonly AskView[]
  /** Writes that were sent to the upstream and have not ended, oldest first. */
  readonly writes: readonly WriteView[]
  /** Writes that wait until older ones have ended. */
  readonly waits: readonly WriteView[]
  /** Writes that the upstream may still apply. Newer owners wait until the given time. */
  readonly settling: readonly {
    readonly token: string
    readonly until: string
    readonly cause?: SettleCause
  }[]
  /**
   * Older writes of an earlier run or a silent replica may still take effect. The newest owner
   * waits until this time at the latest.
   */
  readonly settlingElsewhereUntil?: string
  /** The newest entries first. */
  readonly history: readonly HistoryEntry[]
  /** Why the view is incomplete: the store, a history or a replica does not respond. */
  readonly trouble?: string
}

/** The maximum number of history entries in the view of a scope. */
export const MOST_ENTRIES = 200

/** The header of `GET /history` that says why entries are missing. Its value is percent-encoded. */
export const TROUBLE_HEADER = 'fencing-trouble'

/** On the data port, an operator sends a POST to this path, followed by that of the admin API. */
export const OPERATOR_PATH = '/_fencing/operator'

/** The header of each response to an operator that has the proxy's time. No upstream can set it. */
export const TIME_HEADER = 'fencing-time'

/** Who raised a mark, as stored with the mark. */
export interface Raiser {
  readonly holder?: string
  /** For a manual change, the operator's name or system user. */
  readonly by?: string
  readonly requestId?: string
  readonly remote?: string
  /** The identity in the client's certificate. */
  readonly client?: string
  readonly traceId?: string
}

export interface LeaseView {
  readonly holder: string
  readonly token: string
  readonly ttlMs: number
  readonly since: string
  /** When the holder last renewed the lease, or else when it was granted. */
  readonly heardAt: string
  readonly until: string
  /** The holder has finished its work, and the lease only records that. */
  readonly done?: boolean
}

export interface AskView {
  readonly holder: string
  readonly since: string
}

export interface WriteView extends Raiser {
  readonly token: string
  readonly method: string
  /** Without its query. */
  readonly path: string
  /** When it was sent to the upstream, or began to wait. */
  readonly since: string
  /**
   * When the write began to wait for the API's response. Null during an upload, once a response has
   * begun, and while the write waits for older writes.
   */
  readonly silentSince: string | null
  /** When the proxy gives up on it, if the upstream stays silent until then. */
  readonly endsBy?: string
  /** It has outlasted `responseTimeout`, and goes on without its client until `endsBy` at most. */
  readonly isOverdue?: boolean
  /** The API has the whole request, and its response has begun. */
  readonly isResponding?: boolean
  /** How long newer owners wait after `endsBy`. */
  readonly settleMs?: number
  /**
   * Set if the write has several scopes, and could pass in this one: another scope in which it has
   * to wait.
   */
  readonly waitsIn?: string
  /** The replica that handles the write, unless it is the responding one. */
  readonly replica?: string
}

/** The maximum number of busy scopes in an overview. */
export const MOST_BUSY = 100

/** The maximum number of recent entries of each event and result, so that no kind displaces another. */
export const MOST_RECENT = 100

/** `GET /overview`: the overall status, and the scopes that need attention. */
export interface Overview {
  readonly now: string
  readonly version: string
  readonly upstream: string
  /** Where writes reach the proxy from its own machine: a URL, or `unix:` and a path. */
  readonly listener?: string | undefined
  /** Absent if a scope has a mark, or if no write is known that needs only a token. */
  readonly trialWrite?: TrialWrite | undefined
  /** Why the proxy currently refuses some requests, if it does. */
  readonly trouble?: string
  /** How many scopes have a mark. */
  readonly total: number
  /** The lease service is on. */
  readonly leases: boolean
  readonly settings: Settings
  /**
   * Scopes with a waiting client, a settling or unanswered write, a recent manual change, or a mark
   * that seems too high. At most 100, longest wait first.
   */
  readonly busy: readonly ScopeView[]
  /**
   * The refused writes and the new owners of the last hour, grouped by event and result, newest
   * first within each group. A group has one entry for each scope. Writes without a scope get one
   * entry for each route. Writes that still match no route get one for each path, ignoring its ids.
   */
  readonly recent: readonly RecentEntry[]
  /** The other replicas that were asked. */
  readonly replicas: readonly ReplicaView[]
  /** All conclusions, with what is wrong now first. The proxy is healthy only if all are notes. */
  readonly findings: readonly Finding[]
  /** The routes that have had writes. Other routes fill the list up to 20 rows. */
  readonly routes: readonly RouteView[]
  /** Whether a route lists GET, other than one with `mode: pass`. */
  readonly fencesGet: boolean
  /** The declared names in use, the most recently used first. Absent if no route has `declare`. */
  readonly names?: readonly NameView[] | undefined
  readonly refused: RefusedRequests
  /** Present if the responding process has created its SQLite store at its start. */
  readonly storeCreatedAt?: string | undefined
  /** Absent if another program has started the proxy. */
  readonly launch?: Launch | undefined
}

/**
 * The requests of the last 26 hours that were refused for anything but a stale token or a held
 * lease.
 */
export interface RefusedRequests {
  /** Includes invalid requests. */
  readonly writes: number
  readonly leases: number
  /** The time of the last one. */
  readonly until?: string | undefined
  /** What has held the last of these lease requests that was held. See `RefusalView.hold`. */
  readonly hold?: string | undefined
  /** A few of the names that were refused, and that no route allows. */
  readonly names: readonly string[]
}

/** A write that a route fences or observes. */
export interface TrialWrite {
  readonly method: string
  readonly path: string
  readonly scope: string
  /** Whether the write must name its scope in a header. */
  readonly isDeclared: boolean
}

/** How the responding proxy was started. Contains no credentials. */
export interface Launch {
  /** The words of its command, without `--scope`, `--declare` and `--observe`. */
  readonly serve: readonly string[]
  readonly observe: boolean
  /** Its configuration file. */
  readonly file?: string | undefined
  readonly hasRoutes: boolean
  readonly given?: RoutesGiven | undefined
  /** The first words of a `run` command that reaches the proxy from the same machine. */
  readonly run: readonly string[]
  readonly tokenHeader: string
  /** The flags with which a command such as `release` reaches it. */
  readonly proxyFlags: readonly string[]
  /** The flags that select its store in a command such as `store resume`. */
  readonly storeFlags: readonly string[]
}

/** Routes from a flag or its environment variable. A file then has none. */
export interface RoutesGiven {
  readonly flag: '--scope' | '--declare'
  /** The name of the flag's variable, if that is set. */
  readonly variable?: string | undefined
  readonly patterns: readonly string[]
  /** The same routes as YAML. */
  readonly routes: readonly string[]
}

/** Merged history entries, with the sender of the newest. */
export interface RecentEntry extends HistoryEntry {
  /** How many different senders there were, if more than one. */
  readonly senders?: number
}

export interface Settings {
  readonly settleMs: number
  readonly takeoverTimeoutMs: number
  readonly responseTimeoutMs: number
  /** The longest wait for older writes that the settings allow, on any route. */
  readonly longestWaitMs: number
}

/** The placeholder for the address of a replica that advertises none. */
export const UNKNOWN_ADDRESS = 'unknown'

export interface ReplicaView {
  readonly address: string
  /** Why the query failed. The replica's data is then missing. */
  readonly trouble?: string
}

/** `POST /release` and `POST /raise`. */
export interface Raised {
  readonly scope: string
  readonly mark: string
  /** The previous mark. */
  readonly from: string | null
  /** Whose lease has ended. */
  readonly holder?: string
  /** How many clients wait for the lease. The first of them gets it. */
  readonly asking: number
}

/** `POST /unblock`. The counts cover all replicas that have responded. */
export interface Unblocked {
  readonly scope: string
  /** How many waits now end within 5 seconds. */
  readonly ended: number
  /** How many writes were left open, because they are neither overdue nor responding. */
  readonly open: number
  /** How long new owners may still have to wait for an earlier run or a dead replica. */
  readonly crashMs: number
  /** What else holds the scope's requests back. See `RefusalView.hold`. */
  readonly hold?: string | undefined
  /** The replicas whose waits may go on. */
  readonly troubles: readonly ReplicaView[]
}

/** `POST /reload`, which only the admin socket serves. */
export interface Reloaded {
  /** Configuration errors. If there are any, nothing was changed. */
  readonly mistakes: readonly string[]
  /** Settings that have changed, but need a restart. */
  readonly needRestart: readonly string[]
  /** Routes whose scopes may have new names. */
  readonly renamed: readonly string[]
  /** Says that there is no file to reload. */
  readonly warning?: string
  /** The only mistake in parts, if the store refuses the new routes. */
  readonly refusal?: RefusedRoutes
}

export interface RefusedRoutes extends Ways {
  readonly fact: string
}

/** The body of a refusal (RFC 9457). `detail` says what to do. */
export interface Problem {
  readonly title: string
  readonly status: number
  readonly detail: string
  /** The scope that was not found, as the request named it. */
  readonly scope?: string
}

/** `GET /healthz` and `GET /readyz`. */
export interface Health {
  readonly status: string
  /** Why the proxy currently refuses some requests, if it does. */
  readonly trouble?: string | undefined
  /** Why the store cannot be reached. */
  readonly reason?: string | undefined
  /** Only in `/healthz`: the type of the store, if the proxy has found none, and has admitted nothing since its start. */
  readonly waitsForStore?: string | undefined
  /** Only on the admin socket, because it contains paths. */
  readonly store?: StorePlace | undefined
}

export interface StorePlace {
  /** The `--config` and `--data` that select the store. */
  readonly flags: readonly string[]
  /** The absolute path of an SQLite store. */
  readonly path?: string
  /** The same path, relative to the data directory. */
  readonly fromData?: string
}
