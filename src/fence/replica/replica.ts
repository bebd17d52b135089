import { randomUUID } from 'node:crypto'
import { Changes, NO_CHANGES, toCommit, type Batch, type Change, type Small } from './batch.ts'
import type { Clock } from '../../base/clock.ts'
import { Peers, type SessionInfo, type Peer } from './peers.ts'
import {
  StoreError,
  type Commit,
  type Committed,
  type Store,
  type LeaseRow,
  type Raise,
  type Raised,
  type Refused,
  type SharedStore,
} from '../../store/store.ts'
import type { Token } from '../../base/token.ts'

/**
 * One of the replicas that share a fence, as the others see it. The fence decides about writes. This
 * decides what the others are told, and when, and whether this replica may still act at all.
 *
 * **The promise over several replicas.** A write is under way here only while a presence says so in
 * the engine: it was written before the first such write, together with the mark, and it goes only when
 * nothing so old is under way any more. So whoever raises the mark later finds it in the same
 * transaction, and waits.
 *
 * **A session** is one run of one replica. Each commit renews it, because it carries the next number.
 * If no commit has succeeded for `sessionTtl`, the replica cuts off every write and admits no more. The
 * others see that its number stands still. They wait for that time and for `settle`, by their own
 * clocks, and then bury the session with its presences. By then nothing of it is under way.
 *
 * Why not a lock or a lease of the engine? Its server would decide when a session is over, and a server
 * that hangs, fails over or loses a connection decides that too early.
 *
 * **A commit that nobody answered** may still take effect. So the next one only renews. Its higher
 * number shuts the lost one out, and then what was asked is asked again.
 *
 * An engine that no other process can use is the simple case: its session never ends, nothing has to be
 * renewed, and the only other session is what a crash has left behind.
 */

export interface ReplicaSettings {
  /** How long a session lasts without a successful commit. Infinity if nobody shares the engine. */
  readonly sessionTtlMs: number
  /** How long a write may still take effect after its replica is gone. */
  readonly settleMs: number
  /** How long this machine has slept since the start, which its monotonic clock does not know. */
  readonly sleptMs?: (() => number) | undefined
  /** Whether leases are on, so that one of the replicas has to decide them. */
  readonly leads?: boolean
  /** How each route names its scopes: a digest by the label of the route. */
  readonly names?: Readonly<Record<string, string>>
}

/** What the fence does for other replicas. */
export interface PeerHooks {
  /**
   * Another replica waits for the writes of `scope` that are older than `mark`. Called again and again,
   * until these have ended and the engine was told so.
   */
  wanted(scope: string, mark: Token): void
  /** Writes at other replicas may have ended. Whoever waits for them asks again. */
  notified(): void
  /** The session is over: nothing that is under way may go on. */
  cutOff(): void
  /** The session was buried, with all its presences. */
  evicted(): void
}

/** Decides the leases of all replicas, while it leads. */
export interface Leader {
  /** From now on this replica leads. Whatever was known of the leases before may be wrong. */
  lead(): void
  /** Another replica may lead now. */
  resign(): void
}

export interface ReplicaEvents {
  /** A commit took this many seconds, and this many changes shared it. */
  readonly committed: (seconds: number, changes: number) => void
  /** A commit failed. */
  readonly failed: (error: StoreError) => void
  /** The session is over, because no commit has succeeded for so long. */
  readonly lapsed: () => void
  /** Commits succeed again after that. */
  readonly recovered: () => void
  /** A session has been silent for too long, and was ended. */
  readonly evicted: (address: string | undefined) => void
  /** The engine has lost marks. No replica may go on until an operator has decided. */
  readonly halted: () => void
}

/** A session counts as over this much earlier here than for the others, whose clocks may run faster. */
const CLOCK_ERROR = 0.1

/** So many commits renew a session before it would end. */
const RENEWALS = 5

/** How often it looks whether the machine has slept, in ms. */
const LOOK_MS = 100

/** After a failed renewal, the next one comes so many times sooner. */
const RETRIES = 5

/** After a failure it is tried again at least so often, so that people see when it is over. */
const TRY_AGAIN_MS = 1_000

/** People are told of a commit that takes longer. */
const SLOW_MS = 2_000

