import type { Sender } from '../../model/sender.ts'
import { ownCopy } from '../../base/text.ts'
import type { Token } from '../../model/token.ts'
import { BRIEF_MS, type NewEvent, type HistoryEvent } from './history.ts'

/**
 * Aggregates events until they are written. This runs for every proxied write, so it must be very
 * cheap. Entries must not reference a request: V8 would promote the last 100 ms of requests to its
 * old generation, which costs more than everything else here.
 *
 * Thousands of new entries per second would soon displace the rest of the history. So new entries
 * are rate-limited per event type and per scope. The excess is only counted, as `left_out`.
 */
export class Tally {
  #minute = NaN
  /** This minute's entries: a linked list for each scope, newest first. */
  readonly #entries = new Map<string, Entry>()
  /** The unmatched paths that have entries of their own in this minute. */
  readonly #paths = new Set<string>()
  #window = NaN
  /** New entries per event type in this window. */
  readonly #begun = new Map<HistoryEvent, number>()
  /** New entries that wait to be written. */
  readonly #fresh: Entry[] = []
  /** Entries that were written and have changed. */
  readonly #changed: Entry[] = []
  /** Counts events while the queue is full. */
  #overflow: Entry | undefined

  /** `now` is in ms since 1970. */
  note(happened: NewEvent, now: number, sender?: () => Sender): void {
    const minute = Math.floor(now / MINUTE_MS)
    if (minute !== this.#minute) {
      this.#minute = minute
      this.#entries.clear()
      this.#paths.clear()
    }
    // Identifying the sender of every accepted write would cost too much.
    const from = happened.event === 'write' ? undefined : sender?.()
    const key = happened.result === 'unmatched' ? this.#pathKey(from) : (happened.scope ?? '')
    const entry = this.#find(happened, from, key) ?? this.#begin(happened, now, from, key)
    entry.count++
    const isLeftOut = entry.event === 'left_out'
    if (!isLeftOut) entry.update(happened, now)
    entry.until = now
    if (entry.isWaiting) return
    entry.isWaiting = true
    if (sender !== undefined && !isLeftOut) entry.sender = textOf(from ?? sender())
    this.#queueOf(entry).push(entry)
  }

  /** How many entries wait to be written. */
  get waiting(): number {
    return this.#fresh.length + this.#changed.length
  }

  /**
   * Dequeues the entries to write next. Call `written` or `putBack` with them before the next
   * `take`.
   *
   * If thousands of scopes are busy, their entries change constantly. So new entries have priority,
   * and a batch includes only a few changed ones.
   */
  take(): Entry[] {
    const batch = [...this.#fresh.splice(0, MAX_FRESH), ...this.#changed.splice(0, MAX_CHANGED)]
    for (const entry of batch) entry.isWaiting = false
    return batch
  }

  /** The newest entries that have never been written. */
  get newest(): Entry[] {
    return this.#fresh.slice(-MAX_FRESH)
  }

  /** Notes that `batch` was written. `ids` are the row ids of its new entries, in order. */
  written(batch: readonly Entry[], ids: readonly number[]): void {
    const fresh = batch.filter(({ id }) => id === undefined)
    for (const [i, entry] of fresh.entries()) entry.id = ids[i]
    if (this.#overflow?.id !== undefined) this.#overflow = undefined
  }

  /** Queues a batch again that could not be written. */
  putBack(batch: readonly Entry[]): void {
    for (const entry of batch.toReversed()) {
      // The entry has changed meanwhile, and is queued already.
      if (entry.isWaiting) continue
      entry.isWaiting = true
      this.#queueOf(entry).unshift(entry)
    }
  }

  #queueOf({ id }: Entry): Entry[] {
    return id === undefined ? this.#fresh : this.#changed
  }

  /**
   * The key of a write without a route. It has no scope, so the key is its path with each number
   * replaced by 0.
   */
  #pathKey(from: Sender | undefined): string {
    const key = `\0${copyOf(from?.path, MAX_SENDER)?.replace(/\d+/g, '0')}`
    if (this.#paths.size < MAX_PATHS) this.#paths.add(key)
    return this.#paths.has(key) ? key : ''
  }

  #find(happened: NewEvent, from?: Sender, key = happened.scope ?? ''): Entry | undefined {
    let entry = this.#entries.get(key)
    while (entry !== undefined && !entry.isOf(happened, from)) entry = entry.previous
    return entry
  }

  /**
   * Creates an entry. If a limit is reached, returns a `left_out` entry to count the event instead.
   */
  #begin(happened: NewEvent, now: number, from?: Sender, key?: string): Entry {
    if (this.#fresh.length >= MAX_WAITING) {
      return (this.#overflow ??= new Entry({ event: 'left_out' }, now, undefined))
    }
    const { event, scope } = happened
    if (event !== 'left_out') {
      const isFull = scope !== undefined && this.#isFull(scope, event)
      if (isFull || !this.#hasRoom(event, now)) {
        const leftOut = {
          event: 'left_out',
          result: event,
          scope: isFull ? scope : undefined,
        } as const
        return this.#find(leftOut) ?? this.#begin(leftOut, now)
      }
    }
    const entry = new Entry(happened, now, this.#entries.get(key ?? scope ?? ''), from)
    this.#entries.set(entry.scope ?? key ?? '', entry)
    return entry
  }

  #isFull(scope: string, event: HistoryEvent): boolean {
    let entries = 0
    for (let entry = this.#entries.get(scope); entry !== undefined; entry = entry.previous) {
      if (entry.event === event) entries++
    }
    return entries >= MAX_PER_SCOPE
  }

