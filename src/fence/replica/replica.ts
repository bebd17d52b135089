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
import { Health } from './health.ts'
import { lastCommit } from './last-commit.ts'
import { isDue, nextAction, type Action, type Due } from './next-action.ts'
import { Peers, type Peer } from './peers.ts'
import { Session, type SessionSettings } from './session.ts'
import { ReplicaStatus } from './status.ts'
import { Waits } from './waits.ts'

/**
 * The commit loop of one replica. It sends the fence's changes to the store, one commit at a time. Each
 * commit also renews the session, evicts silent replicas and takes part in the leader election.
 * `next-action.ts` decides when to commit. docs/contributing/replica-protocol.md has the protocol and its safety
 * argument.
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
  /** Another replica seems to wait in `scope`. Deleting the presence now, if the scope is idle, saves a commit. */
  deletePresenceIfIdle?(scope: string): void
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

/**
 * After a commit with several changes, more are likely to come. The next commit waits for this many turns of
 * the event loop, because a few large commits cost less CPU than many small ones. Idle turns take no time.
 */
const BUSY_TURNS = 4

export class Replica {
  readonly status: ReplicaStatus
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
  readonly #health: Health
  readonly #onOpened: (() => void)[] = []
  #hooks: PeerHooks | undefined
  #isStopping = false

  #loop: 'idle' | 'scheduled' | Promise<void> = 'idle'
  /** They are handled between commits, because one may arrive before the response that it outdates. */
  readonly #notices: (Notice | undefined)[] = []
  /** When all waits are checked next, in case a notification was lost. */
  #checkWaitsAt: Due = 'now'
  /** When a commit is due even without changes. */
  #renewAt: Due = 'now'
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
    this.#health = new Health(clock)
    this.status = new ReplicaStatus({
      session: this.#session,
      health: this.#health,
      announcement: this.#announcement,
      election: this.#election,
      peers: this.#peers,
      waits: this.#waits,
      suspectMs: this.#suspectMs,
    })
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

  // What writes and leases depend on

  /** Whether this replica may act. Check it before a write is admitted, and before each chunk is sent. */
  get isValid(): boolean {
    return this.#session.isValid
  }

  /** Whether this replica is the leader, and its session is valid. */
  get isLeading(): boolean {
    return this.#election.isLeader && this.isValid
  }

  /** See `Election.renewalsEndedAt`. */
  get renewalsEndedAt(): number {
    return this.#election.renewalsEndedAt
  }

