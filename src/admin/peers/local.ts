import { resultWithin, within, type Clock } from '../../base/clock.ts'
import {
  HistoryError,
  SlowHistoryError,
  type History,
  type HistoryEntry,
  type HistoryQuery,
} from '../../diagnostics/history/history.ts'
import type { ReplicaReport } from '../../diagnostics/findings/evidence.ts'
import type { Overrides, OverrideRequest } from '../overrides.ts'
import type { Live, LiveScopes, Search } from './live.ts'
import type { Problem, Raised } from '../../diagnostics/views.ts'

/**
 * The operations that a replica offers to its own admin API and to other replicas. All arguments and results are
 * JSON values.
 */
export interface Replies {
  /** Scopes that are in its memory. */
  find(search: Search): string[]
  read(scopes: readonly string[]): Live[]
  history(query: HistoryQuery): Promise<HistoryEntry[]>
  /** The newest entries of several scopes. Returns a partial result after a short timeout. */
  recall(what: {
    readonly scopes: readonly string[]
    readonly limit: number
  }): Promise<HistoryEntry[]>
  /** Its records, and what is wrong with it. */
  report(nothing: undefined): Promise<ReplicaReport>
  /** Does not forward the request to the leader. */
  override(request: OverrideRequest): Promise<Raised | Problem>
}

/** The history's disk may hang. This must be shorter than the response timeout of other replicas. */
const HISTORY_WITHIN_MS = 800
const RECALL_WITHIN_MS = 500

export class Local implements Replies {
  readonly report: () => Promise<ReplicaReport>
  readonly #scopes: LiveScopes
  readonly #history: History
  readonly #overrides: Overrides
  readonly #clock: Clock

  constructor(
    scopes: LiveScopes,
    history: History,
    overrides: Overrides,
    report: () => Promise<ReplicaReport>,
    clock: Clock,
  ) {
    this.report = report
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
    const finding = this.#history.find(query)
    const found = await resultWithin(this.#clock, HISTORY_WITHIN_MS, finding, undefined)
    if (found === undefined) throw new SlowHistoryError(SLOW)
    return found
  }

  async recall({ scopes, limit }: Parameters<Replies['recall']>[0]): Promise<HistoryEntry[]> {
    const found: HistoryEntry[] = []
    const findAll = async () => {
      // Sequential, because the history limits concurrent searches.
      for (const scope of scopes) found.push(...(await this.#history.find({ scope, limit })))
    }
    const finding = findAll().catch((error: unknown) => {
      if (!(error instanceof HistoryError)) throw error
    })
    await within(this.#clock, RECALL_WITHIN_MS, finding)
    return [...found]
  }

  override(request: OverrideRequest): Promise<Raised | Problem> {
    return this.#overrides.override(request)
  }
}

const SLOW = 'the history does not respond in time; query one scope or a shorter period'
