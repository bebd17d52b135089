import { setTimeout as sleep } from 'node:timers/promises'
import type { Admin } from '../admin/server.ts'
import type { Conditions } from '../base/conditions.ts'
import { ignoreStoreError, type EmbeddedStore } from '../core/store/store.ts'

const POLL_MS = 1_000

/**
 * Raises a condition while the files of an SQLite store are not those that the proxy has open. It checks every second,
 * and when `status` or a scrape asks.
 */
export class StoreFiles {
  readonly #store: EmbeddedStore
  readonly #conditions: Conditions
  readonly #admin: Admin
  #change: string | undefined
  /** The admin socket may have gone with the directory. One that is moved back has a dead socket. */
  #mayLackSocket = false
  #isStopped = false

  constructor(store: EmbeddedStore, conditions: Conditions, admin: Admin) {
    this.#store = store
    this.#conditions = conditions
    this.#admin = admin
  }

  start(): void {
    this.#conditions.addCheck(() => this.#check())
    void this.#watch()
  }

  stop(): void {
    this.#isStopped = true
  }

  async #watch(): Promise<void> {
    for (;;) {
      await sleep(POLL_MS, undefined, { ref: false })
      if (this.#isStopped) return
      // The backup needs the socket. A deletion has had time to finish.
      if (this.#mayLackSocket) {
        const hasEnded = this.#change === undefined
        if ((await this.#admin.reopenSocket()) && hasEnded) this.#mayLackSocket = false
      }
      await this.#check()
    }
  }

  async #check(): Promise<void> {
    await this.#store.findFileChange?.().then((change) => this.#report(change), ignoreStoreError)
  }

  #report(change: string | undefined): void {
    if (change !== undefined) this.#mayLackSocket = true
    if (change === this.#change || this.#isStopped) return
    this.#change = change
    if (change === undefined) {
      this.#conditions.clear('storeFileChanged')
      return
    }
    const cause = `the file ${change} while the proxy runs. A restart would lose marks, so that stale tokens pass`
    const message = `${cause}: first run "fencing-proxy backup FILE"`
    this.#conditions.raise('storeFileChanged', { event: 'store_warning' }, message, { cause })
  }
}
