import type { Sender } from '../../model/sender.ts'
import type { Token } from '../../model/token.ts'

/**
 * A record of owners, refusals and manual changes, used for diagnosis. It decides about no request.
 * Recording never delays a write. If the disk is slow or full, entries are lost.
 */
export interface History {
  /**
   * Records an event. Returns at once, and never throws. Events in the same minute with the same
   * scope, token, holder and result become one entry with a count. Except for accepted writes, they
   * must also have the same address and client certificate.
   *
   * `sender` is called synchronously or not at all. An entry first describes the request of its
   * first event, and later that of a recent event.
   */
  note(happened: NewEvent, sender?: () => Sender): void

  /** Newest first, including entries that are not written yet. Rejects with a `HistoryError`. */
  find(query: HistoryQuery): Promise<HistoryEntry[]>

  /** Undefined if this history does not persist across restarts. */
  readonly records?: RecordFile

  /** Flushes pending entries, for at most a second. */
  close(): Promise<void>
}

/**
 * Stores the records of `src/evidence/records/` beside the entries, under the name of their proxy.
 * Both methods reject with a `HistoryError`.
 */
export interface RecordFile {
  load(name: string): Promise<string | undefined>
  save(name: string, text: string): Promise<void>
}

/**
 * How the history is impaired. `historyUnwritable` and `diskFull` end with the next successful
 * write.
 */
export type HistoryTrouble = 'historyUnwritable' | 'diskFull' | 'historyOff' | 'historyReset'

/** The history cannot be read. `message` tells an operator why. */
export class HistoryError extends Error {
  override readonly name = 'HistoryError'
}

/** The history has not responded in time. */
export class SlowHistoryError extends HistoryError {}

/**
 * The event types, named as in the log. `write`, `write_passed` and `barrier_wait` are not logged.
 * Do not rename a type: the names are stored, and replicas query each other's entries by them.
 */
export const HISTORY_EVENTS = [
  'started',
  'stopped',
  'reloaded',
  /**
   * Writes of the owner that got an upstream response. With the `result` `overlapped`: an observed
   * write was still open when a newer owner's began. Any other `result` is the status of an error,
   * or of a write that settles or was overdue, such as `503` or `grpc 13`.
   */
  'write',
  /** The scope's mark was created or raised. */
  'takeover',
  'lease_granted',
  'lease_expired',
  'lease_released',
  'lease_abandoned',
  /**
   * A client requested a lease that another client holds. `result` is `left` if it disconnected.
   */
  'lease_refused',
  /** These three and `write_passed` also cover reads and claims. See `READ_RESULTS`. */
  'stale_write',
  'unissued_write',
  /** A write was refused for another reason, which `result` specifies. */
  'write_refused',
  /** A write waited at the barrier for too long. `result` is `left` if the client gave up first. */
  'barrier_timeout',
  'superseded',
  /** With the `result` `overdue`: a write that had timed out has ended without a response. */
  'outcome_unknown',
  /** Manual overrides. */
  'released_by_hand',
  'raised_by_hand',
  'reset_by_hand',
  'unblocked_by_hand',
  /**
   * Events were dropped by the rate limit, or because the disk failed. `count` is their number.
   * `result` is their type, and is absent if the entry counts events of any type.
   */
  'left_out',
  /** Occurs only in entries from before 2.0.0: a write took longer than `settle`. */
  'settle_too_short',
  /** A write was forwarded although it has no route or no usable token. `result` is the reason. */
  'write_passed',
  /** A request waited for older writes for at least `BRIEF_MS`, whatever became of it. */
  'barrier_wait',
] as const

/**
 * `read` is a read or a claim whose external token has passed. It only shows a prune that the token
 * is in use, so only a query for this type returns it.
 */
export type HistoryEvent = (typeof HISTORY_EVENTS)[number] | 'read'

/** Shorter writes and waits are ordinary, so their duration is neither recorded nor drawn. */
export const BRIEF_MS = 1_000

export interface NewEvent {
  readonly event: HistoryEvent
  /** The route's label. */
  readonly route?: string | undefined
  readonly scope?: string | undefined
  readonly token?: Token | undefined
  /** The previous mark of a takeover, or the higher mark that caused a refusal. */
  readonly mark?: Token | undefined
  /** Who holds, held or wants the lease. */
  readonly holder?: string | undefined
  /** The reason of a refusal or of an unknown outcome. */
  readonly result?: string | undefined
  /** For a manual change, the operator's system user. */
  readonly by?: string | undefined
  /** How long the write or the wait took that has just ended, in whole milliseconds. */
  readonly durationMs?: number | undefined
  /** How long newer owners wait after this write. */
  readonly settleMs?: number | undefined
}

/** An entry as queries return it. All values are JSON. */
export interface HistoryEntry {
  readonly event: HistoryEvent
  /** When the first of the `count` events happened, as ISO 8601. */
  readonly at: string
  /** When the last event happened. */
  readonly until: string
  readonly count: number
  /**
   * How long before `until` these writes were in flight, or these requests waited, without a pause
   * of `BRIEF_MS`. Absent for brief writes that no takeover has met.
   */
  readonly durationMs?: number
  /** The longest of these writes or waits, if there are several. Absent in entries of 2.0.0. */
  readonly longestMs?: number
  /** How long after `until` newer owners had to wait for the last of these writes. */
  readonly settleMs?: number
  readonly route?: string
  readonly scope?: string
  readonly token?: string
  readonly mark?: string
  readonly holder?: string
  readonly result?: string
  readonly by?: string
  readonly requestId?: string
  readonly remote?: string
  /** The identity in the client's certificate. */
  readonly client?: string
  readonly traceId?: string
  readonly method?: string
  /** The request's path, without the query. */
  readonly path?: string
  /** The replica that recorded the entry. Absent if that is the responding replica. */
  readonly replica?: string
}

export interface HistoryQuery {
  readonly scope?: string
  readonly events?: readonly HistoryEvent[]
  /** A case-insensitive substring of a scope, holder, client name or address. */
  readonly text?: string
  /** Entries that end at this time or later, in ms since 1970. */
  readonly since?: number
  /** Entries that begin before this time. */
  readonly before?: number
  /** A search returns at most 1000 entries, whatever the limit. */
  readonly limit: number
}
