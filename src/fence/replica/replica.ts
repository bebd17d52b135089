import type { Clock } from '../../base/clock.ts'
import type { Token } from '../../base/token.ts'
import { formatSessionInfo, isMarker, type SessionInfo } from '../../store/metadata.ts'
import { UNFINISHED_MIGRATION } from '../../store/migration-marker.ts'
import {
  StoreError,
  type Commit,
  type Committed,
  type LeaseRow,
  type Notice,
  type Raise,
  type Raised,
  type Refused,
  type SharedStore,
  type Store,
} from '../../store/store.ts'
import { Announcement } from './announcement.ts'
import {
  Changes,
  NO_CHANGES,
  toCommit,
  type Batch,
  type Change,
  type SimpleChange,
} from './batch.ts'
import { Election, type Leader } from './election.ts'
import { lastCommit } from './last-commit.ts'
import { Peers, type Peer } from './peers.ts'
import { Session, type SessionSettings } from './session.ts'
import { Waits } from './waits.ts'

/**
 * The commit loop of one replica. It sends the fence's changes to the store, one commit at a time. Each
 * commit also renews the session, evicts silent replicas and takes part in the leader election.
 * docs/contributing/replica-protocol.md has the protocol and its safety argument.
 *
 * A commit that failed may still apply. So the next one only renews: its higher number invalidates the
 * failed one. Then the changes are sent again.
 *
 * With a store that is not shared, the session never expires, and the only peers are earlier runs.
 */

export interface ReplicaSettings extends SessionSettings {
  /** How long a write may still take effect after its replica is gone. */
  readonly settleMs: number
  /** Whether leases are on, so that the replicas must elect a leader. */
  readonly leads?: boolean
  /** A digest of how each route names its scopes, by route label. */
  readonly names?: Readonly<Record<string, string>>
}

/** What the fence does for other replicas. */
export interface PeerHooks {
  /**
   * Another replica waits for the writes of `scope` that are older than `mark`. Called after each commit,
   * until they have ended and the store knows it.
   */
  wanted(scope: string, mark: Token): void
  /** Another replica seems to wait in `scope`. Leaving it now, if it is idle, saves a commit. */
  leaveIfIdle?(scope: string): void
  /** Older writes at other replicas may have ended. For each scope: raise again, or call `stopWaiting`. */
  notified(scopes: readonly string[]): void
  /** The session has lapsed: every write must be aborted. */
  abortAll(): void
  /** The session was deleted, with all its presences. */
  evicted(): void
}

export interface ReplicaEvents {
  /** A commit with this many changes took this many seconds. */
  readonly committed: (seconds: number, changes: number) => void
  readonly failed: (error: StoreError) => void
  /** This replica may no longer act. */
  readonly lapsed: () => void
  /** It may act again. */
  readonly recovered: () => void
  /** This replica has evicted a session that was silent for too long. */
  readonly evicted: (address: string | undefined) => void
  /** The store has lost marks. No replica may continue until an operator resumes the store. */
  readonly halted: () => void
}

const RENEWALS_PER_TTL = 5

/** A failed renewal is retried this many times in each renewal interval. */
const RETRIES = 5

/** It is retried at least this often, so that operators see a recovery soon. */
const MAX_RETRY_MS = 1_000

/** How often a replica commits while lease requests wait for a leader. */
const LOOK_MS = 50

/** A commit that takes longer is reported as a failure of the store. */
const SLOW_MS = 2_000

/**
 * After a commit with several changes, more are likely to come. The next commit waits for this many turns of
 * the event loop, because a few large commits cost less CPU than many small ones. Idle turns take no time.
 */
const BUSY_TURNS = 4

export class Replica {
  readonly #store: Store | SharedStore
  readonly #settings: ReplicaSettings
  readonly #clock: Clock
  readonly #events: ReplicaEvents
  readonly #session: Session
  readonly #election: Election
  readonly #peers: Peers
  readonly #announcement: Announcement
  readonly #changes: Changes
  readonly #waits: Waits
  readonly #onOpened: (() => void)[] = []
  /** The messages of the failures since the last success. If there are any, a commit may still apply. */
  readonly #failures = new Set<string>()
  /** Why changes are rejected while the session is not valid. */
  #lastError = new StoreError('the store has not responded yet')
  #hooks: PeerHooks | undefined
  #hasBegun = false
  #isStopping = false

