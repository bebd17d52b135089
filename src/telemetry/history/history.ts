import type { Sender } from '../../base/sender.ts'
import type { Token } from '../../base/token.ts'

/**
 * Who held what when, and what was refused, for people who want to know later. It is kept beside the
 * marks, but nothing depends on it: it never makes a write wait, and where a disk is slow or full, entries
 * are lost.
 */
export interface History {
  /**
   * Notes something that has happened. Returns at once, and never throws. What happens again within the same
   * minute, to the same scope, token and holder and with the same result, is one entry with a count.
   *
   * `sender` is called now or not at all. The entry has the sender of its first, and then of a recent one.
   */
  note(happened: NewEvent, sender?: () => Sender): void

  /** The newest entries first, with all that was noted so far. Rejects with a `HistoryError`. */
  find(query: HistoryQuery): Promise<HistoryEntry[]>

  /** Writes what is left, for a second at the most. */
  close(): Promise<void>
}

/** The history cannot be read. `message` tells an operator why. */
export class HistoryError extends Error {
  override readonly name = 'HistoryError'
}

/** The names are those of the log's events. `write` stands for accepted writes. */
export type HistoryEvent =
  | 'started'
  | 'stopped'
  | 'reloaded'
  /** Writes of the owner that the upstream has answered. */
  | 'write'
  /** The scope has its first mark, or a newer one. */
  | 'takeover'
  | 'lease_granted'
  | 'lease_expired'
  | 'lease_released'
  | 'lease_abandoned'
  /** Somebody asked for a lease, and another holds it. */
  | 'lease_refused'
  | 'stale_write'
  | 'unissued_write'
  /** Refused for another reason, which is `result`. */
  | 'write_refused'
  /** Waited at the barrier for too long. */
  | 'barrier_timeout'
  | 'superseded'
  | 'outcome_unknown'
  /** By hand. */
  | 'released_by_hand'
  | 'raised_by_hand'
  /**
   * Some entries are missing, because there were too many at a time, or the disk did not take them. `count`
   * says how much has happened, and `result` what, unless it was several things.
   */
  | 'left_out'
  /** A write took longer than its route's `settle`. */
  | 'settle_too_short'

export interface NewEvent {
  readonly event: HistoryEvent
  /** The route's label. */
  readonly route?: string | undefined
  readonly scope?: string | undefined
  readonly token?: Token | undefined
  /** The mark that decided, if it was not the token: the one before a takeover, or the higher one of a refusal. */
  readonly mark?: Token | undefined
  /** Who holds, held or wants the lease. */
  readonly holder?: string | undefined
  /** The reason of a refusal or of an unknown outcome. */
  readonly result?: string | undefined
  /** The user of the system who did it by hand. */
  readonly by?: string | undefined
}

/** An entry as it is read. Everything is as JSON has it. */
export interface HistoryEntry {
  readonly event: HistoryEvent
  /** The first of `count`, as ISO 8601. */
  readonly at: string
  /** The last of them. */
  readonly until: string
  readonly count: number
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
  /** Without its query. */
  readonly path?: string
  /** Which replica has noted it, if it was another one than the one that answers. */
  readonly replica?: string
}

export interface HistoryQuery {
  readonly scope?: string
  readonly events?: readonly HistoryEvent[]
  /** Part of a scope, or of the name or address of a holder or client. Upper and lower case are the same. */
  readonly text?: string
  /** Entries that end at this time or later, in ms since 1970. */
  readonly since?: number
  /** Entries that begin before this time. */
  readonly before?: number
  /** At most 1000 are found. */
  readonly limit: number
}
