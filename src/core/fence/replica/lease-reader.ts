import type { Clock } from '../../../base/clock.ts'
import { ignoreStoreError, StoreError, type LeaseRow, type Store } from '../../store/store.ts'
import type { ReplicaEvents } from './dependencies.ts'
import type { Protocol } from './protocol.ts'

/** A leader gives way once its reads have failed for this long. A reconnect takes less. */
export const GIVE_WAY_MS = 2_000

/**
 * That time doubles with each handover, up to this limit. Otherwise replicas that all cannot read
 * would fill the store with the records of ended sessions.
 */
const MAX_GIVE_WAY_MS = 60_000

/**
 * Reads the leases for the leader of a shared store. Reads use another connection than commits, so
 * they can fail or be outdated while the session stays valid. Nothing else would notice that.
 */
export class LeaseReader {
  /** Called when this replica gives up the leadership, because it cannot read. */
  onGivingWay: ((error: StoreError) => void) | undefined
  readonly #store: Store
  readonly #protocol: Protocol
  readonly #clock: Clock
  readonly #events: ReplicaEvents
  /** The last error, until a read succeeds. */
  #error: StoreError | undefined
  #failingSince: number | undefined
  #giveWayMs = GIVE_WAY_MS
  /** Counts the pages. One from an earlier term may end after a later one, and then says nothing. */
  #pages = 0

  constructor(store: Store, protocol: Protocol, clock: Clock, events: ReplicaEvents) {
    this.#store = store
    this.#protocol = protocol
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
    const startedAt = this.#clock.now()
    const page = ++this.#pages
    const isCurrent = () => page === this.#pages && election.isLeader
    try {
      const rows = await this.#store.leases(after, limit, election.leadership)
      // Only the last page completes a read.
      if (rows.length < limit && isCurrent()) this.#succeeded()
      return rows
    } catch (error) {
      if (error instanceof StoreError && isCurrent()) this.#failed(error, startedAt)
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
    this.#failingSince = undefined
    this.#giveWayMs = GIVE_WAY_MS
  }

  #failed(error: StoreError, startedAt: number): void {
    const { election, peers, suspectMs } = this.#protocol
    this.#error = error
    this.#failingSince ??= startedAt
    this.#events.failed(error)
    const isDue = this.#clock.now() - this.#failingSince >= this.#giveWayMs
    if (!isDue || !peers.hasLiving(suspectMs)) return
    this.#failingSince = undefined
    this.#giveWayMs = Math.min(2 * this.#giveWayMs, MAX_GIVE_WAY_MS)
    this.onGivingWay?.(error)
    // Every replica that is alive commits within this time, and so learns that it can bid.
    election.giveWay(suspectMs)
  }
}
