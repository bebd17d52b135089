import { randomUUID } from 'node:crypto'
import { within, type Clock } from '../base/clock.ts'
import type { Sender } from '../base/sender.ts'
import type { Token } from '../base/token.ts'
import { raisedByWrite } from '../store/metadata.ts'
import { StoreError, type LeaseTerms, type Raise, type Raised } from '../store/store.ts'
import type { Barrier } from './barrier.ts'
import type { Decision } from './decision.ts'
import { EndedLeases } from './ended-leases.ts'
import { type KnownMark, MarkCache, type WarmLimits } from './mark-cache.ts'
import {
  PendingScopes,
  takeOut,
  type Granted,
  type Pending,
  type PendingGrant,
  type PendingWrite,
} from './pending.ts'
import type { PeerHooks, Replica } from './replica/replica.ts'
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
 * On a `repeat: once` route, the first write with a token spends it. The commit does that under a new id, and only
 * that commit's result can admit the write. If the write is never sent, it gives the token back under the same id, so
 * it cannot undo another's. A token that was spent elsewhere may be given back at any time, so that is never cached.
 */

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
  /** It stays longer in clear scopes. */
  readonly warm?: WarmLimits | undefined
}

export interface FenceEvents {
  /** `write` raised the mark of its scope. `from` is the previous mark, if any. */
  takeover(write: Write, from: Token | undefined, sender: Sender | undefined): void
}

const ADMITTED: Decision = { verdict: 'admitted' }

/** Observed writes add no scope while this many commits' worth of scopes wait for the store. */
export const OBSERVED_COMMITS = 2