  #loop: 'idle' | 'scheduled' | Promise<void> = 'idle'
  /** They are handled between commits, because one may arrive before the response that it outdates. */
  readonly #notices: (Notice | undefined)[] = []
  /** When all waits are checked next, in case a notification was lost. */
  #checkWaitsAt = -Infinity
  /** When the pending commit was sent. */
  #sentAt = Infinity
  #renewAt = -Infinity
  #cancelWake: (() => void) | undefined

  constructor(
    store: Store | SharedStore,
    settings: ReplicaSettings,
    clock: Clock,
    events: ReplicaEvents,
  ) {
    this.#store = store
    this.#settings = settings
    this.#clock = clock
    this.#events = events
    // The file lock proves that the last user of an unshared store is dead.
    const sessionTtlMs = this.#isShared ? settings.sessionTtlMs : 0
    const { settleMs, names = {} } = settings
    const info = { sessionTtlMs, silenceMs: sessionTtlMs + settleMs, names, knowsIssueFloor: true }
    this.#announcement = new Announcement(info)
    this.#peers = new Peers(info, clock)
    this.#session = new Session(settings, clock, {
      lapsed: () => this.#onLapsed(),
      recovered: () => {
        if (!this.#isStopping) events.recovered()
      },
    })
    this.#election = new Election(this.#session, this.#peers)
    this.#changes = new Changes(store.maxRaises)
    this.#waits = new Waits(this.#peers)
    store.listen((notice) => {
      this.#notices.push(notice)
      this.#schedule()
    })
  }

  /**
   * Opens the session. `address` is where other replicas reach this one's data port. Resolves after the first
   * successful commit. Never rejects.
   */
  start(hooks: PeerHooks, leader?: Leader, address?: string): Promise<void> {
    this.#hooks = hooks
    this.#election.listen(leader)
    this.#schedule()
    return this.#announcement.update({ address })
  }

  /** Gives up the leadership for good. Writes in flight continue. */
  resign(): void {
    if (!this.#isShared) return
    this.#election.resign()
    this.#schedule()
  }

  /**
   * Commits what is left, ends the session and closes the store. `clean`: nothing is in flight. If writes
   * still settle for `settlingMs`, the session stays in the store with their presences, and is evicted after
   * that time. Rejects with a `StoreError` if the stop could not be recorded.
   */
  async stop(clean: boolean, settlingMs = 0): Promise<void> {
    this.#isStopping = true
    // It was never started, so there is no session to end.
    if (this.#hooks === undefined) return this.#store.close()
    if (clean && settlingMs === 0 && this.#isShared) this.#changes.dropPresenceDeletes()
    if (this.#loop instanceof Promise) await this.#loop
    await this.#run()
    this.#changes.rejectAll(new StoreError('the store is closed'))
    try {
      if (clean && this.#session.isOpen) await this.#store.commit(this.#lastCommit(settlingMs))
    } finally {
      await this.#store.close()
    }
  }

  /** Like `stop`, after a failed start. The next start then reports an earlier crash, as this one could not. */
  abandon(): Promise<void> {
    this.#peers.forgetAll()
    return this.stop(true)
  }

  /**
   * Updates the session metadata. Resolves when it is stored and `disputes` reflects it. Retries until
   * then, and never rejects.
   */
  announce({
    settleMs,
    names,
  }: Partial<Pick<ReplicaSettings, 'settleMs' | 'names'>>): Promise<void> {
    const { wanted } = this.#announcement
    const silenceMs = settleMs === undefined ? wanted.silenceMs : wanted.sessionTtlMs + settleMs
    this.#schedule()
    return this.#announcement.update({ silenceMs, names: names ?? wanted.names })
  }

  /** Calls `listener` whenever a session opens. The store may have been replaced since the last one. */
  onSessionOpened(listener: () => void): void {
    this.#onOpened.push(listener)
  }

  // Status

  /** Whether this replica may act. Check it before a write is admitted, and before each chunk is sent. */
  get isValid(): boolean {
    return this.#session.isValid
  }

  /** Whether this replica is the leader, and its session is valid. */
  get isLeading(): boolean {
    return this.#election.isLeader && this.isValid
  }

  /** The address of the leader, if that is another replica. */
  get leaderAddress(): string | undefined {
    const { leaderAddress } = this.#election
    // That would be an earlier run of this replica.
    return leaderAddress === this.address ? undefined : leaderAddress
  }

  get election(): Pick<Election, 'leader' | 'renewalsEndedAt'> {
    return this.#election
  }

  /** Whether this replica hears of elections, and some replica could win one. */
  get mayFindLeader(): boolean {
    return this.isValid && (!this.#election.hasResigned || this.otherAddresses.length > 0)
  }

  /** Commits soon, to learn who leads and to bid if nobody does. */
  lookForLeader(): void {
    const soon = this.#clock.now() + LOOK_MS
    if (this.#renewAt <= soon || this.#failures.size > 0) return
    this.#renewAt = soon
    this.#schedule()
  }

  /** Where the other replicas reach this one. */
  get address(): string | undefined {
    return this.#announcement.wanted.address
  }

  /** The addresses of the other replicas, dead ones included. Undefined for those that advertise none. */
  get otherAddresses(): readonly (string | undefined)[] {
    // An earlier run at the same address may not be evicted yet.
    const isOther = (address?: string) => address === undefined || address !== this.address
    return [...new Set(this.#peers.addresses.filter(isOther))]
  }

  /** Whether older replicas name the scopes of this route differently. Its writes are refused then. */
  disputes(route: string): boolean {
    return this.#peers.disputes(route)
  }

  /** The digests of those older replicas. */
  get disputedNames(): readonly SessionInfo['names'][] {
    return this.#peers.disputedNames
  }

  /** How many changes one commit can hold. */
  get maxRaises(): number {
    return this.#store.maxRaises
  }

  /** Whether any commit has succeeded. */
  get hasBegun(): boolean {
    return this.#hasBegun
  }

  /** Why the session is not valid, for operators. */
  get lastError(): string {
    return this.#lastError.message
  }

  /** The current store error. Undefined if the store is healthy. */
  get failure(): string | undefined {
    if (this.#failures.size > 0) return this.lastError
    const silentMs = this.#clock.now() - this.#sentAt
    if (silentMs <= SLOW_MS) return undefined
    return `the store has not responded for ${Math.floor(silentMs / 1000)} s`
  }

  /** How long newer owners may still have to wait for the writes of silent sessions. */
  get settlingMs(): number {
    return this.#peers.settlingMs(this.#suspectMs)
  }

  /** Like `settlingMs`, for one scope. 0 until a newer owner has met those writes at this replica. */
  settlingMsIn(scope: string): number {
    if (!this.#waits.has(scope)) return 0
    return this.#peers.settlingMs(this.#suspectMs, (peer) => this.#waits.mayBlock(scope, peer))
  }

  /** The scopes in which `settlingMsIn` is above 0. */
  *settlingScopes(): Iterable<string> {
    if (this.settlingMs === 0) return
    for (const scope of this.#waits.scopes) if (this.settlingMsIn(scope) > 0) yield scope
  }

  /** Whether every other session in the store has stopped cleanly. */
  get haveOthersStopped(): boolean {
    return this.#peers.haveAllStopped
  }

  // Changes. Each resolves when it is on disk, or rejects with a `StoreError`.

  /** At most one raise may be pending for a scope. After a rejection, the mark may still have risen. */
  raise(raise: Raise): Promise<Raised> {
    return new Promise((resolve, reject) => this.#add({ kind: 'raise', raise, resolve, reject }))
  }

  /** No write waits for other replicas in this scope any more. */
  stopWaiting(scope: string): void {
    this.#waits.delete(scope)
  }

  /**
   * Deletes the presence in a scope, ahead of others if it `isWanted`. If that fails twice, other replicas ask
   * when they need the scope.
   */
  deletePresence(scope: string, isWanted = false): void {
    this.#changes.deletePresence(scope, isWanted)
    this.#schedule()
  }

  /**
   * Returns a token that `by` has spent. Resolves when that is stored, or when the store has failed. It is sent again
   * until it is stored: the client was told to retry, and may do so at another replica. Never rejects.
   */
  giveBack(scope: string, by: string): Promise<void> {
    return new Promise((done) => {
      this.#changes.giveBack({ scope, by, done })
      if (this.#isStopping || !this.isValid) done()
      this.#scheduleChange()
    })
  }

  /** Deletes the lease of `token`. */
  forget(scope: string, token: Token): Promise<void> {
    return this.#change({ kind: 'deleteLease', scope, token })
  }

  /** Records a lease as it is now. */
  keep(lease: LeaseRow): Promise<void> {
    return this.#change({ kind: 'putLease', lease })
  }

  /** Reads a page of the stored leases. */
  leases(after: string | undefined, limit: number): Promise<LeaseRow[]> {
    return this.#store.leases(after, limit)
  }

  /** Those of up to 1,000 scopes that may have a lease. Rejects with a `StoreError`. */
  async leased(scopes: readonly string[]): Promise<readonly string[]> {
    return (await this.#store.leased?.(scopes)) ?? scopes
  }

  #change(what: SimpleChange): Promise<void> {
    return new Promise((resolve, reject) => this.#add({ ...what, resolve, reject }))
  }

  #add(change: Change): void {
    if (this.#isStopping || !this.isValid) {
      change.reject(this.#lastError)
      return
    }
    this.#changes.add(change)
    this.#scheduleChange()
  }

  #scheduleChange(): void {
    if (this.#failures.size > 0 && !this.#isShared) this.#renewAt = -Infinity
    this.#schedule()
  }

  // The commit loop

  /** Starts the loop after pending input is read, so that changes which arrive together share a commit. */
  #schedule(): void {
    if (this.#loop !== 'idle') return
    this.#loop = 'scheduled'
    this.#clock.afterReading(() => {
      // `stop` runs the loop itself, and no commit may follow its last one.
      if (this.#isStopping) return
      const running = this.#run()
      // If nothing was due, the loop is idle again already.
      if (this.#loop === 'scheduled') this.#loop = running
    })
  }

  /** Sends one commit after the other, until nothing is due. */
  async #run(): Promise<void> {
    for (;;) {
      if (this.#election.mustHandOver)
        await this.#election.handOver(this.#store, this.#announcement.wanted)
      const now = this.#clock.now()
      // The session's timer stands still while the machine is suspended.
      this.#session.expireIfDue()
      const wasNotified = this.#notices.length > 0 && this.#handleNotices()
      const onlyRenews = this.#mustOnlyRenew
      const announces = !onlyRenews && this.#announcement.isPending
      const silent = onlyRenews ? [] : this.#peers.silentAt(now)
      const isDue = wasNotified || announces || silent.length > 0 || now >= this.#renewAt
      if (!isDue && (onlyRenews || this.#changes.isEmpty)) break
      this.#sentAt = now
      const batch = onlyRenews ? NO_CHANGES : this.#changes.take()
      await this.#commit(batch, silent)
      for (let turns = batch.changes.length > 1 ? BUSY_TURNS : 1; turns > 0; turns--) {
        await new Promise<void>((resolve) => this.#clock.afterReading(resolve))
      }
    }
    this.#sentAt = Infinity
    this.#loop = 'idle'
    this.#wakeWhenDue()
  }

  /** Returns whether a commit is needed to learn more. */
  #handleNotices(): boolean {
    let needsCommit = false
    const released = new Set<string>()
    for (const notice of this.#notices.splice(0)) {
      if (notice === undefined) {
        this.#checkWaitsAt = -Infinity
        needsCommit = true
      } else if (notice.kind === 'released') {
        if (this.#waits.has(notice.scope)) released.add(notice.scope)
      } else if (notice.session === this.#session.id) {
        this.#hooks?.leaveIfIdle?.(notice.scope)
        needsCommit = true
      }
    }
    if (released.size > 0) this.#hooks?.notified([...released])
    return needsCommit
  }

  #wakeWhenDue(): void {
    this.#cancelWake?.()
    this.#cancelWake = undefined
    const next = Math.min(this.#renewAt, this.#mustOnlyRenew ? Infinity : this.#peers.nextEviction)
    if (next === Infinity || this.#isStopping) return
    this.#cancelWake = this.#clock.after(next - this.#clock.now(), () => this.#schedule())
  }

  async #commit(batch: Batch, silent: readonly Peer[]): Promise<void> {
    const commit = this.#draft(batch, silent)
    const info = this.#announcement.wanted
    try {
      if (!this.#session.isOpen) await this.#prepareToOpen()
      const validUntil = this.#session.nextDeadline()
      const response = await this.#store.commit(commit)
      if (response.refused !== undefined) {
        this.#onRefused(response.refused, batch)
        return
      }
      if (info !== this.#announcement.stored) this.#peers.told(info)
      this.#waits.record(commit.raises, response)
      if (this.#peers.anyHasEnded(response.sessions)) this.#checkWaitsAt = -Infinity
      if (!this.#peers.meet(response.sessions)) {
        this.#onRefused('lost', batch)
        return
      }
      this.#reportEvicted(silent)
      if (this.#peers.hasStalledMigration) throw new StoreError(UNFINISHED_MIGRATION)
      this.#onCommitted(commit, batch, response, validUntil)
      this.#announcement.confirm(info)
      if (this.#sentAt < this.#checkWaitsAt) return
      this.#checkWaitsAt = this.#renewAt
      this.#hooks?.notified(this.#waits.mayHaveCleared())
    } catch (error) {
      if (!(error instanceof StoreError)) throw error
      this.#onFailed(batch, error)
    }
  }

  async #prepareToOpen(): Promise<void> {
    const { state } = this.#session
    // Otherwise the store would accept the new session as if nothing had been lost.
    if (state.is === 'halted' && !state.isRecorded) {
      if ('halt' in this.#store) await this.#store.halt(MARKS_MISSING)
      this.#session.haltRecorded()
    }
    // A login at a distant store takes seconds, which must not count against the new session.
    if (this.#store.connect) await this.#store.connect()
    if ('inspect' in this.#store && (await this.#store.inspect()).sessions.some(isMarker))
      throw new StoreError(UNFINISHED_MIGRATION)
  }

  #draft(batch: Batch, silent: readonly Peer[]): Commit {
    const { id, isOpen, acknowledged } = this.#session
    const { wanted, isPending } = this.#announcement
    const { presenceDeletes, raises, leaseDeletes, leasePuts, returns } = toCommit(batch)
    // Bids and announcements go with other changes, or a busy replica would never send them.
    const isRunning = isOpen && !this.#isStopping
    return {
      session: id,
      number: this.#session.nextNumber(),
      acknowledged,
      opens: isOpen ? undefined : formatSessionInfo(wanted),
      metadata: isRunning && isPending ? formatSessionInfo(wanted) : undefined,
      evicts: silent.map(({ session, number }) => ({ session, number })),
      leads: this.#bid(),
      presenceDeletes,
      returns,
      raises,
      leasePuts,
      leaseDeletes,
    }
  }

  #bid(): Commit['leads'] {
    const mayLead = this.#settings.leads === true && !this.#isStopping
    return mayLead ? this.#election.bid(this.#clock.now()) : undefined
  }

  #lastCommit(settlingMs: number): Commit {
    const { stored, wanted } = this.#announcement
    return lastCommit(this.#draft(NO_CHANGES, []), {
      isShared: this.#isShared,
      info: stored ?? wanted,
      settlingMs,
      silent: this.#peers.silentFor(this.#suspectMs),
    })
  }

  #reportEvicted(silent: readonly Peer[]): void {
    for (const { session, about } of silent) {
      const isGone = this.#peers.find(session) === undefined
      if (isGone && about.stopped !== true) this.#events.evicted(about.address)
    }
  }

  #onCommitted(
    { number, leads }: Commit,
    batch: Batch,
    response: Committed,
    validUntil: number,
  ): void {
    this.#election.follow(response.leader)
    if (this.#failures.size > 0) this.#failures.clear()
    this.#renewAt = this.#sentAt + this.#renewalMs
    // The fence must know of newer owners before the session is valid again.
    for (const { scope, mark } of response.wanted) this.#hooks?.wanted(scope, mark)
    if (!this.#session.isOpen) for (const listener of this.#onOpened) listener()
    this.#hasBegun = true
    this.#session.renew(number, validUntil)
    // Lease requests wait for a leader, so the bid must not wait for the next renewal.
    const isVacant = this.#isShared && response.leader === undefined && leads === undefined
    if (isVacant && this.#bid() !== undefined) this.#renewAt = -Infinity
    const length = batch.changes.length + batch.returns.length
    if (length > 0) this.#events.committed((this.#clock.now() - this.#sentAt) / 1000, length)
    this.#changes.succeeded(batch, response.raised)
  }

  /** The outcome of the commit is unknown. */
  #onFailed(batch: Batch, error: StoreError): void {
    if (this.#changes.isAwaited || !this.#failures.has(error.message)) this.#events.failed(error)
    this.#failures.add(error.message)
    this.#lastError = error
    this.#changes.requeueReturns(batch)
    this.#changes.requeuePresenceDeletes(batch)
    if (!this.#session.isOpen) this.#session.abandonId()
    if (batch.changes.length === 0) {
      this.#renewAt = this.#clock.now() + Math.min(this.#renewalMs / RETRIES, MAX_RETRY_MS)
      if (!this.#isShared || !this.isValid) this.#changes.rejectAll(error)
      return
    }
    this.#renewAt = -Infinity
    // After a lapse, a repeated lease request could supersede a lease that another leader has issued.
    this.#changes.failed(batch, error, this.isValid)
  }

  /** The session and its presences are gone: it was evicted, or the store has lost data. */
  #onRefused(why: Refused['refused'], batch: Batch): void {
    const isEvicted = why === 'evicted'
    const wasHalted = this.#session.state.is === 'halted'
    this.#lastError = new StoreError(isEvicted ? WAS_EVICTED : MARKS_MISSING)
    this.#changes.requeueReturns(batch)
    for (const { reject } of batch.changes) reject(this.#lastError)
    this.#session.end(
      isEvicted ? { is: 'evicted' } : { is: 'halted', isRecorded: why === 'halted' },
    )
    this.#hooks?.evicted()
    this.#announcement.confirm(undefined)
    this.#failures.clear()
    this.#renewAt = why === 'halted' ? this.#clock.now() + this.#renewalMs : -Infinity
    if (isEvicted) this.#peers.forget()
    else {
      this.#peers.forgetAll()
      if (!wasHalted) this.#events.halted()
    }
  }

  #onLapsed(): void {
    if (this.#isStopping) return
    this.#events.lapsed()
    this.#hooks?.abortAll()
    this.#election.lapse(this.#clock.now())
    this.#changes.rejectAll(this.#lastError)
  }

  get #mustOnlyRenew(): boolean {
    return !this.#session.isOpen || this.#failures.size > 0
  }

  get #isShared(): boolean {
    return this.#settings.sessionTtlMs !== Infinity
  }

  /** A session that is silent for this long is probably dead. */
  get #suspectMs(): number {
    return this.#isShared ? 2 * this.#renewalMs : 0
  }

  get #renewalMs(): number {
    return this.#settings.sessionTtlMs / RENEWALS_PER_TTL
  }
}

const WAS_EVICTED =
  'this replica was unresponsive, so the others evicted it; it is opening a new session'

const MARKS_MISSING =
  'the store has lost marks, so stale writes could pass; make sure that it has its latest data, start a new generation at every token source, then run: fencing-proxy store resume --generation N'
