import { monotonicClock, within } from '../../base/clock.ts'
import type { Token } from '../../base/token.ts'
import {
  DiskError,
  StoreError,
  type Commit,
  type Committed,
  type EmbeddedStore,
  type LeaseRow,
  type MarkRow,
  type Refused,
  type StoreEvents,
} from '../store.ts'

/**
 * How long an opening may take before the proxy starts without the store. A store of a million scopes takes
 * less than a second.
 */
const OPENS_WITHIN_MS = 10_000

/** When to try again after the disk has failed. */
const TRY_AGAIN_MS = 1_000

const SILENT = 'the disk of the store does not answer; look at the disk and at the kernel log'

/** What an operator is told of a store that has just been made. */
export const IS_NEW =
  'a new store was created, without marks. If there was a store before, its marks are lost'

interface Opened extends EmbeddedStore {
  readonly created: boolean
}

/**
 * Opens a store, or, if its disk does not work now, stands for it until it does. Reads need no store, so they do
 * not have to wait until somebody mends a disk. Every call fails meanwhile and says why, so nothing is admitted.
 *
 * `open` rejects with a `DiskError` if another attempt may succeed. After any other error nobody can go on: before
 * this returns, it rejects with that; later, the store dies.
 */
export async function openOrWait<E extends Opened>(
  open: () => Promise<E>,
  events: StoreEvents,
): Promise<E | DeferredStore> {
  let store: E | undefined
  let problem = new StoreError(SILENT)
  const opening = open()
  const opened = opening.then(
    (it) => void (store = it),
    (error: unknown) => {
      if (!(error instanceof DiskError)) throw error
      problem = error
    },
  )
  await within(monotonicClock, OPENS_WITHIN_MS, opened)
  return store ?? new DeferredStore(opening, open, problem, events)
}

export class DeferredStore implements EmbeddedStore {
  readonly maxRaises = 1000
  readonly #open: () => Promise<Opened>
  readonly #events: StoreEvents
  #store: EmbeddedStore | undefined
  /** Why there is no engine. */
  #problem: StoreError
  #notify: () => void = () => undefined
  #isClosed = false

  constructor(
    opening: Promise<Opened>,
    open: () => Promise<Opened>,
    problem: StoreError,
    events: StoreEvents,
  ) {
    this.#open = open
    this.#problem = problem
    this.#events = events
    void this.#follow(opening)
  }

  async #follow(opening: Promise<Opened>): Promise<void> {
    try {
      const store = await opening
      if (this.#isClosed) {
        await store.close()
        return
      }
      if (store.created) this.#events.warned(IS_NEW)
      store.listen(() => this.#notify())
      this.#store = store
      this.#notify()
    } catch (error) {
      if (!(error instanceof StoreError)) throw error
      if (this.#isClosed) return
      this.#problem = error
      if (!(error instanceof DiskError)) this.#events.died(error)
      else
        monotonicClock.after(TRY_AGAIN_MS, () => this.#isClosed || void this.#follow(this.#open()))
    }
  }

  listen(notify: () => void): void {
    this.#notify = notify
  }

  commit(commit: Commit): Promise<Committed | Refused> {
    return this.#ask((store) => store.commit(commit))
  }

  read(scope: string): Promise<MarkRow | undefined> {
    return this.#ask((store) => store.read(scope))
  }

  list(prefix: string, after: string | undefined, limit: number): Promise<MarkRow[]> {
    return this.#ask((store) => store.list(prefix, after, limit))
  }

  leases(after: string | undefined, limit: number): Promise<LeaseRow[]> {
    return this.#ask((store) => store.leases(after, limit))
  }

  lease(scope: string): Promise<LeaseRow | undefined> {
    return this.#ask((store) => store.lease(scope))
  }

  sealingKey(fresh: Buffer): Promise<Buffer> {
    return this.#ask((store) => store.sealingKey(fresh))
  }

  importedKey(scope: string, token: Token): Buffer | undefined {
    return this.#store?.importedKey?.(scope, token)
  }

  count(): Promise<number> {
    return this.#ask((store) => store.count())
  }

  backup(path: string): Promise<void> {
    return this.#ask((store) => store.backup(path))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    // An opening that hangs may hang for ever.
    await this.#store?.close()
  }

  #ask<T>(question: (store: EmbeddedStore) => Promise<T>): Promise<T> {
    return this.#store === undefined ? Promise.reject(this.#problem) : question(this.#store)
  }
}
