/**
 * Chooses the issue floor for `prune --below`. No floor lets a stale write land, but one that is too high locks owners
 * out for good. So the operator's token is only one of its limits. docs/contributing/pruning.md has the reasons.
 */
import { formatToken, highest, type Token } from '../base/token.ts'
import {
  PRUNE_BATCH,
  type Floors,
  type Maintenance,
  type StoredMark,
} from '../core/store/maintenance.ts'
import { batches } from '../core/store/pages.ts'
import { StoreError } from '../core/store/store.ts'

/** A token that was used in a scope. */
export interface Use {
  readonly scope: string
  readonly token: Token
}

export interface RecordedUse extends Use {
  /** If the use raised the mark: the previous mark, or null if the scope had none. */
  readonly from?: Token | null
}

/** Both methods take a time in ms since 1970. They fail with a `StoreError` if any history cannot be read. */
export interface Histories {
  /** Yields the uses that the histories of all replicas know, in pages. */
  usesSince(since: number): AsyncIterable<readonly RecordedUse[]>
  /** A sentence for each history that may lack some uses. */
  gapsSince(since: number): Promise<string[]>
}

export interface FloorRequest {
  readonly prefix: string
  /** The operator's token. */
  readonly below: Token
  /** When the period of `--unused-for` began, in ms since 1970. */
  readonly since: number
  /** The highest floor that leaves enough tokens below `token.max`. */
  readonly maxFloor: Token
}

/** Shorter than a presence outlasts its write. So one of the two shows every write during a prune. */
const REREAD_MS = 5_000

/** Other replicas date their entries by their own clocks. */
const CLOCK_SKEW_MS = 60_000

const NO_FIRST_MARK =
  'the histories show no scope that got its first mark within --unused-for and above the floor, so the tokens of new scopes are unknown. Nothing was deleted. Try again after a new scope has been written, or with a longer period'

export class FloorChoice {
  readonly #histories: Histories
  readonly #request: FloorRequest
  #limitedBy: Use | undefined
  #highestOld: Token | undefined
  #gaps: readonly string[] = []
  #readAt = -Infinity

  constructor(histories: Histories, request: FloorRequest) {
    this.#histories = histories
    this.#request = request
  }

  /** Undefined if no mark can be deleted. After the first pass, it can only fall. */
  get floor(): Token | undefined {
    if (this.#highestOld === undefined || this.#limit === 0n) return undefined
    return this.#highestOld < this.#limit ? this.#highestOld : ((this.#limit - 1n) as Token)
  }

  /** As JSON: the lowest token in use, unless the operator's is as low, and the gaps in the evidence. */
  describe() {
    const use = this.#limitedBy
    const limitedBy = use === undefined ? null : { scope: use.scope, token: formatToken(use.token) }
    return { limitedBy, warnings: this.#gaps }
  }

  /** Reads the histories, and all marks of the store. Yields how many marks it has read. Rejects with a `StoreError`. */
  async *firstPass(store: Maintenance, floors: Floors): AsyncGenerator<number> {
    const { since } = this.#request
    this.#gaps = await this.#histories.gapsSince(since)
    let hasFirstMark = false
    for await (const uses of this.#readHistories(since)) {
      hasFirstMark ||= uses.some((use) => isFirstMark(use, floors))
      yield 0
    }
    // Without one, the source may have a counter for each scope, and give the next scope the token 1.
    if (!hasFirstMark) throw new StoreError([NO_FIRST_MARK, ...this.#gaps].join('; '))
    let scanned = 0
    for await (const page of store.scan('')) {
      await this.#readMarks(store, page)
      yield (scanned += page.length)
    }
    await this.#readNewUses()
  }

  /** Call it before each page of the second pass: an owner may have written since the first pass. Rejects with a `StoreError`. */
  async update(): Promise<void> {
    if (Math.abs(Date.now() - this.#readAt) >= REREAD_MS) await this.#readNewUses()
  }

  /** The floor stays below this token. */
  get #limit(): Token {
    return this.#limitedBy?.token ?? this.#request.below
  }

  #limitTo(use: Use): void {
    if (use.token < this.#limit) this.#limitedBy = use
  }

  async #readMarks(store: Maintenance, page: readonly StoredMark[]): Promise<void> {
    const { prefix, since, maxFloor } = this.#request
    for (const { scope, mark, raisedAt } of page) {
      if (raisedAt > since) this.#limitTo({ scope, token: mark })
    }
    // A history lacks the writes that are still open, and drops entries in a flood. A presence shows both. But a lease
    // from before leases were turned off never ends, and would limit every floor.
    const external = page.filter(({ mark, lastGrant }) => mark < this.#limit && mark !== lastGrant)
    for (const batch of batches(external, PRUNE_BATCH)) {
      const unused = new Set((await store.unused(batch)).map(({ scope }) => scope))
      for (const { scope, mark } of batch) {
        if (!unused.has(scope)) this.#limitTo({ scope, token: mark })
      }
    }
    const old = page.filter(
      ({ scope, mark }) => scope.startsWith(prefix) && mark < this.#limit && mark <= maxFloor,
    )
    this.#highestOld = highest(this.#highestOld, ...old.map(({ mark }) => mark))
  }

  async #readNewUses(): Promise<void> {
    const pages = this.#readHistories(Math.max(this.#request.since, this.#readAt - CLOCK_SKEW_MS))
    while ((await pages.next()).done !== true);
  }

  /** Yields each page after it has applied its limits. */
  async *#readHistories(since: number): AsyncGenerator<readonly RecordedUse[]> {
    this.#readAt = Date.now()
    for await (const uses of this.#histories.usesSince(since)) {
      for (const use of uses) this.#limitTo(use)
      yield uses
    }
  }
}

/** After `store resume`, a scope without a mark reports the floor of the resume as its previous one. */
function isFirstMark({ token, from }: RecordedUse, { floor, issueFloor }: Floors): boolean {
  return (from === null || from === (floor ?? null)) && token > (issueFloor ?? -1n)
}
