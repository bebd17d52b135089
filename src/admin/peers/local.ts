import { within, type Clock } from '../../base/clock.ts'
import {
  HistoryError,
  type History,
  type HistoryEntry,
  type HistoryQuery,
} from '../../telemetry/history/history.ts'
import type { Overrides, OverrideRequest } from '../overrides.ts'
import type { Live, LiveScopes, Search } from './live.ts'
import type { Problem, Raised } from '../views.ts'

/**
 * What one replica can be asked: by the views that it makes itself, or by another replica. Everything that
 * goes in and comes out is as JSON has it.
 */
export interface Replies {
  /** Scopes that are in its memory. */
  find(search: Search): string[]
  read(scopes: readonly string[]): Live[]
  history(query: HistoryQuery): Promise<HistoryEntry[]>
  /** The newest entries of several scopes, as far as they can be found in a moment. */
  recall(what: {
    readonly scopes: readonly string[]
    readonly limit: number
  }): Promise<HistoryEntry[]>
  /** Does not pass it on if another replica decides. */
  override(order: OverrideRequest): Promise<Raised | Problem>
}

/** Nobody waits longer for the history, whose disk may hang. Other replicas would take more for silence. */
const HISTORY_WITHIN_MS = 800
const RECALL_WITHIN_MS = 500

export class Local implements Replies {
  readonly #scopes: LiveScopes
  readonly #history: History
  readonly #overrides: Overrides
  readonly #clock: Clock

  constructor(scopes: LiveScopes, history: History, overrides: Overrides, clock: Clock) {
    this.#scopes = scopes
    this.#history = history
    this.#overrides = overrides
    this.#clock = clock
  }

  find(search: Search): string[] {
    return this.#scopes.find(search)
  }

  read(scopes: readonly string[]): Live[] {
    return this.#scopes.read(scopes)
  }

  async history(query: HistoryQuery): Promise<HistoryEntry[]> {
    let found: HistoryEntry[] | undefined
    const finding = this.#history.find(query).then((entries) => void (found = entries))
    await within(this.#clock, HISTORY_WITHIN_MS, finding)
    if (found === undefined) throw new HistoryError(SLOW)
    return found
  }

  async recall({ scopes, limit }: Parameters<Replies['recall']>[0]): Promise<HistoryEntry[]> {
    const found: HistoryEntry[] = []
    const findAll = async () => {
      // One after the other, because the history takes only some searches at a time.
      for (const scope of scopes) found.push(...(await this.#history.find({ scope, limit })))
    }
    const finding = findAll().catch((error: unknown) => {
      if (!(error instanceof HistoryError)) throw error
    })
    await within(this.#clock, RECALL_WITHIN_MS, finding)
    return [...found]
  }

  override(order: OverrideRequest): Promise<Raised | Problem> {
    return this.#overrides.override(order)
  }
}

const SLOW = 'the history does not respond in time; query one scope or a shorter period'
