/**
 * Low marks in a shared store that a reset may have caused. Only the history of the machine on which `reset` ran has
 * its entry. The store shows a reset too, but only until the next takeover, so each replica remembers what it has seen.
 */
import * as z from 'zod'
import type { PossibleLoss } from '../findings/evidence.ts'
import { NIGHTLY_MS } from '../../base/duration.ts'
import { formatToken, parseToken } from '../../base/token.ts'
import { isByHand } from '../../core/store/metadata.ts'
import type { MarkRow, Store } from '../../core/store/store.ts'
import type { History } from '../history/history.ts'
import { findTooLow, type Expected } from './low-marks.ts'
import { SavedState } from './saved-state.ts'

/** What the history has about a scope, above its stored mark. */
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

/** A reset renews the time of a mark, and never goes below a lease. It deletes no mark, but a later prune can. */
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

  /** Those that were noticed within 26 hours, and for which the store has shown no reset. */
  get unexplained(): PossibleLoss[] {
    return this.#lowered.filter(({ isReset, at }) => !isReset && Date.now() - at < NIGHTLY_MS)
  }

  /** By scope: the entries until this time have been judged, and count no more. */
  judgedUntil(): Map<string, number> {
    return new Map(this.#lowered.map(({ scope, usedAt }) => [scope, usedAt]))
  }

  /** Returns those for which the store shows no reset. */
  add(low: readonly LowMark[], at: number): PossibleLoss[] {
    const added = low.map(({ scope, token, usedAt, stored }) => {
      return { scope, token: formatToken(token), usedAt, at, isReset: isByHand(stored?.raisedBy) }
    })
    this.#replace([...this.#lowered, ...added])
    return added.filter(({ isReset }) => !isReset)
  }

  /** Drops the scopes that are protected again, and those whose entries the history no longer keeps. */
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

  /** `lowered` has only more items, or only fewer. */
  #replace(lowered: Lowered): void {
    if (lowered.length !== this.#lowered.length) this.#saved.save((this.#lowered = lowered))
  }
}
