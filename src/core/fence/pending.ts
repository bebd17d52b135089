/**
 * Queues the writes and grants of each scope while the store raises or reads its mark. `fence.ts`
 * processes the queues.
 */
import type { Clock } from '../../base/clock.ts'
import type { Token } from '../../model/token.ts'
import type { LeaseTerms, StoreError } from '../store/store.ts'
import type { Decision } from './decision.ts'
import type { Write } from './write.ts'

/** Only in `enforce` mode does an admitted write enter the barrier. */
export type Mode = 'enforce' | 'observe'

export interface PendingWrite {
  readonly write: Write
  readonly mode: Mode
  readonly resolve: (decision: Decision) => void
  /** The time at which the write stops waiting, and is refused as `unavailable`. */
  readonly until: number
  /**
   * Whether the write arrived before the scope's current raise was queued for a commit. If not, the
   * commit's result may have been outdated when the write arrived.
   */
  predatesCommit: boolean
}

/** A request to raise the mark without a write: a lease grant or a manual override. */
export interface PendingGrant {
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
  /** See `Raised.isImplied`. */
  readonly isImplied?: true
}

export interface Pending {
  /** The undecided writes, in arrival order. */
  readonly writes: PendingWrite[]
  /** The queued grants, in arrival order. They are processed before the writes. */
  readonly grants: PendingGrant[]
  /** Whether to commit the cached mark again, even if no write is waiting. */
  needsRefresh: boolean
}

export class PendingScopes {
  readonly #clock: Clock
  readonly #scopes = new Map<string, Pending>()
  /** One timer serves all writes. It is set to the earliest deadline. */
  #timer: { readonly at: number; readonly cancel: () => void } | undefined

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get size(): number {
    return this.#scopes.size
  }

  get(scope: string): Pending | undefined {
    return this.#scopes.get(scope)
  }

  has(scope: string): boolean {
    return this.#scopes.has(scope)
  }

  open(scope: string): Pending {
    const pending = { writes: [], grants: [], needsRefresh: false }
    this.#scopes.set(scope, pending)
    return pending
  }

  close(scope: string): void {
    this.#scopes.delete(scope)
    if (this.#scopes.size > 0) return
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Queues a write. After `timeoutMs`, it is refused as `unavailable`. */
  wait({ writes }: Pending, write: Write, mode: Mode, timeoutMs: number): Promise<Decision> {
    return new Promise((resolve) => {
      const until = this.#clock.now() + timeoutMs
      writes.push({ write, mode, resolve, until, predatesCommit: false })
      this.#checkBy(until)
    })
  }

  #checkBy(at: number): void {
    if (at >= (this.#timer?.at ?? Infinity)) return
    this.#timer?.cancel()
    this.#timer = { at, cancel: this.#clock.after(at - this.#clock.now(), () => this.#timeOut()) }
  }

  #timeOut(): void {
    this.#timer = undefined
    const now = this.#clock.now()
    let next = Infinity
    for (const [, { writes }] of this.#scopes) {
      for (const { resolve } of takeOut(writes, ({ until }) => until <= now)) {
        resolve({ verdict: 'unavailable' })
      }
      for (const { until } of writes) next = Math.min(next, until)
    }
    this.#checkBy(next)
  }
}

/** Removes and returns the matching writes. The others keep their order. */
export function takeOut(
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
