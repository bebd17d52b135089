import { randomUUID } from 'node:crypto'
import { within, type Clock } from '../base/clock.ts'
import type { Sender } from '../base/sender.ts'
import type { Barrier } from './barrier.ts'
import { type KnownMark, MarkCache } from './mark-cache.ts'
import type { PeerHooks, Replica } from './replica/replica.ts'
import { StoreError, type LeaseTerms, type Raise, type Raised } from '../store/store.ts'
import type { Token } from '../base/token.ts'
import { YoungMap } from '../base/young-map.ts'
import type { Write } from './write.ts'

/**
 * The fence decides each write. It compares the write's token with the mark of its scope, which is
 * the highest token recorded there:
 * - Lower: the write is stale. It is refused, and nothing of it reaches the backend.
 * - Equal: the write is admitted.
 * - Higher: the scope has a new owner. The mark rises, and the write is admitted.
 *
 * Where the lease service issues the tokens, only a grant raises a mark. The mark is then the highest
 * token that was issued. A write above it carries an invented token, and is refused.
 *
 * No write is admitted or refused because of a mark that a crash could take back. And no write is
 * admitted before the store says that writes of its token may be under way here: after a crash, and at
 * other replicas, newer owners have to know. So a scope is in one of three states:
 * - Clear: this replica is present with the mark, and nothing older is under way elsewhere. Its owner's
 *   writes are admitted at once.
 * - Not clear, or unknown: the store compares the token, raises the mark and notes the presence, in one
 *   step. If older writes are under way at other replicas, the barrier waits for these, too.
 * - Asked about: the store has not answered yet. Every write of the scope waits for the outcome.
 *
 * A token below a mark that was seen once is stale for ever, and needs no question.
 *
 * If the store fails, scopes that are clear go on, and stale writes are refused. Any other write is
 * refused as `unavailable`. The mark may have risen all the same, so the next write asks again.
 *
 * A route may take each token once (`repeat: once`). Its first write of a token spends the mark, and
 * that is on disk before the write is admitted. Writes of other routes spend nothing.
 */

export type Decision =
  /** In flight from now on. The caller goes on with `inflight.turn`. */
  | { readonly verdict: 'admitted' }
  /** The token is lower than the mark, which is `highest`. */
  | { readonly verdict: 'stale'; readonly highest: Token }
  /** The token equals the mark, and was spent on a route that takes each token once. */
  | { readonly verdict: 'repeated'; readonly highest: Token }
  /** The token is higher than any issued for the scope. `highest` is undefined if none was. */
  | { readonly verdict: 'unissued'; readonly highest: Token | undefined }
  /** The store failed, or did not answer in time, or too many writes wait for its answer. */
  | { readonly verdict: 'unavailable' }
  /** Too many writes wait in this scope. */
  | { readonly verdict: 'busy' }
  /** The client left before the decision. */
  | { readonly verdict: 'left' }

export interface FenceSettings {
  /** How long a write waits for its mark to reach the disk. */
  readonly commitTimeoutMs: number
  readonly maxWaiting: number
  /** Whether only `grant` issues tokens. */
  readonly leases: boolean
  /** How many marks are kept in memory. */
  readonly cachedMarks: number
  /** The replica leaves a scope that it has not used for so long. */
  readonly idleMs: number
}

export interface FenceEvents {
  /**
   * This write raised the mark of its scope. `from` is the mark before, if there was one. `sender` has sent
   * the write.
   */
  takeover(write: Write, from: Token | undefined, sender: Sender | undefined): void
}

/** A write that waits for the store. */
interface PendingWrite {
  readonly write: Write
  /** Whether it enters the barrier once it is admitted. False in observe mode. */
  readonly enters: boolean
  readonly resolve: (decision: Decision) => void
  /** When it stops waiting, by the fence's clock. */
  readonly until: number
}

/** Raises the mark without a write: for a lease, or by hand. */
interface PendingGrant {
  readonly to: LeaseTerms | Token
  /** See `Raise.by`. */
  readonly by: string
  readonly resolve: (granted: Granted) => void
  readonly reject: (error: StoreError) => void
}

export interface Granted {
  /** The mark now. */
  readonly token: Token
  /** The mark of the scope before, or undefined if it had none. */
  readonly from: Token | undefined
}