  /** Commits soon, to learn who leads and to bid if nobody does. */
  lookForLeader(): void {
    const soon = this.#clock.now() + LOOK_MS
    if (isDue(this.#renewAt, soon) || this.#health.hasFailed) return
    this.#renewAt = soon
    this.#schedule()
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

  /** The current store error. Undefined if the store is healthy. */
  get failure(): string | undefined {
    return this.#health.failure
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
  deleteLease(scope: string, token: Token): Promise<void> {
    return this.#change({ kind: 'deleteLease', scope, token })
  }

  /** Records a lease as it is now. */
  putLease(lease: LeaseRow): Promise<void> {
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
      change.reject(this.#health.lastError)
      return
    }
    this.#changes.add(change)
    this.#scheduleChange()
  }

  #scheduleChange(): void {
    if (this.#health.hasFailed && !this.#isShared) this.#renewAt = 'now'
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
      const action = this.#nextAction(wasNotified, now)
      if (action.kind === 'wait') {
        this.#idleUntil(action.until)
        return
      }
      const batch = action.kind === 'commit' ? this.#changes.take() : NO_CHANGES
      await this.#commit(batch, action.kind === 'commit' ? action.evicts : [], now)
      for (let turns = batch.changes.length > 1 ? BUSY_TURNS : 1; turns > 0; turns--) {
        await new Promise<void>((resolve) => this.#clock.afterReading(resolve))
      }
    }
  }

  #nextAction(wasNotified: boolean, now: number): Action {
    const state = {
      isOpen: this.#session.isOpen,
      hasFailed: this.#health.hasFailed,
      hasChanges: this.#announcement.isPending || !this.#changes.isEmpty,
      wasNotified,
      renewAt: this.#renewAt,
      peers: this.#peers,
    }
    return nextAction(state, now)
  }

  /** Returns whether a commit is needed to learn more. */
  #handleNotices(): boolean {
    let needsCommit = false
    const released = new Set<string>()
    for (const notice of this.#notices.splice(0)) {
      if (notice === undefined) {
        this.#checkWaitsAt = 'now'
        needsCommit = true
      } else if (notice.kind === 'released') {
        if (this.#waits.has(notice.scope)) released.add(notice.scope)
      } else if (notice.session === this.#session.id) {
        this.#hooks?.deletePresenceIfIdle?.(notice.scope)
        needsCommit = true
      }
    }
    if (released.size > 0) this.#hooks?.notified([...released])
    return needsCommit
  }

  #idleUntil(until: number): void {
    this.#health.idle()
    this.#loop = 'idle'
    this.#cancelWake?.()
    this.#cancelWake = undefined
    if (until === Infinity || this.#isStopping) return
    this.#cancelWake = this.#clock.after(until - this.#clock.now(), () => this.#schedule())
  }

  async #commit(batch: Batch, silent: readonly Peer[], sentAt: number): Promise<void> {
    this.#health.sent(sentAt)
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
      if (this.#peers.anyHasEnded(response.sessions)) this.#checkWaitsAt = 'now'
      if (!this.#peers.meet(response.sessions)) {
        this.#onRefused('lost', batch)
        return
      }
      this.#reportEvicted(silent)
      if (this.#peers.hasStalledMigration) throw new StoreError(UNFINISHED_MIGRATION)
      this.#onCommitted(commit, batch, response, { sentAt, validUntil })
      this.#announcement.confirm(info)
      if (!isDue(this.#checkWaitsAt, sentAt)) return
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
    { sentAt, validUntil }: { sentAt: number; validUntil: number },
  ): void {
    this.#election.follow(response.leader)
    this.#health.succeeded()
    this.#renewAt = sentAt + this.#renewalMs
    // The fence must know of newer owners before the session is valid again.
    for (const { scope, mark } of response.wanted) this.#hooks?.wanted(scope, mark)
    if (!this.#session.isOpen) for (const listener of this.#onOpened) listener()
    this.#session.renew(number, validUntil)
    // Lease requests wait for a leader, so the bid must not wait for the next renewal.
    const isVacant = this.#isShared && response.leader === undefined && leads === undefined
    if (isVacant && this.#bid() !== undefined) this.#renewAt = 'now'
    const length = batch.changes.length + batch.returns.length
    if (length > 0) this.#events.committed((this.#clock.now() - sentAt) / 1000, length)
    this.#changes.succeeded(batch, response.raised)
  }

  /** The outcome of the commit is unknown. */
  #onFailed(batch: Batch, error: StoreError): void {
    if (this.#changes.isAwaited || !this.#health.isRepeated(error)) this.#events.failed(error)
    this.#health.failed(error)
    this.#changes.requeueReturns(batch)
    this.#changes.requeuePresenceDeletes(batch)
    if (!this.#session.isOpen) this.#session.abandonId()
    if (batch.changes.length === 0) {
      this.#renewAt = this.#clock.now() + Math.min(this.#renewalMs / RETRIES, MAX_RETRY_MS)
      if (!this.#isShared || !this.isValid) this.#changes.rejectAll(error)
      return
    }
    this.#renewAt = 'now'
    // After a lapse, a repeated lease request could supersede a lease that another leader has issued.
    this.#changes.failed(batch, error, this.isValid)
  }

  /** The session and its presences are gone: it was evicted, or the store has lost data. */
  #onRefused(why: Refused['refused'], batch: Batch): void {
    const isEvicted = why === 'evicted'
    const wasHalted = this.#session.state.is === 'halted'
    const error = new StoreError(isEvicted ? WAS_EVICTED : MARKS_MISSING)
    this.#health.refused(error)
    this.#changes.requeueReturns(batch)
    for (const { reject } of batch.changes) reject(error)
    this.#session.end(
      isEvicted ? { is: 'evicted' } : { is: 'halted', isRecorded: why === 'halted' },
    )
    this.#hooks?.evicted()
    this.#announcement.confirm(undefined)
    this.#renewAt = why === 'halted' ? this.#clock.now() + this.#renewalMs : 'now'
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
    this.#changes.rejectAll(this.#health.lastError)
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
