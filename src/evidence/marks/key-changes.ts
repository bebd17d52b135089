/**
 * Detects that the sealing key of an SQLite store has changed since the last start. Tokens that
 * were sealed with the earlier key cannot pass.
 *
 * A migration copies the key, so the first key of a shared store is judged in the same way. Later
 * ones explain nothing, because only a resume replaces the key there, and it also sets a floor.
 */
import { createHash, randomBytes } from 'node:crypto'
import * as z from 'zod'
import { NIGHTLY_MS } from '../../base/duration.ts'
import { isMarker } from '../../core/store/metadata.ts'
import { KEY_BYTES, type SharedStore, type Store } from '../../core/store/store.ts'
import type { History } from '../history/history.ts'
import { SavedState } from './saved-state.ts'

/** Times are ms since 1970. */
const KEY = z.object({
  digest: z.string(),
  /** When the proxy last started on a restored store. */
  since: z.int().min(0),
  /** When the proxy last started with a new key. */
  changedAt: z.int().min(0).default(0),
})

const SEALING_KEY = KEY.extend({
  /** Newest first. Each returns with its store or a plain copy, and its tokens then pass again. */
  earlier: z.array(KEY).default([]),
  /** Whether the key was last seen in a shared store. */
  isShared: z.boolean().default(false),
})

type SealingKey = z.infer<typeof SEALING_KEY>

const KEPT_KEYS = 100

export class KeyChanges {
  readonly #store: Store
  readonly #isShared: boolean
  readonly #saved: SavedState<SealingKey>
  #key: SealingKey | undefined

  constructor(store: Store, history: History, isShared: boolean) {
    this.#store = store
    this.#isShared = isShared
    this.#saved = new SavedState(history, 'sealing key', SEALING_KEY)
  }

  /**
   * Tokens from before this time were sealed with another key, so they need no marks. After a
   * restore, the time advances at once. An empty store also has a new key, but nobody restored it.
   * So the time advances only after 26 hours, and the loss is reported until then.
   */
  get since(): number {
    if (this.#key === undefined) return 0
    const { since, changedAt } = this.#key
    return Date.now() - changedAt < NIGHTLY_MS ? since : Math.max(since, changedAt)
  }

  /** Does nothing once it has judged the key. Rejects if the store or the history fails. */
  async check(startedAt: number): Promise<void> {
    if (this.#key !== undefined) return
    const isShared = this.#isShared
    const saved = await this.#saved.load()
    if (isShared && saved === undefined) return
    const key = await this.#readKey()
    if (key === undefined) return
    const digest = digestOf(key)
    const before: SealingKey = saved ?? { digest, since: 0, changedAt: 0, earlier: [], isShared }
    const { earlier: older, isShared: wasShared, ...last } = before
    const seen = [last, ...older]
    const known = seen.find((one) => one.digest === digest)
    const earlier = seen.filter((one) => one !== known).slice(0, KEPT_KEYS)
    if (known !== undefined) this.#key = { ...known, earlier, isShared }
    else if (isShared && wasShared) return
    else {
      const isRestored = (await this.#store.list('', undefined, 1)).length > 0
      // A migration may still fill it.
      if (isShared && !isRestored) return
      const since = isRestored ? startedAt : before.since
      this.#key = { digest, since, changedAt: startedAt, earlier, isShared }
    }
    this.#saved.save(this.#key)
  }

  /** Creates no key in a shared store, because a migration would keep that one. */
  async #readKey(): Promise<Buffer | undefined> {
    if (!this.#isShared) return this.#store.sealingKey(randomBytes(KEY_BYTES))
    const { sealingKey, sessions } = await (this.#store as SharedStore).inspect()
    return sessions.some(isMarker) ? undefined : sealingKey
  }

  stop(): void {
    this.#saved.keep()
  }
}

/** Identifies a sealing key in the history, which must not hold the key itself. */
export function digestOf(key: Buffer): string {
  return createHash('sha256').update(key).digest('base64url').slice(0, 12)
}
