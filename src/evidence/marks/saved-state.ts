import type { ZodType } from 'zod'
import { formatAddress } from '../../base/address.ts'
import type { Config } from '../../config/config.ts'
import { HistoryError, type History } from '../history/history.ts'

/**
 * Tells apart the proxies that share a data directory. Only one proxy at a time can use an SQLite
 * store. Replicas on one machine differ in their address.
 */
export function stateNameOf({ store, listen }: Config): string {
  return store.type === 'sqlite' ? 'sqlite' : formatAddress(listen)
}

/** A small JSON value that is kept in `history.db` across restarts. */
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

  /**
   * Undefined if no value was saved, or if it is damaged. Rejects with a `HistoryError`. See
   * `RecordFile` for `suffix`.
   */
  async load(suffix?: string): Promise<T | undefined> {
    if (this.#value !== undefined) return this.#value
    const text = await this.#history.records?.load(this.#name, suffix)
    try {
      return text === undefined ? undefined : this.#schema.parse(JSON.parse(text))
    } catch {
      return undefined
    }
  }

  /** Saves the value in the background. The history warns the operator if it cannot write. */
  save(value: T): void {
    this.#value = value
    this.#history.records?.save(this.#name, JSON.stringify(value)).catch((error: unknown) => {
      if (!(error instanceof HistoryError)) throw error
    })
  }

  /** Saves the value again, because the last save may have failed, or the file been replaced. */
  keep(): void {
    if (this.#value !== undefined) this.save(this.#value)
  }
}
