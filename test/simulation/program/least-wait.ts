/**
 * Checks the waits themselves. The API seldom takes all the time that it may, so a wait that is too short would seldom
 * let a stale write land.
 *
 * It knows what the API has seen of each exchange, and when replicas have reloaded or paused. From that it computes
 * the earliest time at which the manual lets a newer owner begin.
 */
import type { Ownership, Write } from './checker.ts'
import type { Disruptions } from './disruptions.ts'
import { MAX_LATENCY_MS } from './machine.ts'
import {
  mayBeQuickError,
  openStatusesOf,
  OVERDUE_TIMEOUTS,
  QUICK_ERROR_SETTLE_MS,
  settledAt,
  type Limits,
} from './settings.ts'
import type { Rule, Trace } from './trace.ts'

/** The status that `settleAfter` is asked about, or `unknown` if the write settles whatever that says. */
export type Outcome = number | 'unknown'

/** What the API reports of one exchange. */
export interface ExchangeEvents {
  /** It has received something that it may apply. */
  receive(): void
  /** It has the whole request, and sends nothing until it calls `end`. */
  fallSilent(): void
  /** It has responded, or has closed the connection. Only the first call of `end` or `hungUp` counts. */
  end(outcome?: Outcome): void
  /** The proxy has closed the connection. */
  hungUp(): void
}

export interface Exchange {
  readonly write: Write
  readonly owned: readonly Ownership[]
  readonly limits: Limits
  readonly beganAt: number
  lastBytesAt?: number
  isSilent?: true
  /** When an operator has ended the wait for it. */
  unblockedAt?: number
  end?: { readonly at: number; readonly outcome: Outcome; readonly isByApi: boolean }
}

/** The API learns of an abort one packet later, and the timer that ends a session is rounded up. */
const TOLERANCE_MS = 2 * MAX_LATENCY_MS

/** The time in which a replica stores the longer `settle` of a reload. A crash before that loses it. */
const STORED_MS = 2_000

/** The wait that `unblock` leaves. */
export const UNBLOCKED_MS = 5_000

export class LeastWait {
  readonly #trace: Trace
  readonly #now: () => number
  readonly #disruptions: Disruptions
  readonly #exchanges: Exchange[] = []
  /** No owner must wait for these. But a renamed route may, if they are overdue. */
  readonly #unfenced: Exchange[] = []
  readonly #reloads: { replica: number; at: number; limits: Limits }[] = []
  readonly #pauses: { replica: number; from: number; to: number }[] = []

  constructor(trace: Trace, now: () => number, disruptions: Disruptions) {
    this.#trace = trace
    this.#now = now
    this.#disruptions = disruptions
  }

