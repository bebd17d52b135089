import type { Clock } from '../../../base/clock.ts'
import { ignoreStoreError, StoreError, type LeaseRow, type Store } from '../../store/store.ts'
import type { ReplicaEvents } from './dependencies.ts'
import type { CommitLoop } from './loop.ts'
import type { Protocol } from './protocol.ts'

/** A failed read makes a leader give way once it has led for this long. A reconnect takes less. */
export const GIVE_WAY_MS = 2_000

/**
 * That time doubles with each handover, up to this limit. Otherwise replicas that all cannot read
 * would fill the store with the records of ended sessions.
 */
const MAX_GIVE_WAY_MS = 60_000

/**
 * The longest time for which a replica leaves the leadership to others. None may take it, and
 * holders cannot renew meanwhile. A replica with a waiting request bids much sooner.
 */
const MAX_ABSTAIN_MS = 2_000

/**
 * Reads the leases and the sealing key for the leader of a shared store. Reads use another
 * connection than commits, so they can fail or be outdated while the session stays valid. Nothing
 * else would notice that.
 */
export class LeaseReader {
  /** Called when this replica gives up the leadership, because it cannot read. */
  onGivingWay: ((error: StoreError) => void) | undefined
  /** Loads the sealing key, without which a leader can grant nothing. Rejects with a `StoreError`. */
  loadKey: (() => Promise<unknown>) | undefined
  readonly #store: Store
  readonly #protocol: Protocol
  readonly #loop: CommitLoop
  readonly #clock: Clock
  readonly #events: ReplicaEvents
  /** The last error, until a read succeeds. */
  #error: StoreError | undefined
  #giveWayMs = GIVE_WAY_MS
  /** Counts the pages. One from an earlier term may end after a later one, and then says nothing. */
  #pages = 0

  constructor(
    store: Store,
    protocol: Protocol,
    loop: CommitLoop,
    clock: Clock,
    events: ReplicaEvents,
  ) {
    this.#store = store
    this.#protocol = protocol
    this.#loop = loop
    this.#clock = clock
    this.#events = events
  }

  /** Why this replica decides no leases, although it is the leader. */
  get failure(): string | undefined {
    if (this.#error === undefined || !this.#protocol.election.isLeader) return undefined
    return `the leader cannot read the leases: ${this.#error.message}`
  }

  /**
   * Reads a page. Rejects with a `StoreError`, also if the server cannot confirm that this replica
   * is the leader. After a rejection, the replica may have given way.
   */
  async page(after: string | undefined, limit: number): Promise<LeaseRow[]> {
    const { election } = this.#protocol
    const page = ++this.#pages
    const isCurrent = () => page === this.#pages && election.isLeader
    try {
      const rows = await this.#store.leases(after, limit, election.leadership)
      // Only the last page completes a read.
      if (rows.length >= limit) return rows
      await this.loadKey?.()
      if (isCurrent()) this.#succeeded()
      return rows
    } catch (error) {
      if (error instanceof StoreError && isCurrent()) this.#failed(error)
      throw error
    }
  }

  /**
   * Whether the reads work. After a failure, a follower tries one, because it has no other reason
   * to read the leases. Never rejects.
   */
  async works(): Promise<boolean> {
    const { leader } = this.#protocol.election
    if (this.#error !== undefined && leader !== undefined)
      await this.#store.leases(undefined, 1, leader).then(() => this.#succeeded(), ignoreStoreError)
    return this.#error === undefined
  }

  #succeeded(): void {
    this.#error = undefined
    this.#giveWayMs = GIVE_WAY_MS
  }

  #failed(error: StoreError): void {
    const { election, peers, suspectMs } = this.#protocol
    if (error.message !== this.#error?.message) this.#events.failed(error)
    this.#error = error
    if (election.ledMs < this.#giveWayMs || !peers.hasLiving(suspectMs)) return
    this.#giveWayMs = Math.min(2 * this.#giveWayMs, MAX_GIVE_WAY_MS)
    this.onGivingWay?.(error)
    this.#giveWay(Math.min(suspectMs, MAX_ABSTAIN_MS))
  }

  #giveWay(abstainMs: number): void {
    this.#protocol.election.giveWay(abstainMs)
    this.#loop.schedule()
    // The next renewal may be far off.
    this.#clock.after(abstainMs, () => {
      if (this.#protocol.planRenewal({ kind: 'leaderNeeded' })) this.#loop.schedule()
    })
  }
}
