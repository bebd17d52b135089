import type { Clock } from '../base/clock.ts'
import type { Token } from '../base/token.ts'
import { YoungMap } from '../base/young-map.ts'
import { Write, type Place, OUTSIDE, type WaitResult } from './write.ts'

/**
 * The barrier knows which writes of a scope are in flight, which wait for them, and what settles.
 *
 * Checking a token before forwarding is not enough. Suppose that 41 is checked and forwarded, but is
 * slow on its way. Then 42 is checked, forwarded and applied, and 41 lands after it. So a write is
 * sent only when every admitted write of an older token in its scope has ended.
 *
 * Everything here is synchronous. A write enters in the same turn of the event loop in which its
 * token was compared, so that no newer mark can come in between.
 */

const SENDING: Place = { at: 'sending' }

/** Until the clock reads `until`, writes of `token` may still be applied, and newer ones wait. */
export interface Settling {
  readonly token: Token
  readonly until: number
}

/**
 * These are lists and not Sets. A Set to which writes are added and deleted all the time leaves its
 * outgrown tables in V8's old generation. They keep every write in them alive until a full collection.
 */
class Scope {
  /** The newest token that entered. Writes in `sending` and `waiting` have this one. */
  newest: Token
  sending: Write[] = []
  /** Writes that were being sent when a newer token came, and have not ended yet. */
  readonly older: Write[] = []
  /** In the order of their arrival. */
  readonly waiting: Write[] = []
  settling: Settling[] = []
  /** Older writes are, or may be, under way at other replicas. */
  elsewhere = false
  /** Called when nothing older is under way here any more. */
  onYielded: (() => void)[] = []
  cancelWake: (() => void) | undefined

  constructor(newest: Token) {
    this.newest = newest
  }
}

export interface BarrierSettings {
  readonly takeoverTimeoutMs: number
  readonly maxWaiting: number
}

/** What is under way in one scope, for people who look. */
export interface BarrierState {
  /** Being sent to the backend, the oldest owners first. */
  readonly writes: readonly Write[]
  /** In the order of their arrival. */
  readonly waits: readonly { readonly write: Write; readonly since: number }[]
  readonly settling: readonly Settling[]
}

export class Barrier {
  readonly #scopes = new YoungMap<string, Scope>()
  readonly #settings: () => BarrierSettings
  readonly #clock: Clock
  #settlingScopes = 0
  #settlesBegun = 0
  #settledAt = -Infinity
  #refusesLongWaits = false
  #halted = false
  #onIdle: (() => void)[] = []

  constructor(settings: () => BarrierSettings, clock: Clock) {
    this.#settings = settings
    this.#clock = clock
  }

