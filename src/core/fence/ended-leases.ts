import type { Clock } from '../../base/clock.ts'
import { ignoreStoreError } from '../store/store.ts'
import type { Replica } from './replica/replica.ts'

const CHECK_MS = 1_000

/** How many scopes one read takes. So many are also checked again in each interval. */
export const SCOPES_PER_READ = 1_000

/**
 * Finds the scopes in which this replica is present although their lease has ended. If it died there, the next
 * holder would wait for writes that do not exist.
 *
 * It asks the store, because only the leader sees a release, and reading costs no transaction. Most leases are
 * short, and have ended at their first check. The others take turns, so the cost does not grow with their number.
 */
export class EndedLeases {
  readonly #replica: Pick<Replica, 'leased' | 'isValid'>
  readonly #clock: Clock
  readonly #onEnded: (scope: string) => void
  readonly #unchecked = new Set<string>()
  /** Longest unchecked first. */
  readonly #checked = new Set<string>()
  #cancel: (() => void) | undefined
  #isClosed = false

  /** `onEnded` is called at each check of a scope without a lease, until the scope is deleted. */
  constructor(
    replica: Pick<Replica, 'leased' | 'isValid'>,
    clock: Clock,
    onEnded: (scope: string) => void,
  ) {
    this.#replica = replica
    this.#clock = clock
    this.#onEnded = onEnded
  }

  add(scope: string): void {
    this.#checked.delete(scope)
    this.#unchecked.add(scope)
    if (this.#cancel === undefined) this.#checkLater()
  }

  delete(scope: string): void {
    this.#unchecked.delete(scope)
    this.#checked.delete(scope)
  }

  clear(): void {
    this.#unchecked.clear()
    this.#checked.clear()
  }

  close(): void {
    this.#isClosed = true
    this.#cancel?.()
    this.clear()
  }

  #checkLater(): void {
    if (this.#isClosed) return
    this.#cancel = this.#clock.after(CHECK_MS, () => {
      void this.#check()
        .catch(ignoreStoreError)
        .then(() => {
          this.#cancel = undefined
          if (this.#unchecked.size + this.#checked.size > 0) this.#checkLater()
        })
    })
  }

  async #check(): Promise<void> {
    const due = [...this.#unchecked]
    const limit = due.length + SCOPES_PER_READ
    for (const scope of this.#checked) if (due.push(scope) === limit) break
    while (due.length > 0 && this.#replica.isValid) {
      const scopes = due.splice(0, SCOPES_PER_READ)
      // Before the read, because a scope that is added during it has to be checked again.
      for (const scope of scopes) {
        if (this.#unchecked.delete(scope) || this.#checked.delete(scope)) this.#checked.add(scope)
      }
      const leased = new Set(await this.#replica.leased(scopes))
      for (const scope of scopes) {
        if (!leased.has(scope) && this.#checked.has(scope)) this.#onEnded(scope)
      }
    }
  }
}
