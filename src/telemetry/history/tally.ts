import type { Sender } from '../../base/sender.ts'
import type { Token } from '../../base/token.ts'
import type { NewEvent, HistoryEvent } from './history.ts'

/**
 * Counts what happens, until it is written. This runs for every write that the proxy answers, so it must
 * cost next to nothing. What it keeps must not refer to a request: V8 would move the requests of the last
 * tenth of a second to its old generation, and that costs more than everything else here.
 *
 * Thousands of new entries in a second would soon push all others out of the history. So each event may
 * begin some hundred entries in ten seconds, and less in one scope. The rest is only counted, as `left_out`.
 */
export class Tally {
  #minute = NaN
  /** The entries of this minute: the newest of each scope, which leads to the others. */
  readonly #entries = new Map<string, Entry>()
  #window = NaN
  /** How many entries each event has begun in this window. */
  readonly #begun = new Map<HistoryEvent, number>()
  /** New entries that wait to be written. */
  readonly #fresh: Entry[] = []
  /** Entries that were written and have changed. */
  readonly #changed: Entry[] = []
  /** Counts what happens while too many wait. */
  #overflow: Entry | undefined

  /** `now` is in ms since 1970. */
  note(happened: NewEvent, now: number, sender?: () => Sender): void {
    const minute = Math.floor(now / MINUTE_MS)
    if (minute !== this.#minute) {
      this.#minute = minute
      this.#entries.clear()
    }
    const entry = this.#find(happened) ?? this.#begin(happened, now)
    entry.count++
    entry.until = now
    const isLeftOut = entry.event === 'left_out'
    if (!isLeftOut) entry.mark = happened.mark
    if (entry.isWaiting) return
    entry.isWaiting = true
    if (sender !== undefined && !isLeftOut) entry.sender = textOf(sender())
    this.#queueOf(entry).push(entry)
  }

  /** How many entries wait to be written. */
  get waiting(): number {
    return this.#fresh.length + this.#changed.length
  }

  /**
   * The entries to write next. Call `written` or `putBack` with them before the next `take`.
   *
   * Where thousands of scopes are busy, all their entries change all the time. So new entries come first,
   * and only some of the others are written at a time.
   */
  take(): Entry[] {
    const batch = [...this.#fresh.splice(0, MAX_FRESH), ...this.#changed.splice(0, MAX_CHANGED)]
    for (const entry of batch) entry.isWaiting = false
    return batch
  }

  /** The newest of those that wait and are in no file yet. */
  get newest(): Entry[] {
    return this.#fresh.slice(-MAX_FRESH)
  }

  /** `ids` are those of the new ones among the entries, in their order. */
  written(batch: readonly Entry[], ids: readonly number[]): void {
    const fresh = batch.filter(({ id }) => id === undefined)
    for (const [i, entry] of fresh.entries()) entry.id = ids[i]
    if (this.#overflow?.id !== undefined) this.#overflow = undefined
  }

  /** The entries could not be written. */
  putBack(batch: readonly Entry[]): void {
    for (const entry of batch.toReversed()) {
      // If it is, it has changed since.
      if (entry.isWaiting) continue
      entry.isWaiting = true
      this.#queueOf(entry).unshift(entry)
    }
  }

  #queueOf({ id }: Entry): Entry[] {
    return id === undefined ? this.#fresh : this.#changed
  }

  #find(happened: NewEvent): Entry | undefined {
    let entry = this.#entries.get(happened.scope ?? '')
    while (entry !== undefined && !entry.isOf(happened)) entry = entry.previous
    return entry
  }

  /** A new entry, or the one that counts what is left out. */
  #begin(happened: NewEvent, now: number): Entry {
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
    const entry = new Entry(happened, now, this.#entries.get(scope ?? ''))
    this.#entries.set(entry.scope ?? '', entry)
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

const MINUTE_MS = 60_000
const WINDOW_MS = 10_000

/** How many entries an event may begin in ten seconds. */
export const MAX_PER_EVENT = 500
/** How many entries an event may begin in a minute in one scope. */
export const MAX_PER_SCOPE = 60
/** How many new entries wait while the disk does not take them. */
export const MAX_WAITING = 5000

/** How many are written at a time. */
const MAX_FRESH = 500
const MAX_CHANGED = 100

/** What has happened in one minute, to the same scope, token and holder. */
export class Entry {
  readonly event: HistoryEvent
  readonly route: string | undefined
  readonly scope: string | undefined
  readonly token: Token | undefined
  readonly holder: string | undefined
  readonly result: string | undefined
  readonly by: string | undefined
  readonly at: number
  /** The one before it in the same minute and scope. */
  readonly previous: Entry | undefined
  mark: Token | undefined
  until: number
  count = 0
  /** Who sent a recent one, as `textOf` has it. */
  sender: string | undefined
  /** What the thread calls it. Undefined until it is written. */
  id: number | undefined
  /** It is new or has changed, and waits to be written. */
  isWaiting = false

  constructor(happened: NewEvent, at: number, previous: Entry | undefined) {
    this.event = happened.event
    this.route = happened.route
    this.scope = copyOf(happened.scope, MAX_SCOPE)
    this.token = happened.token
    this.holder = copyOf(happened.holder, MAX_TEXT)
    this.result = happened.result
    this.by = copyOf(happened.by, MAX_TEXT)
    this.at = at
    this.until = at
    this.previous = previous
  }

  isOf({ event, route, scope, token, holder, result, by }: NewEvent): boolean {
    return (
      this.event === event &&
      this.token === token &&
      this.result === result &&
      this.holder === holder &&
      this.route === route &&
      this.by === by &&
      this.scope === scope
    )
  }
}

const MAX_SCOPE = 1024
const MAX_TEXT = 512
/** For each of the texts about the sender. */
const MAX_SENDER = 300

/** Where V8 takes a part of a string, the part keeps the whole of it in memory. So what stays is copied. */
function copyOf(text: string | undefined, most: number): string | undefined {
  return text === undefined ? undefined : Buffer.from(text.slice(0, most)).toString()
}

export type SenderColumns = readonly [
  requestId: string | null,
  remote: string | null,
  client: string | null,
  traceId: string | null,
  method: string | null,
  path: string | null,
]

/** `SenderColumns` as JSON. That is a copy, too, and cheaper than one of each field. */
function textOf({ requestId, remote, client, traceId, method, path }: Sender): string {
  const texts = [requestId, remote, client, traceId, method, path]
  return JSON.stringify(texts.map((text) => text?.slice(0, MAX_SENDER)))
}
