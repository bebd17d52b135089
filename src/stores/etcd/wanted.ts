import { setTimeout as sleep } from 'node:timers/promises'
import { ignoreStoreError, type Notice } from '../../core/store/store.ts'
import type { EtcdConnection } from './connection.ts'
import { Event_EventType, type Event, type KeyValue, type ResponseOp } from './etcd_pb.ts'
import { splitMeasured, type Keys } from './records.ts'
import {
  bytes,
  endOf,
  found,
  get,
  getAll,
  inGroups,
  inner,
  text,
  txn,
  ungrouped,
  type Op,
} from './txn.ts'

const WATCH_AGAIN_MS = 200
/** With at most this many deleted keys, a range read costs less than the rest of a commit. */
const MAX_DELETED = 100
/** The maximum number of single-key reads in one commit. Later commits read the other keys. */
const MAX_READS = 500
const SCAN_TIMEOUT_MS = 10_000
/**
 * How often the range is scanned if commits do not read it. etcd has been known to lose watch
 * events.
 */
const SCAN_MS = { watching: 300_000, otherwise: 1_000 }

/** What is known of the `wanted/` keys of one of our sessions. */
interface Inbox {
  /** The scopes that may have a key, with the revision at which it was last seen. */
  readonly scopes: Map<string, bigint>
  deleted: number
  /** When the last scan ended. Infinity during a scan. */
  scannedAt: number
}

/** Reads a session's `wanted/` keys as a part of a commit. */
export interface WantedRead {
  readonly op: Op
  /** `revision` is that of the commit. */
  rows(response: ResponseOp | undefined, revision: bigint): readonly KeyValue[]
}

/**
 * Follows the `wanted/` keys, and turns their changes into notices.
 *
 * A range read visits deleted keys too, until etcd is compacted, and each takeover leaves a deleted
 * key. So once a session has many of them, its commits read only the keys that the watch has
 * reported. A missed key delays a takeover and is otherwise harmless: the waiting session writes it
 * again, and a scan in the background finds it too.
 */
export class Wanted {
  /** The scopes in which our sessions wait for other sessions, or have a raise pending. */
  readonly waiting = new Set<string>()
  readonly #keys: Keys
  readonly #connection: EtcdConnection
  readonly #closing: AbortSignal
  readonly #inboxes = new Map<string, Inbox>()
  readonly #listeners: ((notice?: Notice) => void)[] = []
  #isWatching = false

  constructor(keys: Keys, connection: EtcdConnection, closing: AbortSignal) {
    this.#keys = keys
    this.#connection = connection
    this.#closing = closing
  }

  listen(notify: (notice?: Notice) => void): void {
    this.#listeners.push(notify)
    if (this.#listeners.length === 1) void this.#watch()
  }

  opened(session: string): void {
    this.#inboxes.set(session, { scopes: new Map(), deleted: 0, scannedAt: -Infinity })
  }

  ended(session: string): void {
    this.#inboxes.delete(session)
  }

  read(session: string): WantedRead {
    const folder = this.#keys.wantedOf(session)
    const inbox = this.#inboxes.get(session)
    if (inbox === undefined || inbox.deleted <= MAX_DELETED)
      return { op: getAll(folder), rows: found }
    const intervalMs = this.#isWatching ? SCAN_MS.watching : SCAN_MS.otherwise
    if (performance.now() - inbox.scannedAt >= intervalMs) void this.#scan(session, inbox)
    const scopes = [...inbox.scopes.keys()].slice(0, MAX_READS)
    return {
      op: txn([], inGroups(scopes.map((scope) => get(folder + scope)))),
      rows(response, revision) {
        const rows = ungrouped(inner(response).responses).map((each) => found(each)[0])
        for (const [i, scope] of scopes.entries()) {
          const seenAt = inbox.scopes.get(scope) ?? 0n
          // A key that still exists, or exists again, moves to the end of the queue.
          inbox.scopes.delete(scope)
          if (rows[i] !== undefined || seenAt > revision) inbox.scopes.set(scope, seenAt)
        }
        return rows.filter((row) => row !== undefined)
      },
    }
  }

  async #scan(session: string, inbox: Inbox): Promise<void> {
    inbox.scannedAt = Infinity
    try {
      const request = { success: [getAll(this.#keys.wantedOf(session))] }
      const { responses } = await this.#connection.txn(request, SCAN_TIMEOUT_MS)
      for (const row of found(responses[0])) this.#onPut(row)
    } catch (error) {
      // The watch shares the connection, so it has failed too. The next watch triggers a scan.
      ignoreStoreError(error)
    } finally {
      inbox.scannedAt = Math.min(inbox.scannedAt, performance.now())
    }
  }

  async #watch(): Promise<void> {
    const signal = this.#closing
    const { wanted } = this.#keys
    while (!signal.aborted) {
      try {
        await this.#connection.watch(bytes(wanted), endOf(wanted), (events) =>
          this.#onEvents(events),
        )
      } catch (error) {
        ignoreStoreError(error)
        this.#isWatching = false
        await sleep(WATCH_AGAIN_MS, undefined, { signal }).catch(() => undefined)
      }
    }
  }

  #onEvents(events: readonly Event[]): void {
    for (const { type, kv } of events) {
      if (kv === undefined) continue
      if (type === Event_EventType.DELETE) this.#onDelete(kv)
      else this.#onPut(kv)
    }
    if (events.length > 0) return
    // A new watch may have missed changes.
    this.#isWatching = true
    for (const inbox of this.#inboxes.values()) inbox.scannedAt = -Infinity
    this.#notify()
  }

  #onPut(row: KeyValue): void {
    const { name: session, rest: scope } = this.#parse(row)
    const scopes = this.#inboxes.get(session)?.scopes
    if (scopes === undefined) return
    const seenAt = scopes.get(scope)
    if (row.modRevision > (seenAt ?? 0n)) scopes.set(scope, row.modRevision)
    // Notify only for a new key, because the waiting session rewrites the key with each raise.
    if (seenAt === undefined || row.version === 1n) this.#notify({ kind: 'wanted', scope, session })
  }

  #onDelete(row: KeyValue): void {
    const { name: session, rest: scope } = this.#parse(row)
    const inbox = this.#inboxes.get(session)
    if (inbox !== undefined) {
      inbox.deleted++
      inbox.scopes.delete(scope)
    }
    if (this.waiting.has(scope)) this.#notify({ kind: 'released', scope })
  }

  #parse({ key }: KeyValue): { name: string; rest: string } {
    return splitMeasured(text(key).slice(this.#keys.wanted.length))
  }

  #notify(notice?: Notice): void {
    for (const notify of this.#listeners) notify(notice)
  }
}
