import type { Token } from '../base/token.ts'

/** What is known of a scope, in memory. */
export interface KnownMark {
  /** The mark, or a lower one if another replica has raised it since. */
  readonly token: Token
  /** The others know that this replica may have writes under way here. */
  present: boolean
  /**
   * This replica is present with this very token, and nothing older is under way at others. So writes
   * with this token are admitted without asking.
   */
  isClear: boolean
  /** A route that takes each token once has admitted a write of this one. */
  spent: boolean
  /** Who has spent the token, or will, if it was this replica. */
  spentBy: string | undefined
}

/**
 * The marks used last, `limit` at the most. There are two maps and no linked list: once the young
 * one is full, it becomes the old one. A mark that is not asked for until that happens again is
 * dropped, unless `isUsed` says that it must stay.
 */
export class MarkCache {
  #young = new Map<string, KnownMark>()
  #old = new Map<string, KnownMark>()
  readonly #half: number
  /** How many marks the last rotation had to keep. They do not count, or every new mark would rotate. */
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
