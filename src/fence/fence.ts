import { randomUUID } from 'node:crypto'
import { within, type Clock } from '../base/clock.ts'
import type { Sender } from '../base/sender.ts'
import type { Barrier } from './barrier.ts'
import { type KnownMark, MarkCache, type WarmLimits } from './mark-cache.ts'
import type { PeerHooks, Replica } from './replica/replica.ts'
import {
  ignoreStoreError,
  StoreError,
  type LeaseTerms,
  type Raise,
  type Raised,
} from '../store/store.ts'
import type { Token } from '../base/token.ts'
import { YoungMap } from '../base/young-map.ts'
import type { Write } from './write.ts'

/**
 * The fence admits or refuses each write. It compares the write's token with the mark of its scope,
 * which is the highest token recorded there:
 * - Lower: the write is stale. It is refused, and nothing reaches the upstream.
 * - Equal: the write is admitted.
 * - Higher: the scope has a new owner. The mark rises, and the write is admitted.
 *
 * An admitted write then waits at the barrier (barrier.ts) until all older writes have ended.
 *
 * With leases on, writes never raise a mark. A token above the mark was never issued, and is refused.
 *
 * Two facts must be durable before a write is admitted. One is the mark, so that a crash cannot undo a
 * decision. The other is this replica's presence: a record that it may have writes in flight in the
 * scope. Newer owners wait for that presence, at other replicas and after a crash. So a scope is in one
 * of three states:
 * - Clear: this replica is present with the mark, and no other replica has older writes. The owner's
 *   writes are admitted from memory.
 * - Not clear, or not cached: one commit compares the token, raises the mark and records the presence.
 *   If other replicas have older writes, the barrier waits for those too.
 * - Pending: that commit has not returned yet. All writes of the scope wait for it.
 *
 * Marks only rise, so a token below a cached mark is refused without a commit.
 *
 * If the store fails, clear scopes keep working while the replica's session is valid, and tokens below
 * a cached mark are still stale. Any other write is refused as `unavailable`. A failed commit may still
 * have raised the mark, so the next write of that scope queries the store again.
 *
 * On a `repeat: once` route, the first write with a token spends it. That too is durable before the
 * write is admitted. Writes on other routes spend nothing.
 */

export type Decision =
  /** The write is now in flight. After `decide`, the caller must call `Barrier.turn`. */
  | { readonly verdict: 'admitted' }
  /** The token is lower than the mark, which is `highest`. */
  | { readonly verdict: 'stale'; readonly highest: Token }
  /** The token equals the mark, but was already spent on a `repeat: once` route. */
  | { readonly verdict: 'repeated'; readonly highest: Token }
  /** The token is higher than any issued for the scope. `highest` is undefined if none was. */
  | { readonly verdict: 'unissued'; readonly highest: Token | undefined }
  /** The store failed or timed out, or too many writes are waiting for it. */
  | { readonly verdict: 'unavailable' }
  /** Too many writes of this scope are waiting at the barrier. */
  | { readonly verdict: 'busy' }
  /** The client disconnected before the decision. */
  | { readonly verdict: 'left' }

export interface FenceSettings {
  /** How long a write waits for the store. */
  readonly commitTimeoutMs: number
  readonly maxWaiting: number
  /** Whether only `grant` issues tokens. */
  readonly leases: boolean
  /** How many marks are kept in memory. */
  readonly cachedMarks: number
  /** The replica may delete its presence in a scope that has been idle for this long. */
  readonly idleMs: number
  /** It stays longer in clear scopes, unless their lease has ended. */
  readonly warm?: WarmLimits | undefined
}

export interface FenceEvents {
  /** `write` raised the mark of its scope. `from` is the previous mark, if any. */
  takeover(write: Write, from: Token | undefined, sender: Sender | undefined): void
}

/** A write that waits for the store. */
interface PendingWrite {
  readonly write: Write
  /** Whether it enters the barrier once it is admitted. False in observe mode. */
  readonly enters: boolean
  readonly resolve: (decision: Decision) => void
  /** Its deadline, on the fence's clock. */
  readonly until: number
}

/** A request to raise the mark without a write: a lease grant or a manual override. */
interface PendingGrant {
  readonly to: LeaseTerms | Token
  /** See `Raise.by`. */
  readonly by: string
  readonly resolve: (granted: Granted) => void
  readonly reject: (error: StoreError) => void
}

export interface Granted {
  /** The mark after the raise. */
  readonly token: Token
  /** The previous mark, if any. */
  readonly from: Token | undefined
}

