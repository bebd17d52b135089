import { monotonicClock, within } from '../../base/clock.ts'
import type { Token } from '../../base/token.ts'
import {
  DiskError,
  StoreError,
  type Commit,
  type Committed,
  type EmbeddedEngine,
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

interface Opened extends EmbeddedEngine {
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
): Promise<E | LateEngine> {
  let engine: E | undefined
  let trouble = new StoreError(SILENT)
  const opening = open()
  const opened = opening.then(
    (it) => void (engine = it),
    (error: unknown) => {
      if (!(error instanceof DiskError)) throw error
      trouble = error
    },
  )
  await within(monotonicClock, OPENS_WITHIN_MS, opened)
  return engine ?? new LateEngine(opening, open, trouble, events)
}

export class LateEngine implements EmbeddedEngine {
  readonly maxRaises = 1000
  readonly #open: () => Promise<Opened>
  readonly #events: StoreEvents
  #engine: EmbeddedEngine | undefined
  /** Why there is no engine. */
  #trouble: StoreError
  #ring: () => void = () => undefined
  #isClosed = false

  constructor(
    opening: Promise<Opened>,
    open: () => Promise<Opened>,
    trouble: StoreError,
    events: StoreEvents,
  ) {
    this.#open = open
    this.#trouble = trouble
    this.#events = events
    void this.#follow(opening)
  }

  async #follow(opening: Promise<Opened>): Promise<void> {
    try {
      const engine = await opening
      if (this.#isClosed) {
        await engine.close()
        return
      }
      if (engine.created) this.#events.warned(IS_NEW)
      engine.listen(() => this.#ring())
      this.#engine = engine
      this.#ring()
    } catch (error) {
      if (!(error instanceof StoreError)) throw error
      if (this.#isClosed) return
      this.#trouble = error
      if (!(error instanceof DiskError)) this.#events.died(error)
      else
        monotonicClock.after(TRY_AGAIN_MS, () => this.#isClosed || void this.#follow(this.#open()))
    }
  }

  listen(ring: () => void): void {
    this.#ring = ring
  }

  commit(commit: Commit): Promise<Committed | Refused> {
    return this.#ask((engine) => engine.commit(commit))
  }

  read(scope: string): Promise<MarkRow | undefined> {
    return this.#ask((engine) => engine.read(scope))
  }

  list(prefix: string, after: string | undefined, limit: number): Promise<MarkRow[]> {
    return this.#ask((engine) => engine.list(prefix, after, limit))
  }

  leases(after: string | undefined, limit: number): Promise<LeaseRow[]> {
    return this.#ask((engine) => engine.leases(after, limit))
  }

  lease(scope: string): Promise<LeaseRow | undefined> {
    return this.#ask((engine) => engine.lease(scope))
  }

  sealingKey(fresh: Buffer): Promise<Buffer> {
    return this.#ask((engine) => engine.sealingKey(fresh))
  }

  importedKey(scope: string, token: Token): Buffer | undefined {
    return this.#engine?.importedKey?.(scope, token)
  }

  count(): Promise<number> {
    return this.#ask((engine) => engine.count())
  }

  backup(path: string): Promise<void> {
    return this.#ask((engine) => engine.backup(path))
  }

  async close(): Promise<void> {
    this.#isClosed = true
    // An opening that hangs may hang for ever.
    await this.#engine?.close()
  }

  #ask<T>(question: (engine: EmbeddedEngine) => Promise<T>): Promise<T> {
    return this.#engine === undefined ? Promise.reject(this.#trouble) : question(this.#engine)
  }
}
