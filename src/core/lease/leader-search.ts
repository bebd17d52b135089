import { setTimeout as sleep } from 'node:timers/promises'
import type { Peer } from '../fence/replica/peers.ts'
import type { Replica } from '../fence/replica/replica.ts'

const POLL_MS = 25

/** A leader that stops has a successor within this time. One that still commits afterwards is out of reach. */
const HAND_OVER_MS = 2_000

/** A request waits for a silent leader to be replaced, if the election is due within this time. */
const ELECTION_MS = 10_000

export interface FailedAttempt {
  /** The leader as it was known before the attempt. Undefined if there was none. */
  readonly leader: Peer | undefined
  readonly sentAt: number
  /** It has waited at a working leader, so earlier failures no longer count. */
  readonly wasQueued: boolean
}

/** Decides when a lease request that has not reached the leader is sent again, and when it is refused. */
export class LeaderSearch {
  readonly #replica: Replica
  readonly #isWanted: () => boolean
  /** Since when attempts at this leader have failed. */
  #failing: { readonly session: string | undefined; readonly since: number } | undefined

  constructor(replica: Replica, isWanted: () => boolean) {
    this.#replica = replica
    this.#isWanted = isWanted
  }

  /** Resolves to whether to make another attempt. `decides` tells whether this replica has become the leader. */
  async next(attempt: FailedAttempt, decides: () => boolean): Promise<boolean> {
    const { leader: tried, sentAt, wasQueued } = attempt
    if (this.#failing === undefined || this.#failing.session !== tried?.session || wasQueued)
      this.#failing = { session: tried?.session, since: wasQueued ? performance.now() : sentAt }
    const handedOverAt = this.#failing.since + HAND_OVER_MS
    while (this.#isWanted() && this.#replica.status.mayFindLeader) {
      this.#replica.lookForLeader()
      await sleep(POLL_MS)
      const { leader } = this.#replica.status
      if (leader !== undefined && leader.session === tried?.session) {
        if (isOutOfReach(leader, handedOverAt)) return false
        // A new commit number shows that it is worth asking again.
        if (leader.number !== tried.number) return this.#isWanted()
      } else if (leader !== undefined || decides()) return this.#isWanted()
    }
    return false
  }
}

function isOutOfReach({ since, hasAdvanced, about }: Peer, handedOverAt: number): boolean {
  if (since > handedOverAt) return true
  // After a start, the store may name a leader that died long ago.
  const isElectionFar = hasAdvanced && since + about.sessionTtlMs > handedOverAt + ELECTION_MS
  return isElectionFar && performance.now() > handedOverAt
}
