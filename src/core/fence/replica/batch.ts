import type { Commit, LeaseRow, Raise, Raised, StoreError } from '../../store/store.ts'
import type { Token } from '../../../model/token.ts'

/** A change to commit, with its caller's callbacks. */
export type Change =
  | {
      readonly kind: 'raise'
      readonly raise: Raise
      readonly resolve: (raised: Raised) => void
      readonly reject: (error: StoreError) => void
    }
  | (SimpleChange & { readonly resolve: () => void; readonly reject: (error: StoreError) => void })

export type SimpleChange =
  | { readonly kind: 'deleteLease'; readonly scope: string; readonly token: Token }
  | { readonly kind: 'putLease'; readonly lease: LeaseRow }

/** A request to make a token usable again, if it was spent under the id `by`. */
export interface Return {
  readonly scope: string
  readonly by: string
  /**
   * Called when the return is stored, or when the caller should stop waiting for that. May be
   * called more than once.
   */
  readonly done: () => void
}

/** A batch of changes, written in one transaction. */
export interface Batch {
  readonly changes: readonly Change[]
  readonly presenceDeletes: readonly string[]
  readonly returns: readonly Return[]
}

export const NO_CHANGES: Batch = { changes: [], presenceDeletes: [], returns: [] }

/** The queue of uncommitted changes. `next-action.ts` decides when to take a batch. */
export class Changes {
  /** The raises and lease changes, in arrival order. */
  readonly #queue: Change[] = []
  /**
   * The tokens to give back. They are retried until they are stored. They precede all other
   * changes, because those may spend the same tokens again.
   */
  readonly #returns: Return[] = []
  /** The scopes whose presence is to be deleted because another replica waits for it. */
  readonly #wantedDeletes = new Set<string>()
  /** The other scopes whose presence is to be deleted. */
  readonly #otherDeletes = new Set<string>()
  readonly #maxSize: number
  /** The size limit of the next batch. It shrinks after a failure, and grows after a success. */
  #limit: number
  /** A change that failed alone in its batch. It is rejected if it fails again. */
  #suspect: Change | undefined
  /** Whether the last batch with presence deletes has failed. */
  #haveDeletesFailed = false

  constructor(maxSize: number) {
    this.#maxSize = maxSize
    this.#limit = maxSize
  }

  get isEmpty(): boolean {
    const presenceDeletes = this.#wantedDeletes.size + this.#otherDeletes.size
    return this.#queue.length + this.#returns.length + presenceDeletes === 0
  }

  /** Whether a caller is waiting for a change. No caller waits for `deletePresence`. */
  get isAwaited(): boolean {
    return this.#queue.length > 0
  }

  add(change: Change): void {
    if (change.kind === 'raise') this.#cancelPresenceDelete(change.raise.scope)
    this.#queue.push(change)
  }

  returnToken(token: Return): void {
    this.#returns.push(token)
  }

  deletePresence(scope: string, isWanted: boolean): void {
    if (isWanted) {
      this.#otherDeletes.delete(scope)
      this.#wantedDeletes.add(scope)
    } else if (!this.#wantedDeletes.has(scope)) this.#otherDeletes.add(scope)
  }

  /** Discards the queued presence deletes. Ending the session deletes all its presences anyway. */
  dropPresenceDeletes(): void {
    this.#wantedDeletes.clear()
    this.#otherDeletes.clear()
  }

  #cancelPresenceDelete(scope: string): void {
    if (this.#wantedDeletes.size > 0) this.#wantedDeletes.delete(scope)
    if (this.#otherDeletes.size > 0) this.#otherDeletes.delete(scope)
  }

  /**
   * Dequeues the next batch. Call `succeeded` or `failed` with it. Presence deletes and other
   * changes may each claim half of the batch, so neither starves. A raise causes at most one
   * delete, so deletes cannot pile up.
   */
  take(): Batch {
    const returns = this.#returns.splice(0, this.#limit)
    const limit = this.#limit - returns.length
    const room = Math.max(limit - this.#queue.length, Math.floor(limit / 2))
    const presenceDeletes: string[] = []
    for (const scopes of [this.#wantedDeletes, this.#otherDeletes]) {
      for (const scope of scopes) {
        if (presenceDeletes.length === room) break
        presenceDeletes.push(scope)
        scopes.delete(scope)
      }
    }
    return {
      changes: this.#queue.splice(0, limit - presenceDeletes.length),
      presenceDeletes,
      returns,
    }
  }

  /** Resolves the changes of a committed batch. `raised` lists its raises' results, in order. */
  succeeded({ changes, presenceDeletes, returns }: Batch, raised: readonly Raised[]): void {
    if (changes.length + presenceDeletes.length + returns.length === 0) return
    if (presenceDeletes.length > 0) this.#haveDeletesFailed = false
    for (const { done } of returns) done()
    this.#limit = Math.min(2 * this.#limit, this.#maxSize)
    let next = 0
    for (const change of changes) {
      if (change.kind === 'raise') change.resolve(raised[next++] as Raised)
      else change.resolve()
    }
  }

  /** Queues the batch's returns again, because its commit has failed or was refused. */
  requeueReturns({ returns }: Batch): void {
    this.#returns.unshift(...returns)
  }

  /**
   * Retries the presence deletes of a failed commit once. Otherwise the presences could stay for as
   * long as this replica runs, and block their scopes if it died. Skips scopes with a pending
   * raise, because the writes that the raise admits need the presence.
   */
  requeuePresenceDeletes({ changes, presenceDeletes }: Batch): void {
    if (presenceDeletes.length === 0 || this.#haveDeletesFailed) return
    this.#haveDeletesFailed = true
    const raises = [...changes, ...this.#queue].filter((change) => change.kind === 'raise')
    const raised = new Set(raises.map(({ raise }) => raise.scope))
    for (const scope of presenceDeletes) if (!raised.has(scope)) this.deletePresence(scope, false)
  }

  /**
   * Handles a commit whose outcome is unknown. If `mayRetry` is set, its changes are retried in
   * batches of half the size, to isolate a change that always fails.
   */
  failed({ changes }: Batch, error: StoreError, mayRetry: boolean): void {
    const [first] = changes
    this.#limit = Math.ceil(changes.length / 2)
    if (first === this.#suspect || !mayRetry) for (const { reject } of changes) reject(error)
    else this.#queue.unshift(...changes)
    this.#suspect = changes.length === 1 ? first : undefined
  }

  /** Rejects all queued changes. Presence deletions and returns stay queued. */
  rejectAll(error: StoreError): void {
    for (const { done } of this.#returns) done()
    for (const { reject } of this.#queue.splice(0)) reject(error)
  }
}

export function toCommit({ changes, presenceDeletes, returns }: Batch) {
  const raises: Raise[] = []
  const leaseDeletes: Commit['leaseDeletes'][number][] = []
  const leasePuts: LeaseRow[] = []
  for (const change of changes) {
    switch (change.kind) {
      case 'raise':
        raises.push(change.raise)
        break
      case 'deleteLease':
        leaseDeletes.push({ scope: change.scope, token: change.token })
        break
      case 'putLease':
        leasePuts.push(change.lease)
        break
      default:
        change satisfies never
    }
  }
  return {
    presenceDeletes,
    raises,
    leaseDeletes,
    leasePuts,
    returns: returns.map(({ scope, by }) => ({ scope, by })),
  }
}
