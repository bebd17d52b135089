import type { ZodType } from 'zod'
import { HistoryError, type History } from '../history/history.ts'

/** A small JSON value that a run leaves in `history.db` for the next. Releases that do not know its name ignore it. */
export class SavedState<T extends object> {
  readonly #history: History
  readonly #name: string
  readonly #schema: ZodType<T>
  #value: T | undefined

  constructor(history: History, name: string, schema: ZodType<T>) {
    this.#history = history
    this.#name = name
    this.#schema = schema
  }

  /** Undefined if there is none, or it is damaged. Rejects with a `HistoryError`. */
  async load(): Promise<T | undefined> {
    if (this.#value !== undefined) return this.#value
    const text = await this.#history.records?.load(this.#name)
    try {
      return text === undefined ? undefined : this.#schema.parse(JSON.parse(text))
    } catch {
      return undefined
    }
  }

  /** Nothing waits for it. The history warns if it cannot be written. */
  save(value: T): void {
    this.#value = value
    this.#history.records?.save(this.#name, JSON.stringify(value)).catch((error: unknown) => {
      if (!(error instanceof HistoryError)) throw error
    })
  }

  /** Saves it again, because the file may have failed, or been replaced since. */
  keep(): void {
    if (this.#value !== undefined) this.save(this.#value)
  }
}
