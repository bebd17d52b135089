import { within, type Clock } from '../../base/clock.ts'
import { StoreError, type Engine, type MarkRow } from '../../store/store.ts'

/** What the store has answered, or why it has not. */
export type Told<T> =
  | { readonly answer: T; readonly trouble?: undefined }
  | { readonly answer?: undefined; readonly trouble: string }

/**
 * Reads marks for people. They look above all when something is wrong, such as a disk that hangs. So nobody
 * waits for the store for long, and while an earlier question has no answer, it is not asked again.
 */
export class Marks {
  readonly #engine: Engine
  readonly #clock: Clock
  /** Questions that took too long, and still have no answer. */
  #overdue = 0
  #total = 0
  #trouble: string | undefined

  constructor(engine: Engine, clock: Clock) {
    this.#engine = engine
    this.#clock = clock
  }

  /** Why the last question had no answer. */
  get trouble(): string | undefined {
    return this.#trouble
  }

  /** The marks of these scopes, as far as they have any. */
  async read(scopes: readonly string[]): Promise<Told<ReadonlyMap<string, MarkRow>>> {
    if (scopes.length === 0) return { answer: new Map() }
    return this.#ask(async () => {
      const rows = await Promise.all(scopes.map((scope) => this.#engine.read(scope)))
      return new Map(rows.flatMap((row) => (row === undefined ? [] : [[row.scope, row]])))
    })
  }

  /** As `Engine.list`. */
  list(prefix: string, after: string | undefined, limit: number): Promise<Told<MarkRow[]>> {
    return this.#ask(() => this.#engine.list(prefix, after, limit))
  }

  /** How many scopes have a mark. If the store does not answer, it is the number of the last time. */
  async count(): Promise<number> {
    return (this.#total = (await this.#ask(() => this.#engine.count())).answer ?? this.#total)
  }

  async #ask<T>(question: () => Promise<T>): Promise<Told<T>> {
    if (this.#overdue > 0) return { trouble: SILENT }
    let told: Told<T> = { trouble: SILENT }
    const asking = question().then(
      (answer) => void (told = { answer }),
      (error: unknown) => {
        if (!(error instanceof StoreError)) throw error
        told = { trouble: error.message }
      },
    )
    if (!(await within(this.#clock, WITHIN_MS, asking))) {
      this.#overdue++
      void asking.then(() => this.#overdue--)
    }
    this.#trouble = told.trouble
    return told
  }
}

const WITHIN_MS = 500

const SILENT = 'the store does not answer; its disk, or the way to it, may hang'