/**
 * Where several changes share a commit, more are on their way. So the next one waits for as many turns of the
 * event loop, because few large commits take less of the processor than many small ones. If nothing arrives,
 * the turns are over at once.
 */
const BUSY_TURNS = 4

export class Replica {
  readonly #store: Store | SharedStore
  readonly #settings: ReplicaSettings
  readonly #clock: Clock
  readonly #events: ReplicaEvents
  readonly #isShared: boolean
  #about: SessionInfo
  /** What the others know: the same, or what it was before. */
  #known: SessionInfo | undefined
  /** Wait until the engine has all of it. */
  readonly #onTold: (() => void)[] = []
  readonly #onOpened: (() => void)[] = []
  #neighbour: PeerHooks | undefined
  #leader: Leader | undefined

  #session: string = randomUUID()
  #isOpen = false
  #hasBegun = false
  #onBegun: () => void = () => undefined
  #number = 0n
  #responded = 0n
  #validUntil = -Infinity
  #watchesSession = false
  #hasLapsed = false
  readonly #peers: Peers
  /** The session that decides the leases. */
  #leaderSession: string | undefined
  #isLeading = false
  #hasResigned = false
  #sleptMs = 0
  #lookedAt = -Infinity

  readonly #changes: Changes
  /** Scopes whose tokens are given back once the session is valid again, by the name of who spent them. */
  readonly #owed = new Map<string, string>()
  /** Nobody knows what became of the last commit. */
  #inDoubt = false
  /** Why changes are rejected while the session is over. */
  #problem = new StoreError('the store has not answered yet')
  /** What was said of the failures since the last success. */
  readonly #told = new Set<string>()
  /** A bell has rung since the last commit was sent, so its answer may lack what is new. */
  #wasNotified = false
  /** When the commit was sent that has no answer yet. */
  #sentAt = Infinity
  /** When the next renewal is due. */
  #renewAt = -Infinity
  #isRunning = false
  /** The last run, for `stop`. */
  #running: Promise<void> | undefined
  #isRunDue = false
  #cancelWake: (() => void) | undefined
  #isStopping = false
  #isHalted = false
  /** The others do not know yet that marks are missing. */
  #mustWarn = false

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
    this.#changes = new Changes(store.maxRaises)
    const { sessionTtlMs, settleMs, names = {} } = settings
    this.#isShared = sessionTtlMs !== Infinity
    // Whoever finds the file unlocked knows that its last user is dead.
    const ttlMs = this.#isShared ? sessionTtlMs : 0
    this.#about = { sessionTtlMs: ttlMs, silenceMs: ttlMs + settleMs, names }
    this.#peers = new Peers(this.#about, clock)
    store.listen(() => {
      this.#wasNotified = true
      this.#runSoon()
    })
  }

  /**
   * Begins the session. `address` is where other replicas reach the data port of this one. Resolves when
   * the engine has answered for the first time. Never rejects.
   */
  start(neighbour: PeerHooks, leader?: Leader, address?: string): Promise<void> {
    this.#neighbour = neighbour
    this.#leader = leader
    this.#about = { ...this.#about, address }
    return new Promise((resolve) => {
      this.#onBegun = resolve
      this.#runSoon()
    })
  }

  /**
   * Changes what the other replicas know. Resolves when every replica that begins later learns it, and
   * `disputes` judges by it. Never rejects: it is tried until the engine has it.
   */
  tell({
    settleMs,
    names,
  }: Pick<ReplicaSettings, 'settleMs'> & Pick<SessionInfo, 'names'>): Promise<void> {
    this.#about = { ...this.#about, silenceMs: this.#about.sessionTtlMs + settleMs, names }
    return new Promise((resolve) => {
      this.#onTold.push(resolve)
      this.#runSoon()
    })
  }

  /** Calls `listener` whenever a session opens. The store may have been replaced since the last one. */
  onSessionOpened(listener: () => void): void {
    this.#onOpened.push(listener)
  }

  /** Whether this replica may act. Ask before a write is admitted, and before each piece of it is sent. */
  get isValid(): boolean {
    return this.#validUntil === Infinity || this.#now() < this.#validUntil
  }

  /** Time as the other replicas see it. It also passes while this machine sleeps. */
  #now(): number {
    const now = this.#clock.now()
    const { sleptMs } = this.#settings
    if (sleptMs !== undefined && now - this.#lookedAt > LOOK_MS) {
      this.#lookedAt = now
      this.#sleptMs = sleptMs()
    }
    return now + this.#sleptMs
  }

  /** Whether this replica decides the leases. */
  get isLeading(): boolean {
    return this.#isLeading && this.isValid
  }

  /** Where the replica is reached that decides the leases, if it is another one and still there. */
  get leaderAddress(): string | undefined {
    return this.#peers.find(this.#leaderSession)?.about.address
  }

  /** Where the other replicas reach this one. */
  get address(): string | undefined {
    return this.#about.address
  }

  /** Where the others are reached that share the engine, dead ones included. Undefined for those that do not say it. */
  get otherAddresses(): readonly (string | undefined)[] {
    // An earlier run at the same address may not be buried yet.
    const isOther = (address?: string) => address === undefined || address !== this.address
    const others = this.#peers.addresses.filter(isOther)
    return [...new Set(others)]
  }

  /** Whether older replicas name the scopes of this route differently. Then its writes have to wait. */
  disputes(route: string): boolean {
    return this.#peers.disputes(route)
  }

  /** Whether the engine has answered at least once. */
  get hasBegun(): boolean {
    return this.#hasBegun
  }

  /** Why the engine has not answered yet, or not lately. For people to read. */
  get trouble(): string {
    return this.#problem.message
  }

  /** Why the engine records nothing now. Undefined if it has taken the last commit. */
  get failure(): string | undefined {
    if (this.#inDoubt) return this.#problem.message
    const silentMs = this.#clock.now() - this.#sentAt
    return silentMs > SLOW_MS ? `the store has not answered for ${Math.floor(silentMs / 1000)} s` : undefined // prettier-ignore
  }

  /**
   * For how long newer owners may still have to wait for what a silent session has left behind. 0: not
   * at all.
   */
  get settlingMs(): number {
    return this.#peers.settlingMs(this.#isShared ? 2 * this.#renewalMs : 0)
  }

  /** Whether every other session in the store has stopped cleanly. */
  get haveOthersStopped(): boolean {
    return this.#peers.haveAllStopped
  }

  /**
   * Raises a mark, or joins it. A scope can have one raise under way at a time. Rejects with a
   * `StoreError` if the engine cannot answer. The mark may have risen all the same.
   */
  raise(raise: Raise): Promise<Raised> {
    return new Promise((resolve, reject) => this.#add({ do: 'raise', raise, resolve, reject }))
  }

  /**
   * Nothing is under way in the scope any more. If the others do not learn it, because the commit fails,
   * they ask when they need the scope.
   */
  leave(scope: string): void {
    this.#changes.leave(scope)
    this.#runSoon()
  }

  /**
   * Gives a token back that `by` has spent. Resolves when that is on disk. Rejects with a `StoreError`. If
   * the session is over, it is done once it is valid again: the client was told to try again, and may
   * ask another replica.
   */
  giveBack(scope: string, by: string): Promise<void> {
    return new Promise((resolve, reject) => {
      const owe = (error: StoreError) => {
        // Otherwise a raise that spends the token anew may be queued already.
        if (!this.isValid) this.#owed.set(by, scope)
        reject(error)
      }
      this.#add({ do: 'return', scope, by, resolve, reject: owe })
    })
  }

  #giveBackOwed(): void {
    const owed = [...this.#owed]
    this.#owed.clear()
    // If it fails, because the session is over again, it is owed again.
    for (const [by, scope] of owed) this.giveBack(scope, by).catch(() => undefined)
  }

  /** Deletes the lease of `token`. Resolves when that is on disk. Rejects with a `StoreError`. */
  forget(scope: string, token: Token): Promise<void> {
    return this.#change({ do: 'forget', scope, token })
  }

  /** Records a lease as it is now. Resolves when that is on disk. Rejects with a `StoreError`. */
  keep(lease: LeaseRow): Promise<void> {
    return this.#change({ do: 'keep', lease })
  }

  /** The leases in the engine, in pages. Rejects with a `StoreError`. */
  leases(after: string | undefined, limit: number): Promise<LeaseRow[]> {
    return this.#store.leases(after, limit)
  }

  /**
   * Lets another replica decide the leases from now on, while this one still ends its writes. An engine
   * that nobody shares has no other.
   */
  resign(): void {
    if (!this.#isShared) return
    this.#hasResigned = true
    this.#follow(this.#leaderSession)
    this.#runSoon()
  }

  /**
   * Commits what is left, ends the session and closes the engine. `clean`: nothing is in flight.
   * If writes still settle for `settlingMs`, the session stays in the store with their presences, and the
   * others evict it after that time. Rejects with a `StoreError` if the stop could not be recorded.
   */
  async stop(clean: boolean, settlingMs = 0): Promise<void> {
    this.#isStopping = true
    // The start has failed before this session began, so there is none to end.
    if (this.#neighbour === undefined) return this.#store.close()
    while (this.#isRunning) await this.#running
    await this.#run()
    this.#cancelWake?.()
    this.#changes.rejectAll(new StoreError('the store is closed'))
    try {
      if (!clean || !this.#isOpen) return
      const commit = this.#draft(NO_CHANGES, [])
      if (settlingMs > 0) {
        const silenceMs = Math.ceil(settlingMs / (this.#isShared ? 1 - CLOCK_ERROR : 1))
        const about: SessionInfo = {
          ...(this.#known ?? this.#about),
          sessionTtlMs: 0,
          silenceMs,
          stopped: true,
        }
        await this.#store.commit({ ...commit, tells: JSON.stringify(about) })
      } else {
        const evicts = [{ session: this.#session, number: commit.number }]
        await this.#store.commit({ ...commit, evicts })
      }
    } finally {
      await this.#store.close()
    }
  }

  #change(what: Small): Promise<void> {
    return new Promise((resolve, reject) => this.#add({ ...what, resolve, reject }))
  }

  #add(change: Change): void {
    if (this.#isStopping || !this.isValid) {
      change.reject(this.#problem)
      return
    }
    this.#changes.add(change)
    if (this.#inDoubt && !this.#isShared) this.#renewAt = -Infinity
    this.#runSoon()
  }

  /** All that has arrived shares a commit, because each costs a write to the disk. */
  #runSoon(): void {
    if (this.#isRunning || this.#isRunDue) return
    this.#isRunDue = true
    this.#clock.afterReading(() => {
      this.#isRunDue = false
      // Nothing may come after the commit with which the session buries itself, such as for a bell.
      if (!this.#isStopping) this.#running = this.#run()
    })
  }

  /** Commits, one commit after the other, until nothing is due. */
  async #run(): Promise<void> {
    if (this.#isRunning) return
    this.#isRunning = true
    for (;;) {
      if (this.#hasResigned && this.#leaderSession === this.#session) await this.#handOver()
      const sentAt = this.#clock.now()
      // The timer for this stands still while the machine sleeps.
      if (this.#isOpen && !this.isValid) this.#lapse()
      const mustRenew = this.#mustRenew
      const isNews = !mustRenew && this.#known !== this.#about
      const isRenewal = this.#wasNotified || isNews || sentAt >= this.#renewAt
      const silent = mustRenew ? [] : this.#peers.silentAt(sentAt)
      const isAsked = !mustRenew && !this.#changes.isEmpty
      if (!isRenewal && silent.length === 0 && !isAsked) break
      this.#wasNotified = false
      const batch = mustRenew ? NO_CHANGES : this.#changes.take()
      const commit = this.#draft(batch, silent)
      const about = this.#about
      this.#sentAt = sentAt
      try {
        await this.#warnOthers()
        // A login at a distant store takes seconds, which must not count against a new session.
        if (!this.#isOpen && this.#store.connect) await this.#store.connect()
        // From here on, because the machine may sleep before the answer is read.
        const validUntil = this.#now() + this.#settings.sessionTtlMs * (1 - CLOCK_ERROR)
        const response = await this.#store.commit(commit)
        if (response.refused !== undefined) this.#refused(response.refused, batch)
        else {
          if (about !== this.#known) this.#hasTold(about)
          this.#succeeded(commit, batch, response, sentAt, validUntil)
          if (this.#known === this.#about) for (const resolve of this.#onTold.splice(0)) resolve()
          if (isRenewal || silent.length > 0) this.#neighbour?.notified()
        }
      } catch (error) {
        if (!(error instanceof StoreError)) throw error
        this.#failed(batch, error)
      }
      // What has arrived together with the answer shares the next commit.
      const isBusy = batch.changes.length > 1
      for (let turns = isBusy ? BUSY_TURNS : 1; turns > 0; turns--) {
        await new Promise<void>((resolve) => this.#clock.afterReading(resolve))
      }
    }
    this.#sentAt = Infinity
    this.#isRunning = false
    this.#wakeInTime()
  }

  #wakeInTime(): void {
    this.#cancelWake?.()
    this.#cancelWake = undefined
    const next = Math.min(this.#renewAt, this.#mustRenew ? Infinity : this.#peers.nextEviction)
    if (next === Infinity || this.#isStopping) return
    this.#cancelWake = this.#clock.after(next - this.#clock.now(), () => this.#runSoon())
  }

  #draft(batch: Batch, silent: readonly Peer[]): Commit {
    const { leaves, raises, forgets, keeps, returns } = toCommit(batch)
    // Leading and telling come beside other changes, too, or a replica that always has some would never lead.
    const isNews = this.#isOpen && this.#known !== this.#about && !this.#isStopping
    return {
      session: this.#session,
      number: ++this.#number,
      answered: this.#responded,
      opens: this.#isOpen ? undefined : JSON.stringify(this.#about),
      tells: isNews ? JSON.stringify(this.#about) : undefined,
      evicts: silent.map(({ session, number }) => ({ session, number })),
      leads:
        this.#isOpen && this.#mayLead()
          ? { over: this.#peers.find(this.#leaderSession) }
          : undefined,
      leaves,
      returns,
      raises,
      keeps,
      forgets,
    }
  }

  #succeeded(
    { number, evicts }: Commit,
    batch: Batch,
    { raised, wanted, sessions, leader }: Committed,
    sentAt: number,
    validUntil: number,
  ): void {
    const silent = evicts.map(({ session }) => this.#peers.find(session))
    if (!this.#peers.meet(sessions)) {
      this.#refused('lost', batch)
      return
    }
    for (const peer of silent) {
      if (peer === undefined || peer.about.stopped === true) continue
      if (this.#peers.find(peer.session) === undefined) this.#events.evicted(peer.about.address)
    }
    this.#follow(leader)
    this.#responded = number
    this.#inDoubt = false
    this.#renewAt = sentAt + this.#renewalMs
    // Comes before the session counts as renewed: newer owners may have been unknown here until now.
    for (const { scope, mark } of wanted) this.#neighbour?.wanted(scope, mark)
    this.#validUntil = validUntil
    this.#begin()
    if (this.#owed.size > 0) this.#giveBackOwed()
    const { length } = batch.changes
    if (length > 0) this.#events.committed((this.#clock.now() - sentAt) / 1000, length)
    this.#changes.succeeded(batch, raised)
  }

  #hasTold(about: SessionInfo): void {
    this.#known = about
    this.#peers.told(about)
  }

  /**
   * Whether nobody decides the leases: there is no master, or it has been silent for the time of its
   * session. Leases need no `settle`. A short one has to survive the death of its master.
   */
  #mayLead(): boolean {
    const mayDecide = this.#settings.leads === true && !this.#hasResigned && !this.#isStopping
    if (!mayDecide || this.#leaderSession === this.#session) return false
    const leader = this.#peers.find(this.#leaderSession)
    return leader === undefined || leader.since + leader.about.sessionTtlMs <= this.#clock.now()
  }

  /**
   * In the engine only the end of a session makes room for another master. So one that is made for this
   * takes the place over, and ends at once. If that fails, the end of this session does it.
   */
  async #handOver(): Promise<void> {
    const over = { session: this.#session, number: this.#responded }
    const heir = randomUUID()
    const steps: Partial<Commit>[] = [
      { opens: JSON.stringify(this.#about) },
      { leads: { over } },
      { evicts: [{ session: heir, number: 3n }] },
    ]
    const nothing = { evicts: [], ...toCommit(NO_CHANGES) }
    this.#leaderSession = undefined
    try {
      for (const [i, step] of steps.entries()) {
        const [number, answered] = [BigInt(i + 1), BigInt(i)]
        await this.#store.commit({ ...nothing, session: heir, number, answered, ...step })
      }
    } catch (error) {
      if (!(error instanceof StoreError)) throw error
    }
  }

  #follow(leader: string | undefined): void {
    this.#leaderSession = leader
    const leads = leader === this.#session && !this.#hasResigned
    if (leads === this.#isLeading) return
    this.#isLeading = leads
    if (leads) this.#leader?.lead()
    else this.#leader?.resign()
  }

  /** The session is valid: for the first time, still, or again. */
  #begin(): void {
    if (!this.#isOpen) for (const listener of this.#onOpened) listener()
    this.#isOpen = true
    if (!this.#hasBegun) {
      this.#hasBegun = true
      this.#onBegun()
    }
    this.#isHalted = false
    if (this.#hasLapsed && this.isValid) {
      this.#hasLapsed = false
      this.#events.recovered()
    }
    if (!this.#watchesSession && this.#isShared) this.#watchSession()
  }

  #watchSession(): void {
    this.#watchesSession = true
    this.#clock.after(this.#validUntil - this.#now(), () => {
      this.#watchesSession = false
      if (this.isValid) this.#watchSession()
      else this.#lapse()
    })
  }

  #lapse(): void {
    if (this.#hasLapsed || this.#isStopping) return
    this.#hasLapsed = true
    this.#events.lapsed()
    this.#neighbour?.cutOff()
    // If it still is the master when the session is valid again, it has to begin anew.
    this.#follow(undefined)
    this.#changes.rejectAll(this.#problem)
  }

  /** Nobody knows what becomes of the commit. The next one only renews. Then the changes are asked for again. */
  #failed(batch: Batch, error: StoreError): void {
    if (!this.#inDoubt) this.#told.clear()
    const isNews = this.#changes.isAwaited || !this.#told.has(error.message)
    if (isNews) this.#events.failed(error)
    this.#told.add(error.message)
    this.#problem = error
    this.#inDoubt = true
    // The session may exist now, or later. If nobody uses it, the others bury it.
    if (!this.#isOpen) this.#session = randomUUID()
    if (batch.changes.length === 0) {
      this.#renewAt = this.#clock.now() + Math.min(this.#renewalMs / RETRIES, TRY_AGAIN_MS)
      if (!this.#isShared || !this.isValid) this.#changes.rejectAll(error)
      return
    }
    this.#renewAt = -Infinity
    // A lease that was asked for in a session that is over may lie above one that others have issued.
    this.#changes.failed(batch, error, this.isValid)
  }

  #refused(why: Refused['refused'], { changes }: Batch): void {
    if (why === 'buried') this.#problem = new StoreError(WAS_EVICTED)
    else this.#problem = new StoreError(MARKS_MISSING)
    for (const { reject } of changes) reject(this.#problem)
    this.#startAnew()
    if (why !== 'buried') this.#halt(why === 'halted')
  }

  /** The engine has lost marks, so old tokens may look current. Nobody may go on. */
  #halt(isKnown: boolean): void {
    this.#peers.forgetAll()
    if (isKnown) this.#renewAt = this.#clock.now() + this.#renewalMs
    else this.#mustWarn = true
    if (!this.#isHalted) this.#events.halted()
    this.#isHalted = true
  }

  /** Comes before the next session, which the engine would take as if nothing had happened. */
  async #warnOthers(): Promise<void> {
    if (!this.#mustWarn) return
    if ('halt' in this.#store) await this.#store.halt(MARKS_MISSING)
    this.#mustWarn = false
  }

  /** All that the session was present in is gone. The next commit begins another session. */
  #startAnew(): void {
    this.#validUntil = -Infinity
    this.#lapse()
    this.#neighbour?.evicted()
    this.#session = randomUUID()
    this.#peers.forget()
    this.#known = undefined
    this.#isOpen = false
    this.#number = 0n
    this.#responded = 0n
    this.#inDoubt = false
    this.#renewAt = -Infinity
  }

  /** Whether the next commit has to be a renewal, with nothing else. */
  get #mustRenew(): boolean {
    return !this.#isOpen || this.#inDoubt
  }

  get #renewalMs(): number {
    return this.#settings.sessionTtlMs / RENEWALS
  }
}

const WAS_EVICTED =
  'this replica was silent for so long that the others went on without it; it has begun again'

const MARKS_MISSING =
  'the store has lost marks, so writes of old owners could pass; see that it has its latest data, then let every token source begin a new generation and run: fencing-proxy store resume --generation N'