/** The work that is queued in a scope while the store raises or reads its mark. */
interface Pending {
  /** In arrival order. */
  readonly writes: PendingWrite[]
  /** In arrival order. Grants are processed before writes. */
  readonly grants: PendingGrant[]
  /** Commit the cached mark again, even if no write is waiting. See `#refresh`. */
  again: boolean
}

const ADMITTED: Decision = { verdict: 'admitted' }

export class Fence implements PeerHooks {
  readonly #replica: Replica
  readonly #barrier: Barrier
  readonly #settings: () => FenceSettings
  readonly #clock: Clock
  readonly #events: FenceEvents
  readonly #marks: MarkCache
  /** By scope. */
  readonly #pending = new YoungMap<string, Pending>()
  #cancelTimeout: (() => void) | undefined
  /** Scopes in which another replica waits for older writes of this one. */
  readonly #yielding = new Set<string>()
  /** Scopes whose presence in the store names an older token than the mark. */
  readonly #overlapped = new Set<string>()
  #cancelRotation: (() => void) | undefined

  constructor(
    replica: Replica,
    barrier: Barrier,
    settings: () => FenceSettings,
    clock: Clock,
    events: FenceEvents,
  ) {
    this.#replica = replica
    this.#barrier = barrier
    this.#settings = settings
    this.#clock = clock
    this.#events = events
    this.#marks = new MarkCache(
      settings().cachedMarks,
      (scope, mark) => this.#isUsed(scope, mark),
      settings().warm?.scopes,
    )
  }

  /**
   * Decides a write. An admitted write enters the barrier in the same turn of the event loop as the
   * comparison, so the mark cannot rise in between. Returns a promise only if it needs the store.
   */
  decide(write: Write): Decision | Promise<Decision> {
    return this.#decide(write, true)
  }

  /** Like `decide`, for a route in observe mode: marks rise, but no write enters the barrier. */
  observe(write: Write): Decision | Promise<Decision> {
    return this.#decide(write, false)
  }

  /**
   * Gives the scope a new owner: one commit raises the mark to the next token and stores the lease.
   * Older owners are stale from then on. For `by`, see `Raise.by`. Rejects with a `StoreError`; the
   * mark may still have risen.
   */
  grant(scope: string, lease: LeaseTerms, by: string): Promise<Granted> {
    return this.#raiseFor(scope, lease, by)
  }

  /**
   * Manually raises the mark of a scope to `to`, if it is lower. Older owners are stale from then on.
   * Rejects with a `StoreError`; the mark may still have risen.
   */
  raise(scope: string, to: Token, by: string): Promise<Granted> {
    return this.#raiseFor(scope, to, by)
  }

  /** For reports only: another replica may have raised the mark since. */
  cachedMark(scope: string): Token | undefined {
    return this.#marks.get(scope)?.token
  }

  #raiseFor(scope: string, to: LeaseTerms | Token, by: string): Promise<Granted> {
    return new Promise((resolve, reject) => {
      const grant: PendingGrant = { to, by, resolve, reject }
      const pending = this.#pending.get(scope)
      if (pending === undefined)
        this.#startQuery(scope, { writes: [], grants: [grant], again: false })
      else pending.grants.push(grant)
    })
  }

  /**
   * Makes a token usable again on `repeat: once` routes, because the write that spent it was never
   * sent. Resolves once that is durable. Also resolves if the store fails or times out; the token may
   * then count as spent after a restart.
   */
  async giveBack({ scope, token, spentBy }: Write): Promise<void> {
    if (spentBy === undefined) return
    const forget = (by: string | undefined) => {
      const mark = this.#marks.get(scope)
      if (mark?.token === token && mark.spentBy === by) mark.spent = false
    }
    forget(spentBy)
    forget(undefined)
    const recorded = this.#replica.giveBack(scope, spentBy).catch(ignoreStoreError)
    await within(this.#clock, this.#settings().commitTimeoutMs, recorded)
    // A concurrent write may have read the token as spent just before this commit, and cached that. If
    // it has instead spent the token again, `spentBy` is set and the token stays spent.
    forget(undefined)
  }

  /** Deletes the presence in every idle scope. No write may be decided afterwards. */
  close(): void {
    this.#cancelRotation?.()
    // Must stay defined, or `#startQuery` would schedule another rotation.
    this.#cancelRotation = () => undefined
    for (const [scope, mark] of this.#marks.entries()) this.#isUsed(scope, mark)
    this.#refreshPresences()
  }

  // PeerHooks

  wanted(scope: string, mark: Token): void {
    const known = this.#marks.get(scope)
    if (known === undefined || known.token < mark) {
      this.#marks.set(scope, { ...UNKNOWN, token: mark, present: true })
    }
    this.#barrier.overtake(scope, mark)
    if (this.#yielding.has(scope)) return
    this.#yielding.add(scope)
    void this.#barrier.whenYielded(scope).then(() => this.#yield(scope))
  }

  leaveIfIdle(scope: string): void {
    const mark = this.#marks.get(scope)
    if (mark !== undefined) this.#isUsed(scope, mark, true)
  }

  notified(scopes: readonly string[]): void {
    for (const scope of scopes) {
      // A pending write may be about to wait.
      if (this.#barrier.waitsElsewhere(scope) || this.#pending.has(scope)) this.#refresh(scope)
      else this.#replica.stopWaiting(scope)
    }
  }

  abortAll(): void {
    this.#barrier.abortAll()
  }

  evicted(): void {
    this.#overlapped.clear()
    for (const [, mark] of this.#marks.entries()) {
      mark.present = false
      mark.isClear = false
    }
    // A late commit response may have admitted writes after the session lapsed.
    this.#barrier.abortAll()
  }

  /** Records that this replica's older writes have ended, which unblocks the other replicas. */
  #yield(scope: string): void {
    this.#yielding.delete(scope)
    const mark = this.#marks.get(scope)
    if (this.#barrier.has(scope) || this.#pending.has(scope)) this.#refresh(scope)
    else if (mark !== undefined) this.#leave(scope, mark, true)
  }

  #leave(scope: string, mark: KnownMark, isWanted: boolean): void {
    mark.present = false
    mark.isClear = false
    this.#overlapped.delete(scope)
    this.#replica.leave(scope, isWanted)
  }

  /** Records where the older writes have ended. Otherwise the owner would wait for them after a restart. */
  #refreshPresences(): void {
    // The owner's writes would wait for a store that does not respond.
    if (this.#replica.failure !== undefined) return
    for (const scope of this.#overlapped) {
      if (!this.#barrier.hasOlder(scope)) this.#refresh(scope)
    }
  }

  /** Whether the scope has admitted, settling or pending writes. If not, deletes the presence there. */
  #isUsed(scope: string, mark: KnownMark, isWanted = false): boolean {
    if (this.#barrier.has(scope) || this.#pending.has(scope)) return true
    if (mark.present) this.#leave(scope, mark, isWanted)
    return false
  }

  /** Leaves the warm scopes that have been idle for too long, or whose lease has ended. */
  async #dropWarm(): Promise<void> {
    const { warm, idleMs, leases } = this.#settings()
    const due = this.#marks.age((warm?.ms ?? 0) / idleMs)
    while (leases && due.length > 0) {
      const scopes = due.splice(0, 1_000)
      const leased = new Set(await this.#replica.leased(scopes))
      for (const scope of scopes) if (!leased.has(scope)) this.#marks.dropIfWarm(scope)
    }
  }

  /** Periodically drops idle marks, until the cache is empty. */
  #rotateLater(): void {
    this.#cancelRotation = this.#clock.after(this.#settings().idleMs, () => {
      this.#cancelRotation = undefined
      this.#marks.rotate()
      this.#dropWarm().catch(ignoreStoreError)
      if (!this.#marks.isEmpty) this.#rotateLater()
      this.#refreshPresences()
    })
  }

  #decide(write: Write, enters: boolean): Decision | Promise<Decision> {
    const pending = this.#pending.get(write.scope)
    if (pending !== undefined) {
      // Not `busy`, which implies that the token was recorded.
      if (pending.writes.length >= this.#settings().maxWaiting) return { verdict: 'unavailable' }
      return this.#waitIn(pending.writes, write, enters)
    }
    const mark = this.#marks.get(write.scope)
    if (mark !== undefined && this.#isCertain(write, mark))
      return this.#compare(write, enters, mark)
    const writes: PendingWrite[] = []
    const decision = this.#waitIn(writes, write, enters)
    this.#startQuery(write.scope, { writes, grants: [], again: false })
    return decision
  }

  /** Whether the cached mark is enough to decide the write. */
  #isCertain(write: Write, mark: KnownMark): boolean {
    // Marks only rise, so a stale token stays stale.
    if (write.token !== mark.token) return write.token < mark.token
    return mark.isClear && this.#replica.isValid && !spends(write, mark)
  }

  #waitIn(writes: PendingWrite[], write: Write, enters: boolean): Promise<Decision> {
    return new Promise((resolve) => {
      const until = this.#clock.now() + this.#settings().commitTimeoutMs
      writes.push({ write, enters, resolve, until })
      if (this.#cancelTimeout === undefined) this.#timeOutAt(until)
    })
  }

  /** One timer serves all scopes: all writes have the same timeout, so they expire in arrival order. */
  #timeOutAt(until: number): void {
    this.#cancelTimeout = this.#clock.after(until - this.#clock.now(), () => {
      this.#cancelTimeout = undefined
      const now = this.#clock.now()
      let next = Infinity
      for (const [, { writes }] of this.#pending) {
        for (const { resolve } of takeOut(writes, ({ until }) => until <= now)) {
          resolve({ verdict: 'unavailable' })
        }
        next = Math.min(next, writes[0]?.until ?? Infinity)
      }
      if (next !== Infinity) this.#timeOutAt(next)
    })
  }

  /** Commits the cached mark again, to update the presence and recheck for older writes elsewhere. */
  #refresh(scope: string): void {
    const pending = this.#pending.get(scope)
    if (pending === undefined) this.#startQuery(scope, { writes: [], grants: [], again: true })
    else pending.again = true
  }

  #startQuery(scope: string, pending: Pending): void {
    this.#pending.set(scope, pending)
    if (this.#cancelRotation === undefined) this.#rotateLater()
    void this.#drain(scope, pending)
  }

  /** Sends one raise at a time, until nothing is queued in the scope. */
  async #drain(scope: string, pending: Pending): Promise<void> {
    while (pending.writes.length > 0 || pending.grants.length > 0 || pending.again) {
      const { writes, again } = pending
      const grant = pending.grants.shift()
      pending.again = false
      try {
        if (grant === undefined) await this.#raiseByWrite(scope, writes, again)
        else {
          const granted = await this.#raiseByGrant(scope, writes, grant)
          if (granted !== undefined) grant.resolve(granted)
          else grant.reject(new StoreError(`no lease can be issued for ${scope}`))
        }
      } catch (error) {
        if (!(error instanceof StoreError)) throw error
        grant?.reject(error)
        for (const { resolve } of writes.splice(0)) resolve({ verdict: 'unavailable' })
      }
    }
    this.#pending.delete(scope)
    if (this.#pending.size > 0) return
    this.#cancelTimeout?.()
    this.#cancelTimeout = undefined
  }

  /**
   * Raises the mark to the highest waiting token. That makes the lower ones stale, so many new owners
   * cost only one commit.
   *
   * With leases on, it only records a presence, and the highest token may be forged. So it sends the
   * cached mark if `again` is set, and otherwise the token that has waited longest. A stream of forged
   * tokens therefore cannot starve the owner.
   */
  async #raiseByWrite(scope: string, writes: PendingWrite[], again: boolean): Promise<void> {
    const { leases } = this.#settings()
    const queried = leases && again ? [] : [...writes]
    const known = this.#marks.get(scope)
    const newest = queried.reduce<Write | undefined>(
      (a, { write }) => (a === undefined || (!leases && write.token > a.token) ? write : a),
      undefined,
    )
    const token = newest?.token ?? known?.token
    if (token === undefined) return
    const isSpending = queried.some(({ write }) => write.once && write.token === token)
    // Reusing the spender id lets this replica spend a token again after `giveBack` has failed.
    const knownSpender = known?.token === token ? known.spentBy : undefined
    const spentBy = isSpending ? (knownSpender ?? randomUUID()) : undefined
    const mayRise = known?.token !== token && !this.#settings().leases
    const sender = mayRise ? newest?.sender?.() : undefined
    const raised = await this.#raise({
      scope,
      to: token,
      oldest: this.#oldest(scope, token),
      rises: !this.#settings().leases,
      spentBy,
      by: sender && raiserOf(sender),
    })
    const mark = this.#learn(scope, token, raised, spentBy)
    const { from } = raised
    if (newest !== undefined && raised.mark === token && from !== token) {
      this.#events.takeover(newest, from, sender)
    }
    const isSpender = spentBy !== undefined && mark?.spentBy === spentBy
    const isDecided = (pending: PendingWrite) => {
      const { write } = pending
      // A write that arrived during the commit may have a token that was issued after it.
      if (mark === undefined || write.token > mark.token) return queried.includes(pending)
      if (write.token < mark.token) return true
      return mark.token === token && (isSpender || !spends(write, mark))
    }
    this.#decideBy(mark, takeOut(writes, isDecided))
    // The write that was to spend the token has timed out, or its client has disconnected.
    if (isSpender && !mark.spent) this.#replica.giveBack(scope, spentBy).catch(ignoreStoreError)
  }

  /** Returns undefined if no lease can be issued. */
  async #raiseByGrant(
    scope: string,
    writes: PendingWrite[],
    { to, by }: PendingGrant,
  ): Promise<Granted | undefined> {
    const isToken = typeof to === 'bigint'
    const oldest = isToken ? this.#oldest(scope, to) : this.#barrier.oldest(scope)
    const raised = await this.#raise({ scope, to, oldest, rises: true, spentBy: undefined, by })
    const { mark: token, from } = raised
    if (token === undefined) return undefined
    const mark = this.#learn(scope, isToken ? to : token, raised)
    this.#decideBy(
      mark,
      takeOut(writes, ({ write }) => write.token < token),
    )
    return { token, from }
  }

  /**
   * A failed commit may still have raised the mark. The scope is then no longer clear, so nothing is
   * admitted there until the store has reported its mark again.
   */
  async #raise(raise: Raise): Promise<Raised> {
    try {
      const raised = await this.#replica.raise(raise)
      if (raise.oldest === undefined) this.#overlapped.delete(raise.scope)
      else this.#overlapped.add(raise.scope)
      return raised
    } catch (error) {
      const mark = this.#marks.get(raise.scope)
      if (mark !== undefined && raise.rises && raise.to !== mark.token) mark.isClear = false
      const { scope, spentBy } = raise
      // The commit may have spent the token, but no write was admitted under this new spender id.
      if (spentBy !== undefined && spentBy !== mark?.spentBy && !this.#replica.isValid) {
        this.#replica.giveBack(scope, spentBy).catch(ignoreStoreError)
      }
      throw error
    }
  }

  /** Applies the result of a raise to `token` to the cache and the barrier. */
  #learn(scope: string, token: Token, raised: Raised, spentBy?: string): KnownMark | undefined {
    const { mark, older, spent } = raised
    if (mark === undefined) return undefined
    const known = this.#marks.get(scope)
    const isPresent = mark === token
    // `wanted` may have reported a higher mark during the commit.
    if (known !== undefined && known.token > mark) {
      known.present ||= isPresent
      return known
    }
    this.#barrier.overtake(scope, mark)
    // `older` is meaningful only if `token` is the mark.
    if (isPresent && !older) this.#barrier.clear(scope)
    return this.#marks.set(scope, {
      token: mark,
      present: isPresent || known?.present === true,
      isClear: isPresent ? !older : known?.token === mark && known.isClear,
      spent: spent || (known?.token === mark && known.spent),
      spentBy: spent ? undefined : (spentBy ?? (known?.token === mark ? known.spentBy : undefined)),
    })
  }

  #decideBy(mark: KnownMark | undefined, writes: readonly PendingWrite[]): void {
    for (const { write, enters, resolve } of writes) {
      resolve(
        mark === undefined
          ? { verdict: 'unissued', highest: undefined }
          : this.#compare(write, enters, mark),
      )
    }
  }

  /** The oldest token below `token` that has writes in flight or settling at this replica. */
  #oldest(scope: string, token: Token): Token | undefined {
    const oldest = this.#barrier.oldest(scope)
    return oldest === undefined || oldest >= token ? undefined : oldest
  }

  #compare(write: Write, enters: boolean, mark: KnownMark): Decision {
    if (write.token < mark.token) return { verdict: 'stale', highest: mark.token }
    if (write.token > mark.token) return { verdict: 'unissued', highest: mark.token }
    if (write.once && mark.spent) return { verdict: 'repeated', highest: mark.token }
    if (write.left) return { verdict: 'left' }
    if (enters && !this.#barrier.enter(write, !mark.isClear)) return { verdict: 'busy' }
    if (write.once) {
      mark.spent = true
      write.spentBy = mark.spentBy
    }
    return ADMITTED
  }
}

/** Whether this write would spend the token. That must be durable before it is admitted. */
function spends({ once, token }: Write, mark: KnownMark): boolean {
  return once && !mark.spent && token === mark.token
}

/** The value of `Raise.by` for a write. */
function raiserOf({ requestId, remote, client, traceId }: Sender): string {
  return JSON.stringify({ requestId, remote, client, traceId })
}

/** Removes and returns the matching writes. The others keep their order. */
function takeOut(
  writes: PendingWrite[],
  matches: (write: PendingWrite) => boolean,
): readonly PendingWrite[] {
  const taken: PendingWrite[] = []
  for (const write of writes.splice(0)) {
    if (matches(write)) taken.push(write)
    else writes.push(write)
  }
  return taken
}

const UNKNOWN = { present: false, isClear: false, spent: false, spentBy: undefined }
