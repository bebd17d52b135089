/**
 * Tracks low marks in a shared store that a `reset` may have caused. A reset appears only in the
 * history of the machine on which it ran. The store also shows a reset, but only until the next
 * takeover, so each replica remembers what it has seen there.
 */
import * as z from 'zod'
import { NIGHTLY_MS } from '../../base/duration.ts'
import { formatToken, parseToken } from '../../model/token.ts'
import { isByHand } from '../../core/store/metadata.ts'
import type { MarkRow, Store } from '../../core/store/store.ts'
import type { History } from '../history/history.ts'
import { findTooLow, type Expected } from './low-marks.ts'
import { SavedState } from './saved-state.ts'

/**
 * A mark in a shared store that is below a token in a replica's history. A reset may explain that.
 */
export interface PossibleLoss {
  readonly scope: string
  readonly token: string
  /** When a higher token was last the mark, in ms since 1970. */
  readonly usedAt: number
  /** When the replica noticed it. */
  readonly at: number
}

/** A scope whose stored mark is missing, or lower than a token in the history. */
export interface LowMark extends Expected {
  readonly stored: MarkRow | undefined
  /** When a higher token was last the mark, in ms since 1970. */
  readonly usedAt: number
  /** A lease was granted for a higher token. */
  readonly isBelowGrant: boolean
}

const time = z.int().min(0)

const LOWERED = z.array(
  z.object({
    scope: z.string(),
    token: z.string(),
    usedAt: time,
    at: time,
    /** The store has shown the reset. */
    isReset: z.boolean(),
  }),
)

type Lowered = z.infer<typeof LOWERED>

/**
 * Whether a reset could explain the low mark. A reset updates the mark's time, and never lowers the
 * mark below a lease's token. It deletes no mark, but a later prune can.
 */
export function mayBeReset({ stored, usedAt, isBelowGrant }: LowMark, isPruned: boolean): boolean {
  if (isBelowGrant) return false
  return stored === undefined ? isPruned : stored.raisedAt > usedAt
}

/** The methods reject if the store or the history fails. Call `load` first. */
export class PossibleResets {
  readonly #saved: SavedState<Lowered>
  #lowered: Lowered = []

  /** `name` tells apart the proxies that share a data directory. */
  constructor(history: History, name: string) {
    this.#saved = new SavedState(history, `${name} resets`, LOWERED)
  }

  async load(): Promise<void> {
    this.#lowered = (await this.#saved.load()) ?? []
  }

  /**
   * The low marks that were noticed in the last 26 hours, and for which the store showed no reset.
   */
  get unexplained(): PossibleLoss[] {
    return this.#lowered.filter(({ isReset, at }) => !isReset && Date.now() - at < NIGHTLY_MS)
  }

  /**
   * By scope: the time up to which its history entries have been evaluated. Later comparisons skip
   * those entries.
   */
  judgedUntil(): Map<string, number> {
    return new Map(this.#lowered.map(({ scope, usedAt }) => [scope, usedAt]))
  }

  /** Remembers the low marks, and returns those for which the store shows no reset. */
  add(low: readonly LowMark[], at: number): PossibleLoss[] {
    const added = low.map(({ scope, token, usedAt, stored }) => {
      return { scope, token: formatToken(token), usedAt, at, isReset: isByHand(stored?.raisedBy) }
    })
    this.#replace([...this.#lowered, ...added])
    return added.filter(({ isReset }) => !isReset)
  }

  /**
   * Forgets the scopes that are protected again, and those whose entries the history no longer
   * keeps.
   */
  async recheck(store: Store, keepMs: number): Promise<void> {
    const expected = this.unexplained.flatMap((loss) => {
      const token = parseToken(loss.token)
      return token === undefined ? [] : { scope: loss.scope, token, loss }
    })
    const ended = new Set(expected.map(({ loss }) => loss))
    for (const { loss } of await findTooLow(store, expected)) ended.delete(loss)
    const keptSince = Date.now() - keepMs
    this.#replace(this.#lowered.filter((one) => !ended.has(one) && one.at >= keptSince))
  }

  stop(): void {
    this.#saved.keep()
  }

  /**
   * A call either adds or removes items, never both, so the lengths show whether anything changed.
   */
  #replace(lowered: Lowered): void {
    if (lowered.length !== this.#lowered.length) this.#saved.save((this.#lowered = lowered))
  }
}
