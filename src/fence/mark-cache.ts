import type { Token } from '../base/token.ts'

/** The cached state of a scope. */
export interface KnownMark {
  /** The mark, or a lower one if another replica has raised it since. */
  readonly token: Token
  /** The store has this replica's presence in the scope. */
  present: boolean
  /**
   * This replica is present with `token`, and no other replica has older writes. So writes with `token`
   * are admitted without a commit.
   */
  isClear: boolean
  /** A `repeat: once` route has admitted a write with `token`. */
  spent: boolean
  /** The spender id, if this replica has spent the token or is about to. */
  spentBy: string | undefined
}

/**
 * An approximate LRU cache of `limit` marks, in two generations. When the young map is full, it becomes
 * the old one. A mark that is not read before the next rotation is dropped, unless `isUsed` returns
 * true for it.
 */
export class MarkCache {
  #young = new Map<string, KnownMark>()
  #old = new Map<string, KnownMark>()
  readonly #half: number
  /** How many marks the last rotation kept. If they counted, every new mark could cause a rotation. */
  #kept = 0
  readonly #isUsed: (scope: string, mark: KnownMark) => boolean

  constructor(limit: number, isUsed: (scope: string, mark: KnownMark) => boolean) {
    this.#half = limit / 2
    this.#isUsed = isUsed
  }

  get isEmpty(): boolean {
    return this.#young.size + this.#old.size === 0
  }

  get(scope: string): KnownMark | undefined {
    const young = this.#young.get(scope)
    if (young !== undefined) return young
    const old = this.#old.get(scope)
    return old === undefined ? undefined : this.set(scope, old)
  }

  set(scope: string, mark: KnownMark): KnownMark {
    if (this.#young.size >= this.#half + this.#kept && !this.#young.has(scope)) this.rotate()
    this.#young.set(scope, mark)
    return mark
  }

  rotate(): void {
    const dropped = this.#old
    const young = this.#young
    this.#old = young
    this.#young = new Map()
    for (const [scope, mark] of dropped) {
      if (!young.has(scope) && this.#isUsed(scope, mark)) this.#young.set(scope, mark)
    }
    this.#kept = this.#young.size
  }

  *entries(): Iterable<[string, KnownMark]> {
    yield* this.#young
    for (const entry of this.#old) if (!this.#young.has(entry[0])) yield entry
  }
}