  /** `owned` are the tokens that count for the write, and `limits` those under which it began. */
  began(write: Write, owned: readonly Ownership[], limits: Limits): ExchangeEvents {
    const exchange: Exchange = { write, owned, limits, beganAt: this.#now() }
    if (write.kind === 'fenced' || write.routes.includes('adopted')) this.#exchanges.push(exchange)
    else this.#unfenced.push(exchange)
    const end = (outcome: Outcome, isByApi: boolean) =>
      void (exchange.end ??= { at: this.#now(), outcome, isByApi })
    return {
      receive: () => void (exchange.lastBytesAt = this.#now()),
      fallSilent: () => void (exchange.isSilent = true),
      end: (outcome = 'unknown') => end(outcome, true),
      hungUp: () => end('unknown', false),
    }
  }

  reloaded(replica: number, limits: Limits): void {
    this.#reloads.push({ replica, at: this.#now(), limits })
  }

  /** An operator ends the wait for this write now. */
  unblocked(name: string): void {
    for (const one of this.#exchanges) if (one.write.name === name) one.unblockedAt = this.#now()
  }

  paused(replica: number, ms: number): void {
    this.#pauses.push({ replica, from: this.#now(), to: this.#now() + ms })
  }

  /** `name` begins now, and had to wait for the writes that `isOlder` selects. */
  check(rule: Rule, name: string, isOlder: (exchange: Exchange) => boolean): void {
    for (const exchange of this.#exchanges.filter(isOlder)) {
      const older = exchange.write.name
      const expect = (broken: Rule, until: number, what: string) => {
        const earlyMs = until - this.#now()
        const message = `${name} began ${Math.round(earlyMs)} ms before ${what}`
        this.#trace.check(broken, earlyMs <= TOLERANCE_MS, message, name, older)
      }
      if (exchange.unblockedAt !== undefined) {
        expect(rule, exchange.unblockedAt + UNBLOCKED_MS, `${older} had settled after unblock`)
        continue
      }
      const limit = this.#overdueLimitOf(exchange)
      if (limit !== undefined) expect(24, limit, `the limit of ${older}`)
      expect(rule, this.#settledAt(exchange), `${older} had settled`)
    }
  }

  /** The writes whose connections are open, and to which the API has not responded. */
  get unanswered(): Write[] {
    return this.#exchanges.flatMap(({ write, end }) => (end === undefined ? write : []))
  }

  /** The longest limit of the writes that a replica may treat as overdue, and that the API has not ended. */
  get longestOverdueMs(): number {
    const exchanges = [...this.#exchanges, ...this.#unfenced]
    const limitsMs = exchanges.map(({ write, limits, beganAt, end }) => {
      if (end?.isByApi === true) return 0
      const endedAt = end?.at ?? this.#now()
      const isLate = endedAt - beganAt > limits.responseTimeoutMs - TOLERANCE_MS
      const isCutOff = this.#disruptions.wasStopping(write.replica, endedAt - TOLERANCE_MS, endedAt)
      return isLate || isCutOff ? OVERDUE_TIMEOUTS * limits.responseTimeoutMs : 0
    })
    return Math.max(0, ...limitsMs)
  }

  /** Until when the API may work on a whole request that is overdue, or whose connection the proxy has closed. */
  #overdueLimitOf({ write, limits, beganAt, isSilent, end }: Exchange): number | undefined {
    const isInTime = end?.isByApi ?? this.#now() < beganAt + limits.responseTimeoutMs
    if (isSilent !== true || isInTime) return undefined
    if (this.#disruptions.mayHaveLostSession(write.replica, beganAt, this.#now())) return undefined
    // A takeover during an upload starts the count before the last bytes are sent.
    return beganAt + OVERDUE_TIMEOUTS * limits.responseTimeoutMs
  }

  /** 0 if the write need not settle. */
  #settledAt({ write, limits, beganAt, lastBytesAt, end }: Exchange): number {
    if (lastBytesAt === undefined) return 0
    const { routes, replica } = write
    const { at, outcome } = end ?? { at: this.#now(), outcome: 'unknown' }
    // A paused replica closes no connection when its session ends.
    const pause = this.#pauses.find((one) => one.replica === replica && one.to > lastBytesAt)
    const endedAt = Math.max(lastBytesAt, Math.min(at, pause?.from ?? at))
    const reloads = this.#reloads.filter(
      (one) =>
        one.replica === replica &&
        one.at > beganAt &&
        one.at < Math.min(at, endedAt) - TOLERANCE_MS &&
        !this.#disruptions.overlap(one.at, one.at + STORED_MS),
    )
    const all = [limits, ...reloads.map((one) => one.limits)]
    if (outcome !== 'unknown' && !all.some((one) => openStatusesOf(one, routes).includes(outcome)))
      return 0
    const isQueued = outcome !== 'unknown' && outcome < 400
    const until = Math.max(
      ...all.map((one) => settledAt(one, routes, { lastBytesAt, endedAt, isQueued })),
    )
    const isQuick =
      outcome !== 'unknown' &&
      all.every((one) => mayBeQuickError(one, routes, outcome, at - beganAt))
    return isQuick ? Math.min(until, endedAt + QUICK_ERROR_SETTLE_MS) : until
  }
}