export class Fence implements PeerHooks {
  readonly #replica: Replica
  readonly #barrier: Barrier
  readonly #settings: () => FenceSettings
  readonly #clock: Clock
  readonly #events: FenceEvents
  readonly #marks: MarkCache
  readonly #pending: PendingScopes
  /** Undefined without leases. */
  readonly #endedLeases: EndedLeases | undefined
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
    this.#pending = new PendingScopes(clock)
    this.#marks = new MarkCache(settings().cachedMarks, settings().warm?.scopes ?? 0, {
      isBusy: (scope) => this.#isBusy(scope),
      dropped: (scope, mark) => this.#leave(scope, mark, false),
    })
    this.#endedLeases = settings().leases
      ? new EndedLeases(replica, clock, (scope) => this.leaveIfIdle(scope, false))
      : undefined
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

  /** Whether the write can be observed without delaying the commits of fenced writes by much. */
  mayObserve(write: Write): boolean {
    if (this.#pending.size < OBSERVED_COMMITS * this.#replica.maxRaises) return true
    return this.#pending.has(write.scope) || this.#certainMark(write) !== undefined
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
      this.#queue(scope, ({ grants }) => grants.push({ to, by, resolve, reject }))
    })
  }

  /**
   * Makes a token usable again on `repeat: once` routes, because the write that spent it was never
   * sent. Resolves once that is durable, or when the store fails or times out. It is then stored later.
   */
  async giveBack({ scope, spentBy }: Write): Promise<void> {
    if (spentBy === undefined) return
    const mark = this.#marks.get(scope)
    if (mark?.spentBy === spentBy) mark.spentBy = undefined
    const stored = this.#replica.giveBack(scope, spentBy)
    await within(this.#clock, this.#settings().commitTimeoutMs, stored)
  }

  /** Deletes the presence in every idle scope. No write may be decided afterwards. */
  close(): void {
    this.#cancelRotation?.()
    // Must stay defined, or `#queue` would schedule another rotation.
    this.#cancelRotation = () => undefined
    this.#endedLeases?.close()
    for (const [scope, mark] of this.#marks.entries()) {
      if (!this.#isBusy(scope)) this.#leave(scope, mark, false)
    }
    this.#refreshPresences()
  }

  // PeerHooks

  wanted(scope: string, mark: Token): void {
    const known = this.#marks.get(scope)
    if (known === undefined || known.token < mark) {
      this.#marks.set(scope, { token: mark, present: true, isClear: false, spentBy: undefined })
    }
    this.#barrier.overtake(scope, mark)
    if (this.#yielding.has(scope)) return
    this.#yielding.add(scope)
    void this.#barrier.whenYielded(scope).then(() => this.#yield(scope))
  }

  leaveIfIdle(scope: string, isWanted = true): void {
    const mark = this.#marks.get(scope)
    if (mark !== undefined && !this.#isBusy(scope)) this.#leave(scope, mark, isWanted)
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
    this.#endedLeases?.clear()
    // While this replica had no session, `reset` or a restore may have lowered marks.
    this.#marks.clear()
    // A late commit response may have admitted writes after the session lapsed.
    this.#barrier.abortAll()
  }

  /** Records that this replica's older writes have ended, which unblocks the other replicas. */
  #yield(scope: string): void {
    this.#yielding.delete(scope)
    if (this.#isBusy(scope)) this.#refresh(scope)
    else {
      const mark = this.#marks.get(scope)
      if (mark !== undefined) mark.isClear = mark.present = false
      this.#deletePresence(scope, true)
    }
  }

  /** Whether the scope has admitted, settling or pending writes. */
  #isBusy(scope: string): boolean {
    return this.#barrier.has(scope) || this.#pending.has(scope)
  }

  /** Stops admitting from memory in a scope that is not busy, and deletes the presence there. */
  #leave(scope: string, mark: KnownMark, isWanted: boolean): void {
    if (!mark.present) return
    mark.isClear = mark.present = false
    this.#deletePresence(scope, isWanted)
  }

  #deletePresence(scope: string, isWanted: boolean): void {
    this.#overlapped.delete(scope)
    this.#endedLeases?.delete(scope)
    this.#replica.deletePresence(scope, isWanted)
  }

  /** Records where the older writes have ended. Otherwise the owner would wait for them after a restart. */
  #refreshPresences(): void {
    // The owner's writes would wait for a store that does not respond.
    if (this.#replica.failure !== undefined) return
    for (const scope of this.#overlapped) {
      if (!this.#barrier.hasOlder(scope)) this.#refresh(scope)
    }
  }

  /** Periodically drops idle marks, until the cache is empty. */
  #rotateLater(): void {
    this.#cancelRotation = this.#clock.after(this.#settings().idleMs, () => {
      this.#cancelRotation = undefined
      this.#marks.rotate()
      const { warm, idleMs } = this.#settings()
      this.#marks.age((warm?.ms ?? 0) / idleMs)
      if (!this.#marks.isEmpty) this.#rotateLater()
      this.#refreshPresences()
    })
  }

  #decide(write: Write, enters: boolean): Decision | Promise<Decision> {
    const { commitTimeoutMs, maxWaiting } = this.#settings()
    const waiting = this.#pending.get(write.scope)?.writes.length
    if (waiting === undefined) {
      const mark = this.#certainMark(write)
      if (mark !== undefined) return this.#compare(write, enters, mark)
    }
    // Not `busy`, which implies that the token was recorded.
    else if (waiting >= maxWaiting) return { verdict: 'unavailable' }
    return this.#queue(write.scope, (pending) =>
      this.#pending.wait(pending, write, enters, commitTimeoutMs),
    )
  }

  /** The cached mark, if it is enough to decide the write. */
  #certainMark(write: Write): KnownMark | undefined {
    const mark = this.#marks.get(write.scope)
    if (mark === undefined || write.token > mark.token) return undefined
    // Marks only rise, so a stale token stays stale.
    if (write.token < mark.token) return mark
    return mark.isClear && this.#replica.isValid && !spends(write, mark) ? mark : undefined
  }

  /** Commits the cached mark again, to update the presence and recheck for older writes elsewhere. */
  #refresh(scope: string): void {
    this.#queue(scope, (pending) => (pending.again = true))
  }

  /** Adds work to the scope's queue, and makes sure that it is worked off. */
  #queue<T>(scope: string, add: (pending: Pending) => T): T {
    const running = this.#pending.get(scope)
    if (running !== undefined) return add(running)
    const pending = this.#pending.open(scope)
    const added = add(pending)
    if (this.#cancelRotation === undefined) this.#rotateLater()
    void this.#drain(scope, pending)
    return added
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
    this.#pending.close(scope)
  }

  /** Commits one of the waiting tokens, or else the cached mark. Then decides the writes that the result allows. */
  async #raiseByWrite(scope: string, writes: PendingWrite[], again: boolean): Promise<void> {
    const { leases } = this.#settings()
    for (const pending of writes) pending.predatesCommit = true
    const chosen = chooseWrite(writes, leases, again)
    const known = this.#marks.get(scope)
    const token = chosen?.token ?? known?.token
    if (token === undefined) return
    const isSpending = writes.some(({ write }) => write.token === token && spends(write, known))
    const spentBy = isSpending ? randomUUID() : undefined
    const sender = leases || known?.token === token ? undefined : chosen?.sender?.()
    const by = sender && raisedByWrite(sender)
    const oldest = this.#oldest(scope, token)
    const raised = await this.#raise({ scope, to: token, oldest, rises: !leases, spentBy, by })

    const mark = this.#learn(scope, token, raised)
    if (chosen !== undefined && raised.mark === token && raised.from !== token) {
      this.#events.takeover(chosen, raised.from, sender)
    }
    const spender = raised.mark === token && !raised.spent ? spentBy : undefined
    const decidable = takeOut(writes, (pending) => canDecide(pending, mark, token, isSpending))
    this.#decideBy(mark, decidable, spender)
    // The write that was to spend the token has timed out, or its client has disconnected.
    if (spender !== undefined && mark?.spentBy !== spender)
      void this.#replica.giveBack(scope, spender)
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
    // Without a valid session, the replica sends nothing.
    const isSent = this.#replica.isValid
    try {
      const raised = await this.#replica.raise(raise)
      if (raise.oldest === undefined) this.#overlapped.delete(raise.scope)
      else this.#overlapped.add(raise.scope)
      return raised
    } catch (error) {
      const mark = this.#marks.get(raise.scope)
      if (mark !== undefined && raise.rises && raise.to !== mark.token) mark.isClear = false
      // The commit may have spent the token, but no write will be admitted under its id.
      if (isSent && raise.spentBy !== undefined)
        void this.#replica.giveBack(raise.scope, raise.spentBy)
      throw error
    }
  }

  /** Applies the result of a raise to `token` to the cache and the barrier. */
  #learn(scope: string, token: Token, { mark, older }: Raised): KnownMark | undefined {
    if (mark === undefined) return undefined
    const known = this.#marks.get(scope)
    const isPresent = mark === token
    if (isPresent) this.#endedLeases?.add(scope)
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
      spentBy: known?.token === mark ? known.spentBy : undefined,
    })
  }

  #decideBy(mark: KnownMark | undefined, writes: readonly PendingWrite[], spender?: string): void {
    for (const { write, enters, resolve } of writes) {
      resolve(
        mark === undefined
          ? { verdict: 'unissued', highest: undefined }
          : this.#compare(write, enters, mark, spender),
      )
    }
  }

  /** The oldest token below `token` that has writes in flight or settling at this replica. */
  #oldest(scope: string, token: Token): Token | undefined {
    const oldest = this.#barrier.oldest(scope)
    return oldest === undefined || oldest >= token ? undefined : oldest
  }

  /** `spender` is the id under which the last commit has spent the token, if it has. */
  #compare(write: Write, enters: boolean, mark: KnownMark, spender?: string): Decision {
    if (write.token < mark.token) return { verdict: 'stale', highest: mark.token }
    if (write.token > mark.token) return { verdict: 'unissued', highest: mark.token }
    if (write.once && (spender === undefined || mark.spentBy !== undefined))
      return { verdict: 'repeated', highest: mark.token }
    if (write.left) return { verdict: 'left' }
    if (enters && !this.#barrier.enter(write, !mark.isClear)) return { verdict: 'busy' }
    if (write.once) write.spentBy = mark.spentBy = spender
    return ADMITTED
  }
}

