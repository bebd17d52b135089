import { randomBytes } from 'node:crypto'
import type { Clock } from '../base/clock.ts'
import type { Fence, Granted } from '../fence/fence.ts'
import type { Barrier } from '../fence/barrier.ts'
import type { Leader } from '../fence/replica/election.ts'
import type { Replica } from '../fence/replica/replica.ts'
import { Write, type WaitResult } from '../fence/write.ts'
import { ignoreStoreError, StoreError, type LeaseRow } from '../store/store.ts'
import { nextToken, type Token } from '../base/token.ts'
import {
  FREE,
  SHORT_MS,
  dueAt,
  restored,
  step,
  type LeaseResult,
  type AcquireRequest,
  type Effect,
  type End,
  type Event,
  type Lease,
  type LeaseState,
  type Limits,
} from './lease.ts'

export interface LeaseEvents {
  /**
   * Called just before the response. `from` is the previous mark. `clearedMs` is how long the lease
   * waited for older writes to end.
   */
  granted(
    scope: string,
    lease: Lease,
    request: AcquireRequest,
    from: Token | undefined,
    clearedMs: number,
  ): void
  ended(scope: string, lease: Lease, why: End, heldMs: number): void
}

export interface Acquiring {
  /** Never rejects. */
  readonly response: Promise<LeaseResult>
  /** Call when the client disconnects. It loses its place in the queue, or its pending grant. */
  leave(): void
}

/** The result of a manual override. */
export interface Overridden {
  readonly granted: Granted
  /** The lease that has ended, if there was one. */
  readonly lease: Lease | undefined
}

/** How many leases are read from the store at a time. */
const PAGE_SIZE = 1000

/** The delay before a grant that the barrier rejected is retried. */
const RETRY_MS = 100

/** A scope that is held, or about to be. */
interface Entry {
  state: LeaseState
  /** When the timer fires. It may be early, because renewals do not move it. */
  wakesAt: number
  cancelWake: (() => void) | undefined
}

/**
 * The leader's in-memory table of leases. A client gets its lease only after the grant is durable and
 * all older writes of the scope have ended. A release is durable before it is confirmed.
 *
 * No response waits for any other change to be stored:
 * - Renewals of short leases are not stored at all. The next leader restarts their TTL.
 * - A long lease is stored with a short TTL until the response, so an undelivered one expires soon.
 * - An expiry is stored afterwards. A crash in between revives the lease for a while. That delays other
 *   clients, but lets no stale write through.
 */
export class Leases implements Leader {
  readonly #fence: Fence
  readonly #barrier: Barrier
  readonly #replica: Replica
  readonly #limits: () => Limits
  readonly #clock: Clock
  readonly #events: LeaseEvents
  readonly #scopes = new Map<string, Entry>()
  /** The scopes that are held, by the id of their lease. */
  readonly #byId = new Map<string, string>()
  /** Requests that have no response yet. */
  readonly #responses = new Map<AcquireRequest, (response: LeaseResult) => void>()
  /** The placeholder write with which each pending grant waits at the barrier, by lease id. */
  readonly #clearing = new Map<string, Write>()
  /** Defined once the leases are being read, or are known. */
  #restoring: Promise<void> | undefined
  #stopped = false

  constructor(
    fence: Fence,
    barrier: Barrier,
    replica: Replica,
    limits: () => Limits,
    clock: Clock,
    events: LeaseEvents,
  ) {
    this.#fence = fence
    this.#barrier = barrier
    this.#replica = replica
    this.#limits = limits
    this.#clock = clock
    this.#events = events
  }

  /** Reloads the leases. Until now, another replica could have changed them. */
  lead(): void {
    this.resign()
    // After a failure, the next lease request retries.
    this.restore().catch(ignoreStoreError)
  }

