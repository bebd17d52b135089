/**
 * Chooses the issue floor for `prune --below`. Whichever floor is chosen, no stale write is
 * admitted. But a floor that is too high locks owners out permanently, so the operator's token is
 * only one of several upper limits:
 *
 * - The floor is below the operator's token. Otherwise an owner that has held its lock for a long
 *   time, and has yet to write, is refused.
 * - It is no higher than the highest old mark below that token, so that a typo locks nobody out.
 * - It is below every token that was used within the period, in the whole store. Otherwise a
 *   long-lived leader cannot begin new scopes.
 * - There is none unless a scope got its first mark within the period. Otherwise, with a counter
 *   for each scope, every new job is refused.
 *
 * Marks that rose, presences and the histories show which tokens were used. A history can lose
 * entries, so the operator's token remains the only complete limit. The histories are read again
 * every five seconds, and a presence outlasts its write by more than that. So an owner that writes
 * during a prune keeps its mark, although the floor cannot be lowered for it any more.
 */
import { formatToken, highest, type Token } from '../model/token.ts'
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

/**
 * Both methods take a time in ms since 1970. They fail with a `StoreError` if any history cannot be
 * read.
 */
export interface Histories {
  /** Yields the uses that are recorded in the histories of all replicas, in pages. */
  usesSince(since: number): AsyncIterable<readonly RecordedUse[]>
  /** Returns a warning for each history that may lack some uses. */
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

/**
 * How often the second pass reads the histories again. A presence outlasts its write by more than
 * this interval, so a write during a prune shows as a presence or in a history.
 */
const REREAD_MS = 5_000

/**
 * Each new read of the histories overlaps the previous one by this much, because other replicas
 * timestamp their entries with their own clocks.
 */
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

  /**
   * The chosen floor, or undefined if no mark can be deleted. After the first pass, it can only
   * fall.
   */
  get floor(): Token | undefined {
    if (this.#highestOld === undefined || this.#limit === 0n) return undefined
    return this.#highestOld < this.#limit ? this.#highestOld : ((this.#limit - 1n) as Token)
  }

  /**
   * Returns JSON values for the progress report. `limitedBy` is the lowest token in use, or null if
   * none is below the operator's token. `warnings` describes the gaps in the histories.
   */
  describe() {
    const use = this.#limitedBy
    const limitedBy = use === undefined ? null : { scope: use.scope, token: formatToken(use.token) }
    return { limitedBy, warnings: this.#gaps }
  }

  /**
   * Reads the histories, and all marks of the store. Yields how many marks it has read. Rejects
   * with a `StoreError`.
   */
  async *firstPass(store: Maintenance, floors: Floors): AsyncGenerator<number> {
    const { since } = this.#request
    this.#gaps = await this.#histories.gapsSince(since)
    let hasFirstMark = false
    for await (const uses of this.#readHistories(since)) {
      hasFirstMark ||= uses.some((use) => isFirstMark(use, floors))
      yield 0
    }
    // Without a first mark, the tokens of new scopes are unknown. The lock service may have a
    // counter for each scope, and give the next scope the token 1.
    if (!hasFirstMark) throw new StoreError([NO_FIRST_MARK, ...this.#gaps].join('; '))
    let scanned = 0
    for await (const page of store.scan('')) {
      await this.#readMarks(store, page)
      yield (scanned += page.length)
    }
    await this.#readNewUses()
  }

  /**
   * Reads the histories again if that is due, because an owner may have written since the first
   * pass. Call it before each page of the second pass. Rejects with a `StoreError`.
   */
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
    // Presences limit the floor too, because a history lacks the writes that are still in flight,
    // and drops entries in a flood. Marks that a lease issued are skipped: a lease from before
    // leases were turned off never ends, and would limit every floor.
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

  /** Lowers the limit to the lowest token in each page of uses, and then yields the page. */
  async *#readHistories(since: number): AsyncGenerator<readonly RecordedUse[]> {
    this.#readAt = Date.now()
    for await (const uses of this.#histories.usesSince(since)) {
      for (const use of uses) this.#limitTo(use)
      yield uses
    }
  }
}

/**
 * Whether the use gave a scope its first mark, above the issue floor. After `store resume`, such a
 * use reports the floor of the resume as the previous mark.
 */
function isFirstMark({ token, from }: RecordedUse, { floor, issueFloor }: Floors): boolean {
  return (from === null || from === (floor ?? null)) && token > (issueFloor ?? -1n)
}
