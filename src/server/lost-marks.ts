/** Compares the store with the history, which outlives a deleted or replaced store. */
import { createHash, randomBytes } from 'node:crypto'
import * as z from 'zod'
import type { Conditions } from '../base/conditions.ts'
import { formatToken, parseToken, splitToken, type Token } from '../base/token.ts'
import type { Config } from '../config/config.ts'
import { impliedMark } from '../store/maintenance.ts'
import { KEY_BYTES, type Store } from '../store/store.ts'
import type { History, HistoryEntry, HistoryQuery } from '../telemetry/history/history.ts'
import type { Recorder } from '../telemetry/records/recorder.ts'
import { NIGHTLY_MS } from '../telemetry/records/types.ts'
import { SavedState } from './saved-state.ts'

export interface LostMarksDependencies {
  readonly store: Store
  readonly history: History
  readonly recorder: Pick<Recorder, 'lostMarks'>
  readonly conditions: Conditions
  readonly config: () => Config
}

/** A scope, and the token that its mark must reach. */
interface Expected {
  readonly scope: string
  readonly token: Token
}

/** The token of such an entry was the mark at its time. */
export const OF_MARKS = [
  'takeover',
  'lease_granted',
  'write',
  'raised_by_hand',
  'reset_by_hand',
] as const

/** Such an entry follows a commit. */
const OF_COMMITS = ['takeover', 'lease_granted', 'raised_by_hand'] as const

const ENTRIES = 1_000

/** How many of the most recently used scopes are compared. */
export const COMPARED_SCOPES = 200

/** With a shared store, each `status` reads this many marks. */
const SAMPLED_SCOPES = 20

/** A digest of the store's sealing key, and since when the tokens of earlier keys cannot pass. */
const SEALING_KEY = z.object({ digest: z.string(), since: z.int().min(0) })

/** Whether only the tokens that this store has sealed for a scope can pass in it. */
export function hasOnlySealedTokens({ leases, legacy }: Config): boolean {
  return leases !== undefined && !legacy.includes('bare-tokens')
}

/** Times are ms since 1970. One call at a time. The methods reject if the store or the history fails. */
export class LostMarksCheck {
  readonly #dependencies: LostMarksDependencies
  readonly #key: SavedState<z.infer<typeof SEALING_KEY>>
  readonly #startedAt = Date.now()
  #isCompared = false
  /** The scopes whose marks are still too low. Undefined until the history has been read. */
  #lost: readonly Expected[] | undefined

  constructor(dependencies: LostMarksDependencies) {
    this.#dependencies = dependencies
    this.#key = new SavedState(dependencies.history, 'sealing key', SEALING_KEY)
  }

  /** The first call compares an SQLite store with the history. Later calls end the finding once its remedy is applied. */
  async check(): Promise<void> {
    if (this.#isCompared || this.#dependencies.config().store.type !== 'sqlite') {
      await this.#recheck()
      return
    }
    const since = await this.#findRestore(this.#startedAt)
    await this.#compare(since, this.#startedAt, (query) => this.#findLost(query, COMPARED_SCOPES))
    this.#isCompared = true
  }