  /**
   * Lets a write enter whose token is the mark of its scope. It is in flight from then on. The
   * caller has to call `turn` next, and `end` once the write was sent. Returns false if too many
   * writes wait in the scope already.
   *
   * `elsewhere`: older writes may be under way at other replicas. The write waits until `clear`.
   */
  enter(write: Write, elsewhere = false): boolean {
    if (write.place.at !== 'outside') throw new Error('a write enters once')
    this.overtake(write.scope, write.token)
    const scope = this.#scopes.get(write.scope) ?? this.#open(write.scope, write.token)
    if (elsewhere) scope.elsewhere = true
    if (!this.#mustWait(scope)) {
      write.place = SENDING
      scope.sending.push(write)
    } else if (scope.waiting.length < this.#settings().maxWaiting) {
      write.place = { at: 'waiting', since: this.#clock.now() }
      scope.waiting.push(write)
    } else return false
    return true
  }

  /** The scope has a newer owner. Older writes that wait are stale; those being sent are told. */
  overtake(name: string, token: Token): void {
    const scope = this.#scopes.get(name)
    if (scope === undefined || token <= scope.newest) return
    scope.newest = token
    for (const write of [...scope.waiting]) {
      write.overtakenBy = token
      this.#stopWaiting(scope, write, 'stale')
    }
    for (const write of scope.sending) scope.older.push(write)
    scope.sending = []
    // An earlier takeover may have told them already. They still learn the newest token.
    for (const write of [...scope.older]) {
      const first = write.overtakenBy === undefined
      write.overtakenBy = token
      if (first) write.exchange?.overtake()
    }
    // The writes that waited for other replicas may have been all.
    this.#closeIfEmpty(name, scope)
  }

  /** Nothing older is under way at other replicas any more, and never will be again. */
  clear(name: string): void {
    const scope = this.#scopes.get(name)
    if (scope?.elsewhere !== true) return
    scope.elsewhere = false
    this.#advance(name, scope)
  }

  /** Resolves when nothing older than the newest token is under way here any more. */
  whenYielded(name: string): Promise<void> {
    const scope = this.#scopes.get(name)
    if (scope === undefined || !this.#hasOlder(scope)) return Promise.resolve()
    return new Promise((resolve) => scope.onYielded.push(resolve))
  }

  /**
   * Ends every write. Those that wait end, too: when their turn comes, others may have taken the scope
   * over unnoticed.
   */
  cutOff(): void {
    for (const [name, scope] of this.#scopes) {
      for (const write of [...scope.waiting]) this.#stopWaiting(scope, write, 'unavailable')
      for (const { exchange } of [...scope.sending, ...scope.older]) exchange?.cut()
      this.#closeIfEmpty(name, scope)
    }
  }

  /** Breaks off the writes of `routes` that are being sent. */
  cutRoutes(routes: ReadonlySet<string>): void {
    for (const [, { sending, older }] of this.#scopes) {
      for (const { route, exchange } of [...sending, ...older])
        if (routes.has(route)) exchange?.cut()
    }
  }

  /**
   * Waits until nothing older is in flight or settling. Returns a promise only if there is something
   * to wait for. If the turn is not `go`, the write has ended.
   */
  turn(write: Write): WaitResult | Promise<WaitResult> {
    const place = write.place
    switch (place.at) {
      case 'sending':
        return write.overtakenBy === undefined ? 'go' : this.#refuse(write, 'stale')
      case 'waiting': {
        const scope = this.#scopeOf(write)
        if (write.left) return this.#refuse(write, 'left')
        if (this.#waitsTooLong(scope)) return this.#refuse(write, 'unavailable')
        return new Promise<WaitResult>((resolve) => {
          place.resolve = resolve
          place.cancel = this.#clock.after(this.#settings().takeoverTimeoutMs, () => {
            this.#stopWaiting(scope, write, 'busy')
            this.#closeIfEmpty(write.scope, scope)
          })
        })
      }
      case 'outside':
        return write.overtakenBy === undefined ? 'left' : 'stale'
      default:
        return place satisfies never
    }
  }

  /** The client of a write has left. If the write waits, it is dropped; if it is being sent, it goes on. */
  leave(write: Write): void {
    write.left = true
    if (write.place.at === 'waiting') this.#refuse(write, 'left')
  }

  /**
   * The write was sent, and its exchange with the backend is over. Newer tokens wait for another
   * `settleMs`, which is 0 unless the upstream may still be working.
   */
  end(write: Write, settleMs: number): void {
    if (write.place.at !== 'sending') throw new Error('a write ends once, after its turn')
    const scope = this.#scopeOf(write)
    write.place = OUTSIDE
    remove(scope.sending, write)
    remove(scope.older, write)
    if (settleMs > 0) this.#settle(scope, write.token, this.#clock.now() + settleMs)
    this.#advance(write.scope, scope)
  }

  /**
   * The proxy is stopping. From now on, writes that wait for a settle time or for other replicas are
   * refused, so that their clients try again elsewhere or after the restart.
   */
  refuseLongWaits(): void {
    this.#refusesLongWaits = true
    for (const [name, scope] of this.#scopes) this.#advance(name, scope)
  }

  /** Cancels the timers of scopes that still settle. No write may enter after that. */
  close(): void {
    for (const [, { cancelWake }] of this.#scopes) cancelWake?.()
  }

  /** The process is about to end. From now on every write that enters waits, for ever. */
  halt(): void {
    this.#halted = true
  }

  get isHalted(): boolean {
    return this.#halted
  }

  /** Whether a write of the scope is in flight, waits or settles. */
  has(name: string): boolean {
    return this.#scopes.has(name)
  }

  /** Whether writes of an older token than the newest are in flight or settle here. */
  hasOlder(name: string): boolean {
    const scope = this.#scopes.get(name)
    return scope !== undefined && this.#hasOlder(scope)
  }

  /** Whether a write of the scope waits for older ones at other replicas. */
  waitsElsewhere(name: string): boolean {
    const scope = this.#scopes.get(name)
    return scope?.elsewhere === true && scope.waiting.length > 0
  }

  /**
   * The oldest token of which a write is in flight, waits or settles. One that waits counts, because its
   * turn may come at any time.
   */
  oldest(name: string): Token | undefined {
    const scope = this.#scopes.get(name)
    if (scope === undefined) return undefined
    const { newest, older, settling, sending, waiting } = scope
    let oldest = sending.length > 0 || waiting.length > 0 ? newest : undefined
    for (const { token } of [...older, ...settling]) {
      if (oldest === undefined || token < oldest) oldest = token
    }
    return oldest
  }

  state(name: string): BarrierState {
    const scope = this.#scopes.get(name)
    if (scope === undefined) return { writes: [], waits: [], settling: [] }
    const now = this.#clock.now()
    return {
      writes: [...scope.older, ...scope.sending],
      waits: scope.waiting.flatMap((write) =>
        write.place.at === 'waiting' ? [{ write, since: write.place.since }] : [],
      ),
      settling: scope.settling.filter(({ until }) => until > now),
    }
  }

  /** The scopes in which writes wait, or settle, or have been on their way since before `sentBefore`. */
  *busyScopes(sentBefore: number): Iterable<string> {
    for (const [name, { older, sending, waiting, settling }] of this.#scopes) {
      const isSlow = ({ sentAt }: Write) => sentAt < sentBefore
      if (waiting.length > 0 || settling.length > 0 || older.some(isSlow) || sending.some(isSlow)) {
        yield name
      }
    }
  }

  /** How many scopes settle. */
  get settlingScopes(): number {
    return this.#settlingScopes
  }

  /** How many writes have begun to settle since the start. */
  get settlesBegun(): number {
    return this.#settlesBegun
  }

  /** The time until no scope settles any more. */
  get settlingMs(): number {
    return Math.max(0, this.#settledAt - this.#clock.now())
  }

  /** Whether nothing is in flight, waits or settles. */
  get idle(): boolean {
    return this.#scopes.size === 0
  }

  /** Resolves as soon as `idle` holds. */
  whenIdle(): Promise<void> {
    if (this.idle) return Promise.resolve()
    return new Promise((resolve) => this.#onIdle.push(resolve))
  }

  #open(name: string, newest: Token): Scope {
    const scope = new Scope(newest)
    this.#scopes.set(name, scope)
    return scope
  }

  #scopeOf(write: Write): Scope {
    const scope = this.#scopes.get(write.scope)
    if (scope === undefined) throw new Error('a write has a scope only while it is in flight')
    return scope
  }

  #mustWait(scope: Scope): boolean {
    return this.#halted || scope.elsewhere || this.#hasOlder(scope)
  }

  #waitsTooLong({ elsewhere, settling, newest }: Scope): boolean {
    return this.#refusesLongWaits && (elsewhere || settling.some(({ token }) => token < newest))
  }

  /** Whether older writes are in flight or settle here. */
  #hasOlder({ older, settling, newest }: Scope): boolean {
    return older.length > 0 || settling.some(({ token }) => token < newest)
  }