/** What waits in a scope while the store raises or reads its mark. */
interface Pending {
  /** In the order of their arrival. */
  readonly writes: PendingWrite[]
  /** In the order of their arrival, too. They come before the writes. */
  readonly grants: PendingGrant[]
  /** The store has to be asked once more about the known mark. */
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
  /** Scopes in which older writes were under way at other replicas. */
  readonly #heldUp = new Set<string>()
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
    this.#marks = new MarkCache(settings().cachedMarks, (scope, mark) => this.#isUsed(scope, mark))
  }

  /**
   * Decides a write. An admitted write enters the barrier in the same turn of the event loop, so
   * that no newer mark can come in between. Returns a promise only if the store has to be asked.
   */
  decide(write: Write): Decision | Promise<Decision> {
    return this.#decide(write, true)
  }

  /** Decides and records like `decide`, for a route that only observes: no write enters the barrier. */
  observe(write: Write): Decision | Promise<Decision> {
    return this.#decide(write, false)
  }

  /**
   * Gives the scope a new owner: raises its mark to the next token and stores the lease, in one
   * commit. Older owners are stale from then on. Rejects with a `StoreError` if nothing could be
   * recorded; the scope then keeps its owner. `by` is kept with the mark, as `Raise.by`.
   */
  grant(scope: string, lease: LeaseTerms, by: string): Promise<Granted> {
    return this.#raiseFor(scope, lease, by)
  }

  /**
   * Raises the mark of a scope by hand, if it is lower than `to`. Older owners are stale from then on.
   * Rejects with a `StoreError`; the mark may have risen all the same.
   */
  raise(scope: string, to: Token, by: string): Promise<Granted> {
    return this.#raiseFor(scope, to, by)
  }

  #raiseFor(scope: string, to: LeaseTerms | Token, by: string): Promise<Granted> {
    return new Promise((resolve, reject) => {
      const grant: PendingGrant = { to, by, resolve, reject }
      const pending = this.#pending.get(scope)
      if (pending === undefined) this.#ask(scope, { writes: [], grants: [grant], again: false })
      else pending.grants.push(grant)
    })
  }

  /**
   * Nothing of an admitted write was sent after all, so a `repeat: once` route may take its token
   * again. Resolves once that is on disk, or once the disk has failed or takes too long: the token
   * may then count as spent after a restart.
   */
  async giveBack({ scope, token, spentBy }: Write): Promise<void> {
    if (spentBy === undefined) return
    const forget = (by: string | undefined) => {
      const mark = this.#marks.get(scope)
      if (mark?.token === token && mark.spentBy === by) mark.spent = false
    }
    forget(spentBy)
    forget(undefined)
    const recorded = this.#replica.giveBack(scope, spentBy).catch(ignoreFailure)
    await within(this.#clock, this.#settings().commitTimeoutMs, recorded)
    // Another write may have asked just before the token was given back, and found it spent. If it has
    // spent the token anew, under the same name, the token stays spent.
    forget(undefined)
  }

  /** Leaves every scope in which nothing is under way. Nothing may be decided after that. */
  close(): void {
    this.#cancelRotation?.()
    // Stays defined, so that there is no later rotation.
    this.#cancelRotation = () => undefined
    for (const [scope, mark] of this.#marks.entries()) this.#isUsed(scope, mark)
    this.#refreshPresences()
  }

  // What other replicas want.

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

  notified(): void {
    for (const scope of this.#heldUp) {
      if (this.#barrier.waitsElsewhere(scope)) this.#askAgain(scope)
      else this.#heldUp.delete(scope)
    }
  }

  cutOff(): void {
    this.#barrier.cutOff()
  }

  evicted(): void {
    this.#overlapped.clear()
    for (const [, mark] of this.#marks.entries()) {
      mark.present = false
      mark.isClear = false
    }
    // A commit that was answered too late may have admitted writes after the session was cut off.
    this.#barrier.cutOff()
  }

  /** Older writes of this replica have ended. Tells the replicas that wait for it. */
  #yield(scope: string): void {
    this.#yielding.delete(scope)
    const mark = this.#marks.get(scope)
    if (this.#barrier.has(scope) || this.#pending.has(scope)) this.#askAgain(scope)
    else if (mark !== undefined) this.#leave(scope, mark)
  }

  #leave(scope: string, mark: KnownMark): void {
    mark.present = false
    mark.isClear = false
    this.#overlapped.delete(scope)
    this.#replica.leave(scope)
  }

  /** Records where the older writes have ended. Otherwise the owner would wait for them after a restart. */
  #refreshPresences(): void {
    // The owner's writes would wait for a store that does not respond.
    if (this.#replica.failure !== undefined) return
    for (const scope of this.#overlapped) {
      if (!this.#barrier.hasOlder(scope)) this.#askAgain(scope)
    }
  }

  /** Whether something is under way in the scope. If not, leaves it. */
  #isUsed(scope: string, mark: KnownMark): boolean {
    if (this.#barrier.has(scope) || this.#pending.has(scope)) return true
    if (mark.present) this.#leave(scope, mark)
    return false
  }

  /** Forgets marks that were not used for a while, again and again, as long as there are any. */
  #rotateLater(): void {
    this.#cancelRotation = this.#clock.after(this.#settings().idleMs, () => {
      this.#cancelRotation = undefined
      this.#marks.rotate()
      if (!this.#marks.isEmpty) this.#rotateLater()
      this.#refreshPresences()
    })
  }

  #decide(write: Write, enters: boolean): Decision | Promise<Decision> {
    const pending = this.#pending.get(write.scope)
    if (pending !== undefined) {
      // Not `busy`: that is for writes whose token is recorded.
      if (pending.writes.length >= this.#settings().maxWaiting) return { verdict: 'unavailable' }
      return this.#waitIn(pending.writes, write, enters)
    }
    const mark = this.#marks.get(write.scope)
    if (mark !== undefined && this.#isCertain(write, mark))
      return this.#compare(write, enters, mark)
    const writes: PendingWrite[] = []
    const decision = this.#waitIn(writes, write, enters)
    this.#ask(write.scope, { writes, grants: [], again: false })
    return decision
  }

  /** Whether the write can be decided without asking the store. */
  #isCertain(write: Write, mark: KnownMark): boolean {
    // Marks only rise, so what was stale once is stale for ever.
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

  /** One timer serves all scopes: every write waits equally long, so the first to come times out first. */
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

  /** Asks anew about a mark that is known here. */
  #askAgain(scope: string): void {
    const pending = this.#pending.get(scope)
    if (pending === undefined) this.#ask(scope, { writes: [], grants: [], again: true })
    else pending.again = true
  }

  #ask(scope: string, pending: Pending): void {
    this.#pending.set(scope, pending)
    if (this.#cancelRotation === undefined) this.#rotateLater()
    void this.#askUntilDecided(scope, pending)
  }

  /** Asks the store until no write and no grant waits in the scope. */
  async #askUntilDecided(scope: string, pending: Pending): Promise<void> {
    while (pending.writes.length > 0 || pending.grants.length > 0 || pending.again) {
      const { writes, again } = pending
      const grant = pending.grants.shift()
      pending.again = false
      try {
        if (grant === undefined) await this.#raiseByWrite(scope, writes, again)
        else {
          const granted = await this.#raiseByGrant(scope, writes, grant)
          // The new owner's first write may come at once. It need not ask if nothing else waits here.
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
   * Raises the mark to the highest token that waits. The lower ones are stale then, so that many
   * new owners cost one commit.
   *
   * Where only grants raise marks, it joins the mark and raises nothing. The highest token may be an
   * invented one then. So the known mark comes first if that is asked about `again`, and then the write
   * that has waited longest. Otherwise whoever goes on inventing tokens would hold up the owner for ever.
   */
  async #raiseByWrite(scope: string, writes: PendingWrite[], again: boolean): Promise<void> {
    const { leases } = this.#settings()
    const asked = leases && again ? [] : [...writes]
    const known = this.#marks.get(scope)
    const newest = asked.reduce<Write | undefined>(
      (a, { write }) => (a === undefined || (!leases && write.token > a.token) ? write : a),
      undefined,
    )
    const token = newest?.token ?? known?.token
    if (token === undefined) return
    const isSpending = asked.some(({ write }) => write.once && write.token === token)
    // With the same name it can spend a token again that it failed to give back.
    const name = known?.token === token ? known.spentBy : undefined
    const spentBy = isSpending ? (name ?? randomUUID()) : undefined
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
      // What came later may have a token that was issued after the store answered.
      if (mark === undefined || write.token > mark.token) return asked.includes(pending)
      if (write.token < mark.token) return true
      return mark.token === token && (isSpender || !spends(write, mark))
    }
    this.#decideBy(mark, takeOut(writes, isDecided))
    // The write that was to spend the token timed out meanwhile, or its client left.
    if (isSpender && !mark.spent) this.#replica.giveBack(scope, spentBy).catch(ignoreFailure)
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
   * If the store fails, the mark may have risen all the same. Then nothing is admitted in the scope
   * before the store has said again what its mark is.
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
      // No write was admitted under a name that is new. So if the token was spent, it is given back.
      if (spentBy !== undefined && spentBy !== mark?.spentBy && !this.#replica.isValid) {
        this.#replica.giveBack(scope, spentBy).catch(ignoreFailure)
      }
      throw error
    }
  }

  /** Keeps in memory what the store answered to a raise to `token`. */
  #learn(scope: string, token: Token, raised: Raised, spentBy?: string): KnownMark | undefined {
    const { mark, older, spent } = raised
    if (mark === undefined) return undefined
    const known = this.#marks.get(scope)
    const isPresent = mark === token
    // Another replica may have been heard of meanwhile.
    if (known !== undefined && known.token > mark) {
      known.present ||= isPresent
      return known
    }
    this.#barrier.overtake(scope, mark)
    // An answer to another token says nothing of older writes.
    if (isPresent && older) this.#heldUp.add(scope)
    else if (isPresent) this.#barrier.clear(scope)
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

  /** The oldest token below `token` of which writes are, or may be, under way here. */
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

/** Whether this write would spend the mark. That has to be on disk before it is admitted. */
function spends({ once, token }: Write, mark: KnownMark): boolean {
  return once && !mark.spent && token === mark.token
}

/** Who raises a mark, as the mark keeps it. */
function raiserOf({ requestId, remote, client, traceId }: Sender): string {
  return JSON.stringify({ requestId, remote, client, traceId })
}

/** Removes and returns the writes for which `goes` holds. The others keep their order. */
function takeOut(
  writes: PendingWrite[],
  goes: (write: PendingWrite) => boolean,
): readonly PendingWrite[] {
  const taken = writes.filter(goes)
  const left = writes.filter((write) => !goes(write))
  writes.splice(0, writes.length, ...left)
  return taken
}

const UNKNOWN = { present: false, isClear: false, spent: false, spentBy: undefined }

function ignoreFailure(error: unknown): void {
  if (!(error instanceof StoreError)) throw error
}