  #hasRoom(event: HistoryEvent, now: number): boolean {
    const window = Math.floor(now / WINDOW_MS)
    if (window !== this.#window) {
      this.#window = window
      this.#begun.clear()
    }
    const begun = this.#begun.get(event) ?? 0
    if (begun >= MAX_PER_EVENT) return false
    this.#begun.set(event, begun + 1)
    return true
  }
}

/**
 * Equal events in one minute of the clock share an entry, so that a busy owner costs one row a
 * minute. Events are equal if they have the same type, route, scope, token, holder, result and
 * sender, and if both or neither have a duration. The sender is not compared for accepted writes.
 */
const MINUTE_MS = 60_000

const WINDOW_MS = 10_000

/**
 * The limit of new entries per event type in `WINDOW_MS`. So a flood of one type cannot displace
 * the others.
 */
export const MAX_PER_EVENT = 500
/**
 * The limit of new entries per event type and scope in a minute. So one scope cannot use up
 * `MAX_PER_EVENT`.
 */
export const MAX_PER_SCOPE = 60
/**
 * How many unmatched paths get entries of their own in a minute. Further paths are counted
 * together, because a scanner tries thousands.
 */
const MAX_PATHS = 20
/**
 * The queue limit while the disk fails, which bounds the memory. Further events are only counted.
 */
export const MAX_WAITING = 5000

/** How many new entries, and how many changed entries, a batch may contain. */
const MAX_FRESH = 500
const MAX_CHANGED = 100

/** One minute of equal events with the same scope, token, holder and sender. */
export class Entry {
  readonly event: HistoryEvent
  readonly route: string | undefined
  readonly scope: string | undefined
  readonly token: Token | undefined
  readonly holder: string | undefined
  readonly result: string | undefined
  readonly by: string | undefined
  readonly remote: string | undefined
  readonly client: string | undefined
  readonly at: number
  /** The previous entry of the same minute and scope. */
  readonly previous: Entry | undefined
  mark: Token | undefined
  until: number
  count = 0
  durationMs: number | undefined
  longestMs: number | undefined
  settleMs: number | undefined
  /** A recent sender, encoded by `textOf`. */
  sender: string | undefined
  /** The row id. Undefined until the entry is written. */
  id: number | undefined
  /** Whether the entry is queued to be written, because it is new or has changed. */
  isWaiting = false

  constructor(happened: NewEvent, at: number, previous: Entry | undefined, from?: Sender) {
    this.event = happened.event
    this.route = happened.route
    this.scope = copyOf(happened.scope, MAX_SCOPE)
    this.token = happened.token
    this.holder = copyOf(happened.holder, MAX_TEXT)
    this.result = happened.result
    this.by = copyOf(happened.by, MAX_TEXT)
    this.remote = copyOf(from?.remote, MAX_TEXT)
    this.client = copyOf(from?.client, MAX_TEXT)
    this.at = at
    this.until = at
    this.previous = previous
  }

  /** Adds the details of an event. Set `until` afterwards. */
  update({ mark, settleMs, durationMs }: NewEvent, now: number): void {
    this.mark = mark
    this.settleMs = settleMs
    if (durationMs === undefined) return
    if (this.durationMs !== undefined)
      this.longestMs = Math.max(this.longestMs ?? this.durationMs, durationMs)
    // The period joins the previous one, or replaces that after a pause.
    const isJoined = now - durationMs < this.until + BRIEF_MS
    const joinedMs = (this.durationMs ?? 0) + now - this.until
    this.durationMs = isJoined ? Math.max(durationMs, joinedMs) : durationMs
  }

  isOf(
    { event, route, scope, token, holder, result, by, durationMs }: NewEvent,
    from: Sender | undefined,
  ): boolean {
    return (
      this.event === event &&
      this.token === token &&
      this.result === result &&
      this.holder === holder &&
      this.route === route &&
      this.by === by &&
      (this.durationMs === undefined) === (durationMs === undefined) &&
      this.remote === from?.remote &&
      this.client === from?.client &&
      this.scope === scope
    )
  }
}

const MAX_SCOPE = 1024
const MAX_TEXT = 512
/** The length limit of each sender column. */
const MAX_SENDER = 300

function copyOf(text: string | undefined, most: number): string | undefined {
  return text === undefined ? undefined : ownCopy(text.slice(0, most))
}

export type SenderColumns = readonly [
  requestId: string | null,
  remote: string | null,
  client: string | null,
  traceId: string | null,
  method: string | null,
  path: string | null,
]

/** `SenderColumns` as JSON. This also copies the strings, and is cheaper than copying each. */
function textOf({ requestId, remote, client, traceId, method, path }: Sender): string {
  const texts = [requestId, remote, client, traceId, method, path]
  return JSON.stringify(texts.map((text) => text?.slice(0, MAX_SENDER)))
}