  #settle(scope: Scope, token: Token, until: number): void {
    if (scope.settling.length === 0) this.#settlingScopes++
    this.#settlesBegun++
    this.#settledAt = Math.max(this.#settledAt, until)
    if (scope.settling.some((old) => old.token === token && old.until >= until)) return
    // Drop entries that the new one makes superfluous.
    scope.settling = scope.settling.filter((old) => old.token < token || old.until > until)
    scope.settling.push({ token, until })
  }

  /** Something ended. Lets the waiting writes go if nothing older is left, and forgets an empty scope. */
  #advance(name: string, scope: Scope): void {
    if (scope.settling.length > 0) {
      const now = this.#clock.now()
      scope.settling = scope.settling.filter(({ until }) => until > now)
      if (scope.settling.length === 0) this.#settlingScopes--
    }
    if (!this.#mustWait(scope)) {
      for (const write of [...scope.waiting]) this.#stopWaiting(scope, write, 'go')
    } else if (this.#waitsTooLong(scope)) {
      for (const write of [...scope.waiting]) this.#stopWaiting(scope, write, 'unavailable')
    }
    if (scope.onYielded.length > 0 && !this.#hasOlder(scope)) {
      for (const resolve of scope.onYielded.splice(0)) resolve()
    }
    this.#wakeLater(name, scope)
    this.#closeIfEmpty(name, scope)
  }

  #wakeLater(name: string, scope: Scope): void {
    scope.cancelWake?.()
    scope.cancelWake = undefined
    if (scope.settling.length === 0) return
    const next = Math.min(...scope.settling.map(({ until }) => until))
    scope.cancelWake = this.#clock.after(next - this.#clock.now(), () => this.#advance(name, scope))
  }

  #closeIfEmpty(name: string, scope: Scope): void {
    const members = scope.sending.length + scope.older.length + scope.waiting.length
    if (members > 0 || scope.settling.length > 0) return
    this.#scopes.delete(name)
    if (!this.idle) return
    for (const resolve of this.#onIdle.splice(0)) resolve()
  }

  #refuse(write: Write, turn: WaitResult): WaitResult {
    const scope = this.#scopeOf(write)
    if (write.place.at === 'waiting') this.#stopWaiting(scope, write, turn)
    else {
      write.place = OUTSIDE
      remove(scope.sending, write)
      remove(scope.older, write)
    }
    this.#advance(write.scope, scope)
    return turn
  }

  #stopWaiting(scope: Scope, write: Write, turn: WaitResult): void {
    const place = write.place
    if (place.at !== 'waiting') throw new Error('only a write that waits can stop waiting')
    remove(scope.waiting, write)
    place.cancel?.()
    if (turn === 'go') {
      write.place = SENDING
      scope.sending.push(write)
    } else write.place = OUTSIDE
    place.resolve?.(turn)
  }
}

function remove(writes: Write[], write: Write): void {
  const at = writes.indexOf(write)
  if (at !== -1) writes.splice(at, 1)
}
