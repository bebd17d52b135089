import { within, type Clock } from '../../base/clock.ts'
import { StoreError, type Store, type MarkRow } from '../../store/store.ts'

/** What the store has responded, or why it has not. */
export type StoreResult<T> =
  | { readonly response: T; readonly trouble?: undefined }
  | { readonly response?: undefined; readonly trouble: string }

/**
 * Reads marks for people. They look above all when something is wrong, such as a disk that hangs. So nobody
 * waits for the store for long, and while an earlier question has no response, it is not asked again.
 */
export class Marks {
  readonly #store: Store
  readonly #clock: Clock
  /** Questions that took too long, and still have no response. */
  #overdue = 0
  #total = 0
  #problem: string | undefined

  constructor(store: Store, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  /** Why the last question had no response. */
  get trouble(): string | undefined {
    return this.#problem
  }

  /** The marks of these scopes, as far as they have any. */
  async read(scopes: readonly string[]): Promise<StoreResult<ReadonlyMap<string, MarkRow>>> {
    if (scopes.length === 0) return { response: new Map() }
    return this.#ask(async () => {
      const rows = await Promise.all(scopes.map((scope) => this.#store.read(scope)))
      return new Map(rows.flatMap((row) => (row === undefined ? [] : [[row.scope, row]])))
    })
  }

  /** As `Store.list`. */
  list(prefix: string, after: string | undefined, limit: number): Promise<StoreResult<MarkRow[]>> {
    return this.#ask(() => this.#store.list(prefix, after, limit))
  }

  /** How many scopes have a mark. If the store does not respond, it is the number of the last time. */
  async count(): Promise<number> {
    return (this.#total = (await this.#ask(() => this.#store.count())).response ?? this.#total)
  }

  async #ask<T>(question: () => Promise<T>): Promise<StoreResult<T>> {
    if (this.#overdue > 0) return { trouble: SILENT }
    let told: StoreResult<T> = { trouble: SILENT }
    const asking = question().then(
      (response) => void (told = { response }),
      (error: unknown) => {
        if (!(error instanceof StoreError)) throw error
        told = { trouble: error.message }
      },
    )
    if (!(await within(this.#clock, WITHIN_MS, asking))) {
      this.#overdue++
      void asking.then(() => this.#overdue--)
    }
    this.#problem = told.trouble
    return told
  }
}

const WITHIN_MS = 500

const SILENT = 'the store does not respond; check its disk and the network'
