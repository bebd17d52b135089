import type { Commit, LeaseRow, Raise, Raised, StoreError } from '../../store/store.ts'
import type { Token } from '../../base/token.ts'

/** Something that is to be committed, and who waits for it. */
export type Change =
  | {
      readonly do: 'raise'
      readonly raise: Raise
      readonly resolve: (raised: Raised) => void
      readonly reject: (error: StoreError) => void
    }
  | (Small & { readonly resolve: () => void; readonly reject: (error: StoreError) => void })

export type Small =
  | { readonly do: 'forget'; readonly scope: string; readonly token: Token }
  | { readonly do: 'keep'; readonly lease: LeaseRow }
  | { readonly do: 'return'; readonly scope: string; readonly by: string }

/** What shares a commit. */
export interface Batch {
  readonly changes: readonly Change[]
  readonly leaves: readonly string[]
}

export const NO_CHANGES: Batch = { changes: [], leaves: [] }

/** What waits for a commit. `replica.ts` decides when there is one, and whether it may have changes. */
export class Changes {
  /** In the order of their arrival. */
  readonly #queue: Change[] = []
  /** Scopes to leave. They can wait, and the others go first. */
  readonly #leaves = new Set<string>()
  /** How many changes a commit may have at the most. */
  readonly #most: number
  /** How many the next one may have. */
  #limit: number
  /** Failed although it had a commit for itself. */
  #suspect: Change | undefined

  constructor(most: number) {
    this.#most = most
    this.#limit = most
  }

  get isEmpty(): boolean {
    return this.#queue.length + this.#leaves.size === 0
  }

  /** Whether somebody waits. Nobody waits for a scope to be left. */
  get isAwaited(): boolean {
    return this.#queue.length > 0
  }

  add(change: Change): void {
    if (change.do === 'raise' && this.#leaves.size > 0) this.#leaves.delete(change.raise.scope)
    this.#queue.push(change)
  }

  leave(scope: string): void {
    this.#leaves.add(scope)
  }

  /** Takes what the next commit has. Call `succeeded` or `failed` with it. */
  take(): Batch {
    const changes = this.#queue.splice(0, this.#limit)
    const leaves: string[] = []
    for (const scope of this.#leaves) {
      if (changes.length + leaves.length >= this.#limit) break
      leaves.push(scope)
      this.#leaves.delete(scope)
    }
    return { changes, leaves }
  }

  /** `raised` is what the engine has answered to the raises among the changes, in their order. */
  succeeded({ changes }: Batch, raised: readonly Raised[]): void {
    if (changes.length === 0) return
    this.#limit = Math.min(2 * this.#limit, this.#most)
    let next = 0
    for (const change of changes) {
      if (change.do === 'raise') change.resolve(raised[next++] as Raised)
      else change.resolve()
    }
  }

  /**
   * Nobody knows what became of the commit. Its changes are asked for again, in halves, so that one which
   * always fails does not take the others with it. Scopes that were to be left are dropped.
   */
  failed({ changes }: Batch, error: StoreError, mayAskAgain: boolean): void {
    const [first] = changes
    this.#limit = Math.ceil(changes.length / 2)
    if (first === this.#suspect || !mayAskAgain) for (const { reject } of changes) reject(error)
    else this.#queue.unshift(...changes)
    this.#suspect = changes.length === 1 ? first : undefined
  }

  /** Gives up what waits, but not the scopes that are to be left. */
  rejectAll(error: StoreError): void {
    for (const { reject } of this.#queue.splice(0)) reject(error)
  }
}

/** The changes in the form of a commit. */
export function toCommit({ changes, leaves }: Batch) {
  const raises: Raise[] = []
  const forgets: Commit['forgets'][number][] = []
  const keeps: LeaseRow[] = []
  const returns: Commit['returns'][number][] = []
  for (const change of changes) {
    switch (change.do) {
      case 'raise':
        raises.push(change.raise)
        break
      case 'forget':
        forgets.push({ scope: change.scope, token: change.token })
        break
      case 'keep':
        keeps.push(change.lease)
        break
      case 'return':
        returns.push({ scope: change.scope, by: change.by })
        break
      default:
        change satisfies never
    }
  }
  return { leaves, raises, forgets, keeps, returns }
}