/**
 * The write whose token the next commit carries. That is the highest token: it makes the lower ones stale, so many new
 * owners cost only one commit.
 *
 * With leases on, the commit only records a presence, and the highest token may be forged. So it carries the cached
 * mark if that has to be committed `again`, and otherwise the token that has waited longest. A stream of forged tokens
 * therefore cannot starve the owner.
 */
function chooseWrite(writes: readonly PendingWrite[], leases: boolean, again: boolean) {
  let chosen = leases && again ? undefined : writes[0]?.write
  if (leases || chosen === undefined) return chosen
  for (const { write } of writes) if (write.token > chosen.token) chosen = write
  return chosen
}

/** Whether a write can be decided after a commit of `token`, which tried to spend it if `wasSpending`. */
function canDecide(
  { write, predatesCommit }: PendingWrite,
  mark: KnownMark | undefined,
  token: Token,
  wasSpending: boolean,
): boolean {
  // A write that arrived during the commit may have a token that was issued after it.
  if (mark === undefined || write.token > mark.token) return predatesCommit
  if (write.token < mark.token) return true
  // The commit has recorded a presence only for its own token.
  if (write.token !== token) return false
  return !spends(write, mark) || (wasSpending && predatesCommit)
}

/** Whether a commit has to spend the token before this write can be admitted. */
function spends({ once, token }: Write, mark: KnownMark | undefined): boolean {
  return once && (mark?.token !== token || mark.spentBy === undefined)
}