  /** Drops all leases from memory. They remain in the store for the next leader. */
  resign(): void {
    this.#restoring = undefined
    for (const { cancelWake } of this.#scopes.values()) cancelWake?.()
    this.#scopes.clear()
    this.#byId.clear()
    for (const write of this.#clearing.values()) this.#barrier.leave(write)
    for (const to of [...this.#responses.keys()]) this.#respond(to, { is: 'unavailable' })
  }

  /**
   * Whether this replica is the leader. Call it before any lease operation. Resolves when the leases
   * are loaded, and rejects with a `StoreError` if they cannot be read.
   */
  async decides(): Promise<boolean> {
    if (this.#replica.isLeading) await this.restore()
    return this.#replica.isLeading
  }

  /** Reads the leases, if they are not known yet. Rejects with a `StoreError`. */
  restore(): Promise<void> {
    if (this.#restoring !== undefined) return this.#restoring
    const restoring = this.#read(() => this.#restoring === restoring)
    restoring.catch(() => {
      if (this.#restoring === restoring) this.#restoring = undefined
    })
    return (this.#restoring = restoring)
  }

  async #read(isWanted: () => boolean): Promise<void> {
    const rows: LeaseRow[] = []
    let page: readonly LeaseRow[]
    do {
      page = await this.#replica.leases(rows.at(-1)?.scope, PAGE_SIZE)
      if (!isWanted()) throw new StoreError('this replica is no longer the leader')
      rows.push(...page)
    } while (page.length === PAGE_SIZE)
    for (const row of rows) {
      const state = restored(row, this.#clock.now(), Date.now())
      const entry: Entry = { state, wakesAt: Infinity, cancelWake: undefined }
      this.#byId.set(row.id, row.scope)
      this.#scopes.set(row.scope, entry)
      this.#wakeInTime(row.scope, entry)
    }
  }

  /** Requests the lease of `scope`. The response may take the longer of `waitMs` and `takeoverTimeoutMs`. */
  acquire(
    scope: string,
    terms: Pick<AcquireRequest, 'holder' | 'ttlMs' | 'requestId' | 'traceId'> & { waitMs: number },
  ): Acquiring {
    const { holder, ttlMs, waitMs, requestId, traceId } = terms
    const askedAt = this.#clock.now()
    const id = randomBytes(18).toString('base64url')
    const waitsUntil = askedAt + waitMs
    const request: AcquireRequest = { id, holder, ttlMs, askedAt, waitsUntil, requestId, traceId }
    const response = new Promise<LeaseResult>((resolve) => this.#responses.set(request, resolve))
    if (this.#stopped) this.#respond(request, { is: 'unavailable' })
    else this.#apply(scope, { is: 'asked', request })
    return {
      response,
      leave: () => {
        if (this.#responses.has(request)) this.#apply(scope, { is: 'left', request })
        this.#responses.delete(request)
      },
    }
  }

  /** Restarts the TTL of a lease. Returns undefined if the lease has ended or never existed. */
  renew(id: string): { scope: string; lease: Lease } | undefined {
    const now = this.#clock.now()
    const scope = this.#scopeOf(id, now)
    if (scope === undefined) return undefined
    this.#apply(scope, { is: 'renewed' }, now)
    const lease = this.#findAt(scope, now)
    if (lease === undefined) return undefined
    this.#record(scope, lease)
    return { scope, lease }
  }

  /**
   * Ends a lease. Resolves to true once that is durable, or to false if the lease had already ended or
   * never existed. If it rejects with a `StoreError`, the lease stays active.
   */
  async release(id: string): Promise<boolean> {
    const asked = this.#clock.now()
    const scope = this.#scopeOf(id, asked)
    const lease = scope === undefined ? undefined : this.#findAt(scope, asked)
    if (scope === undefined || lease === undefined) return false
    return this.#end(scope, lease)
  }

  /**
   * Manually raises the mark of a scope, and ends the lease if that makes it stale. Without `to`, ends
   * the current lease, or returns undefined if there is none. The next waiting request gets the scope.
   * Rejects with a `StoreError`; the mark may still have risen.
   */
  async override(
    scope: string,
    to: Token | undefined,
    by: string,
  ): Promise<Overridden | undefined> {
    const found = this.find(scope)
    const next = to ?? (found && nextToken(found.token))
    if (next === undefined) return undefined
    // Raise the mark first, to fence this holder before the next one can get the lease.
    const granted = await this.#fence.raise(scope, next, by)
    const lease = this.find(scope)
    if (lease === undefined || lease.token >= granted.token) return { granted, lease: undefined }
    await this.#end(scope, lease)
    return { granted, lease }
  }

  async #end(scope: string, { id, token }: Lease): Promise<boolean> {
    await this.#replica.forget(scope, token)
    // The store ignores the deletion if this replica is no longer the leader.
    if (!this.#replica.isLeading) throw new StoreError('this replica is no longer the leader')
    const now = this.#clock.now()
    if (this.#scopeOf(id, now) === undefined) return false
    this.#apply(scope, { is: 'released' }, now)
    return true
  }

  /** Ends a lease at once, because its response did not reach the client. */
  abandon(id: string): void {
    const now = this.#clock.now()
    const scope = this.#scopeOf(id, now)
    if (scope !== undefined) this.#apply(scope, { is: 'abandoned' }, now)
  }

  /** The current lease of `scope`. */
  find(scope: string): Lease | undefined {
    return this.#findAt(scope, this.#clock.now())
  }

  #findAt(scope: string, now: number): Lease | undefined {
    if (!this.#scopes.has(scope)) return undefined
    this.#apply(scope, { is: 'time passed' }, now)
    const holding = this.#scopes.get(scope)?.state.now
    return holding?.is === 'held' ? holding.lease : undefined
  }

  /** The pending requests for `scope` in arrival order, including the one being granted. */
  asking(scope: string): readonly AcquireRequest[] {
    const state = this.#scopes.get(scope)?.state
    if (state === undefined) return []
    const { now, queue } = state
    return now.is === 'granting' || now.is === 'clearing' ? [now.to, ...queue] : queue
  }

  /** The scopes with pending requests. */
  *wantedScopes(): Iterable<string> {
    for (const scope of this.#scopes.keys()) if (this.asking(scope).length > 0) yield scope
  }

  /** The scopes that are held. Empty unless this replica is the leader. */
  heldScopes(): Iterable<string> {
    return this.#byId.values()
  }

  /** How long a lease has left, in ms. */
  remainingMs({ until }: Lease): number {
    return Math.max(0, until - this.#clock.now())
  }

  /** How many leases there are now. */
  get active(): number {
    return this.#byId.size
  }

  /** How long ago the oldest current lease was granted, in ms. 0 if there is none. */
  get oldestMs(): number {
    const now = this.#clock.now()
    let oldest = now
    for (const { state } of this.#scopes.values()) {
      if (state.now.is === 'held') oldest = Math.min(oldest, state.now.lease.grantedAt)
    }
    return now - oldest
  }

  /** Refuses waiting and future requests, and cancels the expiry timers. */
  stop(): void {
    this.#stopped = true
    for (const entry of this.#scopes.values()) {
      entry.cancelWake?.()
      const waiting = entry.state.queue
      entry.state = { ...entry.state, queue: [] }
      for (const request of waiting) this.#respond(request, { is: 'unavailable' })
    }
    for (const write of this.#clearing.values()) this.#barrier.leave(write)
  }

  /** The scope of a lease, or undefined if the lease is over at `now`. */
  #scopeOf(id: string, now: number): string | undefined {
    const scope = this.#byId.get(id)
    // `#findAt` ends the lease if that is due.
    return scope !== undefined && this.#findAt(scope, now)?.id === id ? scope : undefined
  }

  /**
   * Applies an event to a scope. If the event depends on a lookup, pass the `now` of that lookup:
   * the lease could expire between two readings of the clock.
   */
  #apply(scope: string, event: Event, now = this.#clock.now()): void {
    const entry = this.#scopes.get(scope) ?? {
      state: FREE,
      wakesAt: Infinity,
      cancelWake: undefined,
    }
    const { state, effects } = step(entry.state, event, now, this.#limits())
    entry.state = state
    if (state.now.is === 'free') {
      entry.cancelWake?.()
      this.#scopes.delete(scope)
    } else {
      this.#scopes.set(scope, entry)
      this.#wakeInTime(scope, entry)
    }
    for (const effect of effects) this.#do(scope, effect)
  }

  #do(scope: string, effect: Effect): void {
    switch (effect.do) {
      case 'grant':
        void this.#grant(scope, effect.to)
        return
      case 'clear':
        void this.#clear(scope, effect.lease)
        return
      case 'begin': {
        const { lease, request, from, clearedMs } = effect
        this.#byId.set(lease.id, scope)
        this.#record(scope, lease)
        this.#events.granted(scope, lease, request, from, clearedMs)
        return
      }
      case 'respond':
        this.#respond(effect.to, effect.response)
        return
      case 'end': {
        const { lease, why } = effect
        this.#byId.delete(lease.id)
        const write = this.#clearing.get(lease.id)
        if (write !== undefined) this.#barrier.leave(write)
        this.#events.ended(scope, lease, why, this.#clock.now() - lease.grantedAt)
        // The store reports a failure itself. The next grant of the scope replaces the lease. A renewal
        // of a long lease may have been recorded after its release.
        if (why !== 'released' || lease.ttlMs > SHORT_MS)
          this.#replica.forget(scope, lease.token).catch(ignoreStoreError)
        return
      }
      default:
        effect satisfies never
    }
  }

  async #grant(scope: string, to: AcquireRequest): Promise<void> {
    const { id, holder, requestId, traceId } = to
    const ttlMs = Math.min(to.ttlMs, SHORT_MS)
    const by = JSON.stringify({ holder, requestId, traceId })
    try {
      const { token, from } = await this.#fence.grant(scope, { id, holder, ttlMs }, by)
      this.#apply(scope, { is: 'granted', id, token, from })
    } catch (error) {
      ignoreStoreError(error)
      this.#apply(scope, { is: 'failed', id })
    }
  }

  /** Stores the renewal time of a long lease, in the background. */
  #record(scope: string, { id, token, holder, ttlMs, sealed, grantedAt }: Lease): void {
    if (ttlMs <= SHORT_MS) return
    const renewedAt = Date.now()
    const since = Math.round(renewedAt - (this.#clock.now() - grantedAt))
    const row = { scope, id, token, holder, ttlMs, grantedAt: since, renewedAt, sealed }
    this.#replica.keep(row).catch(ignoreStoreError)
  }

  /** Waits at the barrier as the first write of the new owner would, but sends nothing. */
  async #clear(scope: string, { id, token }: Lease): Promise<void> {
    let write: Write
    let turn: WaitResult
    do {
      write = new Write(scope, token, 'lease', false)
      this.#clearing.set(id, write)
      const { verdict } = await this.#fence.decide(write)
      if (this.#stopped) this.#barrier.leave(write)
      if (verdict === 'admitted') turn = await this.#barrier.turn(write)
      else turn = verdict === 'stale' || verdict === 'left' ? verdict : 'busy'
      // A wait at the barrier ends after `takeoverTimeout`, but the client's `wait` may be longer.
      if (turn === 'busy') await this.#pause(RETRY_MS)
    } while (turn === 'busy' && !write.left)
    if (turn === 'go') this.#barrier.end(write, 0)
    this.#clearing.delete(id)
    // Another replica may have become the leader while this process was paused.
    const isCleared = turn === 'go' && this.#replica.isLeading
    this.#apply(scope, { is: isCleared ? 'cleared' : 'dropped', id })
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => this.#clock.after(ms, resolve))
  }

  #respond(to: AcquireRequest, response: LeaseResult): void {
    this.#responses.get(to)?.(response)
    this.#responses.delete(to)
  }

  #wakeInTime(scope: string, entry: Entry): void {
    const due = dueAt(entry.state) ?? Infinity
    if (due >= entry.wakesAt || this.#stopped) return
    entry.cancelWake?.()
    entry.wakesAt = due
    entry.cancelWake = this.#clock.after(due - this.#clock.now(), () => {
      entry.wakesAt = Infinity
      this.#apply(scope, { is: 'time passed' })
    })
  }
}