  /** For a shared store. Only a missing mark counts, because a reset is in the history of only one replica. */
  async compareSample(): Promise<void> {
    await this.#compare(0, Date.now(), (query) =>
      this.#findLost({ ...query, events: OF_COMMITS, limit: SAMPLED_SCOPES }, SAMPLED_SCOPES, true),
    )
  }

  stop(): void {
    this.#key.keep()
  }

  async #recheck(): Promise<void> {
    const known = this.#dependencies.recorder.lostMarks
    const lost = this.#lost
    if (known === undefined || lost === undefined || Date.now() - known.at > NIGHTLY_MS) return
    const left = await this.#tooLow(lost)
    if (left.length < lost.length) this.#publish(known.at, left)
  }

  async #compare(
    since: number,
    now: number,
    findNew: (query: HistoryQuery) => Promise<Expected[]>,
  ): Promise<void> {
    const { recorder, conditions } = this.#dependencies
    const known = recorder.lostMarks
    const query = { events: OF_MARKS, since, before: now, limit: ENTRIES }
    // The entries from before a known loss would report it again.
    const lost = await findNew({ ...query, since: Math.max(since, known?.at ?? 0) })
    if (lost.length > 0) {
      this.#publish(now, lost)
      conditions.log.warn(
        { event: 'store_warning', scope: lost[0]?.scope },
        'the history knows higher tokens than the store, and no reset or prune explains that: marks were lost, so stale tokens can pass again; restore the store, or raise the generation of the tokens',
      )
    } else if (known !== undefined && this.#lost === undefined) {
      this.#publish(known.at, await this.#findLost({ ...query, before: known.at }, COMPARED_SCOPES))
    }
  }

  #publish(at: number, lost: readonly Expected[]): void {
    const [first] = (this.#lost = lost)
    this.#dependencies.recorder.lostMarks = first && {
      at,
      scopes: lost.length,
      scope: first.scope,
      token: formatToken(first.token),
    }
  }

  async #findLost(query: HistoryQuery, most: number, onlyMissing = false): Promise<Expected[]> {
    const entries = await this.#dependencies.history.find(query)
    return this.#tooLow(newestTokens(entries).slice(0, most), onlyMissing)
  }

  async #tooLow(expected: readonly Expected[], onlyMissing = false): Promise<Expected[]> {
    const { store } = this.#dependencies
    if (expected.length === 0) return []
    const rows = await Promise.all(expected.map(({ scope }) => store.read(scope)))
    // Read last, so that it covers every mark that was pruned meanwhile.
    const floors = await store.maintenance.status()
    const lost = expected.filter(({ token }, i) => {
      const mark = rows[i]?.mark
      if (mark !== undefined) return !onlyMissing && mark < token
      const implied = impliedMark(token, floors)
      return implied === undefined || implied < token
    })
    return lost.length > 0 && (await this.#hasNewGeneration(lost)) ? [] : lost
  }

  /** Whether the workers have moved on from the one generation of these tokens, as the manual says after a loss. */
  async #hasNewGeneration(lost: readonly Expected[]): Promise<boolean> {
    const newest = await this.#dependencies.history.find({ events: OF_MARKS, limit: 1 })
    const generationOf = ({ token }: Expected) => splitToken(token).generation
    const [current] = newestTokens(newest).map(generationOf)
    const [old = 0n, ...others] = new Set(lost.map(generationOf))
    return current !== undefined && others.length === 0 && current > old
  }

  /**
   * The time of the last start on a restored store, or 0. A restore replaces the sealing key, so no sealed token from
   * before it can pass. A store without marks has a new key too, but nobody has restored it.
   */
  async #findRestore(now: number): Promise<number> {
    const { store, config } = this.#dependencies
    if (!hasOnlySealedTokens(config())) return 0
    const [saved, key] = await Promise.all([
      this.#key.load(),
      store.sealingKey(randomBytes(KEY_BYTES)),
    ])
    const digest = createHash('sha256').update(key).digest('base64url').slice(0, 12)
    const isRestored = saved !== undefined && saved.digest !== digest && (await store.count()) > 0
    const since = isRestored ? now : (saved?.since ?? 0)
    this.#key.save({ digest, since })
    return since
  }
}

/** Only the newest entry of a scope counts, so a reset explains all before it. */
function newestTokens(entries: readonly HistoryEntry[]): Expected[] {
  const tokens = new Map<string, Token>()
  for (const { scope, token: text = '' } of entries) {
    const token = parseToken(text)
    if (scope !== undefined && token !== undefined && !tokens.has(scope)) tokens.set(scope, token)
  }
  return [...tokens].map(([scope, token]) => ({ scope, token }))
}
