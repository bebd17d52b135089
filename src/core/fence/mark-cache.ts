import type { Token } from '../../model/token.ts'

/** Whether this replica has a presence in the scope, and what that allows. */
export type MarkState =
  /** The replica knows of no presence of its own. The owner's next write needs a commit. */
  | 'absent'
  /**
   * The replica has a presence, but a write still needs a commit: the presence records an older
   * token, other replicas may have older writes, or a failed commit may have raised the mark.
   */
  | 'present'
  /**
   * The replica's presence covers the mark, and no other replica has older writes. The owner's
   * writes need no commit.
   */
  | 'clear'

/** What this replica knows about a scope. */
export interface KnownMark {
  /** The last known mark. Another replica may have raised the stored mark since. */
  readonly token: Token
  /** See `Raised.isImplied`. */
  readonly isImplied?: boolean | undefined
  state: MarkState
  /**
   * The id of the `Spending`, if this replica has admitted a write with `token` on a `repeat: once`
   * route.
   */
  spentBy: string | undefined
}

/** For how long, and in how many idle scopes, a replica keeps its presence. */
export interface WarmLimits {
  readonly ms: number
  readonly scopes: number
}

interface Scopes {
  /** The mark of a busy scope is never dropped. */
  isBusy(scope: string): boolean
  dropped(scope: string, mark: KnownMark): void
}

/**
 * An approximate LRU cache in two generations. When the young map is full, it becomes the old one.
 * A mark that is not read before the next rotation is dropped, unless its scope is busy.
 *
 * The young map is full when it has half of `limit`, and both maps together have `limit`. So up to
 * `limit` scopes that are used in turn all stay, and at most 1.5 times as many idle ones.
 *
 * Instead of being dropped, up to `maxWarm` clear marks move to a third map, which keeps their
 * scopes warm. So an owner that writes rarely, or to many replicas in turn, needs no commit.
 *
 * A library's cache cannot do this job: it would evict the marks of busy scopes.
 */
export class MarkCache {
  #young = new Map<string, KnownMark>()
  #old = new Map<string, KnownMark>()
  /** The idle clear marks, longest idle first. `ticks` counts the calls of `age`. */
  readonly #warm = new Map<string, { readonly mark: KnownMark; ticks: number }>()
  readonly #maxWarm: number
  readonly #limit: number
  /**
   * How many marks of busy scopes the last rotation kept. They do not count towards the limit.
   * Otherwise every new mark could cause a rotation.
   */
  #kept = 0
  readonly #scopes: Scopes

  constructor(limit: number, maxWarm: number, scopes: Scopes) {
    this.#limit = limit
    this.#maxWarm = maxWarm
    this.#scopes = scopes
  }

  get isEmpty(): boolean {
    return this.#young.size + this.#old.size + this.#warm.size === 0
  }

  get(scope: string): KnownMark | undefined {
    const young = this.#young.get(scope)
    if (young !== undefined) return young
    const old = this.#old.get(scope) ?? this.#warm.get(scope)?.mark
    return old === undefined ? undefined : this.set(scope, old)
  }

  set(scope: string, mark: KnownMark): KnownMark {
    if (!this.#young.has(scope)) {
      this.#old.delete(scope)
      if (this.#isFull) this.rotate()
    }
    this.#young.set(scope, mark)
    if (this.#warm.size > 0) this.#warm.delete(scope)
    return mark
  }

  get #isFull(): boolean {
    const young = this.#young.size - this.#kept
    return young >= this.#limit / 2 && young + this.#old.size >= this.#limit
  }

  rotate(): void {
    const dropped = this.#old
    this.#old = this.#young
    this.#young = new Map()
    for (const [scope, mark] of dropped) {
      if (mark.state === 'clear' && this.#maxWarm > 0) this.#warm.set(scope, { mark, ticks: 0 })
      else this.#dropUnlessBusy(scope, mark)
    }
    for (const scope of this.#warm.keys()) {
      if (this.#warm.size <= this.#maxWarm) break
      this.#dropWarm(scope)
    }
    this.#kept = this.#young.size
  }

  /** Drops the marks that have been warm for more than `maxTicks` calls of this method. */
  age(maxTicks: number): void {
    for (const [scope, entry] of this.#warm) if (++entry.ticks > maxTicks) this.#dropWarm(scope)
  }

  #dropWarm(scope: string): void {
    const mark = this.#warm.get(scope)?.mark
    this.#warm.delete(scope)
    if (mark !== undefined) this.#dropUnlessBusy(scope, mark)
  }

  #dropUnlessBusy(scope: string, mark: KnownMark): void {
    if (this.#scopes.isBusy(scope)) this.#young.set(scope, mark)
    else this.#scopes.dropped(scope, mark)
  }

  /** Forgets all marks, without calling `dropped`. */
  clear(): void {
    for (const marks of [this.#young, this.#old, this.#warm]) marks.clear()
    this.#kept = 0
  }

  *entries(): Iterable<[string, KnownMark]> {
    yield* this.#young
    yield* this.#old
    for (const [scope, { mark }] of this.#warm) yield [scope, mark]
  }
}
