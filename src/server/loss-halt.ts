/**
 * Halts a shared store that has gone back while this replica was stopped. Replicas without a history
 * learn of a loss only from the store, and their writes and grants would hide it.
 *
 * The history alone may not halt a store: it also reports a loss on somebody else's store, or if it
 * has the entries of another proxy. So the replica saves its last commit with a raise, and halts only
 * a store that has the sealing key of that time and lacks that commit. A running replica would have
 * halted that store too (`core/fence/replica/halt.ts`).
 */
import { randomBytes } from 'node:crypto'
import * as z from 'zod'
import type { Clock } from '../base/clock.ts'
import { showLine } from '../base/command.ts'
import type { Config } from '../config/config.ts'
import { NO_CHANGES, toCommit } from '../core/fence/replica/batch.ts'
import { MARKS_MISSING } from '../core/fence/replica/halt.ts'
import { isMarker } from '../core/store/metadata.ts'
import { ignoreStoreError, KEY_BYTES, type Commit, type SharedStore } from '../core/store/store.ts'
import { HistoryError, type History } from '../evidence/history/history.ts'
import { digestOf } from '../evidence/marks/key-changes.ts'
import { SavedState, stateNameOf } from '../evidence/marks/saved-state.ts'
import { refusesAfterLoss } from './loss-hold.ts'

interface Dependencies {
  readonly store: SharedStore
  readonly history: History
  readonly config: () => Config
  readonly clock: Clock
}

const SAVED_COMMIT = z.object({
  /** A digest of the store's sealing key. */
  key: z.string(),
  session: z.string(),
  number: z.string().regex(/^\d+$/),
  /** In ms since 1970. */
  at: z.int(),
})

type SavedCommit = z.infer<typeof SAVED_COMMIT>

/** Ends the name of a saved commit. That of another address is as good a proof. */
const SUFFIX = ' last commit'

/** A crash loses the commits of this period, as it does the entries of the history. */
const SAVE_EVERY_MS = 1_000

/** A store forgets an evicted session after 30 days, and then seems to have lost its commits. */
const REMEMBERED_MS = 28 * 24 * 3_600_000

export class LossHalt {
  readonly #dependencies: Dependencies
  readonly #saved: SavedState<SavedCommit>
  /** The commit that an earlier run has saved. */
  #earlier: { readonly commit: SavedCommit | undefined } | undefined
  #isJudged = false
  #key: { readonly session: string; readonly digest: string } | undefined
  #unsaved: Commit | undefined
  #isSaving = false
  #isStopped = false
  #cancelPause: (() => void) | undefined

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies
    const name = `${stateNameOf(dependencies.config())}${SUFFIX}`
    this.#saved = new SavedState(dependencies.history, name, SAVED_COMMIT)
  }

  /**
   * Call it while the history shows a loss, or a possible one. Rejects if the store or the history
   * fails, and can then be called again.
   */
  async haltIfRolledBack(): Promise<void> {
    const { store, config } = this.#dependencies
    if (this.#isJudged || !refusesAfterLoss(config())) return
    const earlier = await this.#loadEarlier()
    if (earlier !== undefined && (await hasLost(store, earlier)))
      await store.halt(showLine(MARKS_MISSING))
    this.#isJudged = true
  }

  /** Call it with each acknowledged commit that has a raise. */
  raised(commit: Commit): void {
    this.#unsaved = commit
    if (!this.#isSaving) void this.#saveAndPause()
  }

  /** Call it before the history closes. */
  stop(): void {
    this.#isStopped = true
    this.#cancelPause?.()
    this.#save()
  }

  async #loadEarlier(): Promise<SavedCommit | undefined> {
    const commit = this.#earlier === undefined ? await this.#saved.load(SUFFIX) : undefined
    return (this.#earlier ??= { commit }).commit
  }

  async #saveAndPause(): Promise<void> {
    const { store, history, clock } = this.#dependencies
    const session = this.#unsaved?.session
    this.#isSaving = session !== undefined && history.records !== undefined && !this.#isStopped
    if (session === undefined || !this.#isSaving) return
    try {
      await this.#loadEarlier()
      if (this.#key?.session !== session)
        this.#key = { session, digest: digestOf(await store.sealingKey(randomBytes(KEY_BYTES))) }
      this.#save()
    } catch (error) {
      if (!(error instanceof HistoryError)) ignoreStoreError(error)
    }
    if (!this.#isStopped)
      this.#cancelPause = clock.after(SAVE_EVERY_MS, () => void this.#saveAndPause())
  }

  #save(): void {
    const [commit, key] = [this.#unsaved, this.#key]
    if (commit === undefined || commit.session !== key?.session) return
    const { session, number } = commit
    this.#saved.save({ key: key.digest, session, number: String(number), at: Date.now() })
    this.#unsaved = undefined
  }
}

/** Whether `store` is the one that has acknowledged the commit, and now lacks it. */
async function hasLost(store: SharedStore, saved: SavedCommit): Promise<boolean> {
  const { key, session, at } = saved
  const number = BigInt(saved.number)
  const { sealingKey, sessions, isHalted } = await store.inspect()
  if (sealingKey === undefined || digestOf(sealingKey) !== key) return false
  // A halt could undo a resume that is about to end. A migration copies the key, but no sessions.
  if (isHalted || sessions.some(isMarker)) return false
  const listed = sessions.find((one) => one.session === session)
  if (listed !== undefined && listed.number >= number) return false
  // The read may come from an outdated standby, and does not tell an evicted session from an
  // unknown one. So a commit decides. No store applies it, because it repeats its number.
  const again = { session, number, acknowledged: number, evicts: [], ...toCommit(NO_CHANGES) }
  const { refused } = await store.commit(again)
  const mayBeForgotten = listed === undefined && Date.now() - at >= REMEMBERED_MS
  return refused === 'lost-and-evicted' || (refused === 'lost' && !mayBeForgotten)
}
