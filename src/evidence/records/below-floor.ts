import { NIGHTLY_MS } from '../../base/duration.ts'
import type { WriteInfo } from '../../model/sender.ts'
import { ownCopy } from '../../base/text.ts'
import { formatToken } from '../../model/token.ts'
import type { FloorRefusal } from './types.ts'

/** Beyond this limit, a new scope displaces the scope whose last refusal is the oldest. */
export const MAX_FLOOR_REFUSALS = 100

/**
 * Tracks the scopes in which the issue floor has refused a write, or would have. A scope is removed
 * once it is known to have a mark.
 */
export class FloorRefusals {
  /** By scope. The oldest comes first. */
  readonly #refusals = new Map<string, FloorRefusal>()

  get scopes(): string[] {
    return [...this.#refusals.keys()]
  }

  /** Call it for each stale write, read or claim. */
  record(write: WriteInfo, at: number): void {
    for (const { scope, token, isBelowFloor } of write.parts ?? [write]) {
      if (isBelowFloor === true && scope !== undefined && token !== undefined)
        this.#add({ scope, token: formatToken(token), at })
    }
  }

  /** Call it when the scope has a mark, because the floor then no longer applies there. */
  delete(scope: string): void {
    this.#refusals.delete(scope)
  }

  /**
   * Undefined if there are none. Also drops the refusals that are too old for a finding, or older
   * than `keepMs`.
   */
  read(now: number, keepMs: number): FloorRefusal[] | undefined {
    for (const [scope, { at }] of this.#refusals) {
      if (now - at > Math.min(keepMs, NIGHTLY_MS)) this.#refusals.delete(scope)
    }
    return this.#refusals.size === 0 ? undefined : [...this.#refusals.values()]
  }

  /** Adds the refusals of an earlier run. The current run may have seen writes already. */
  restore(earlier: readonly FloorRefusal[]): void {
    for (const refusal of [...earlier, ...this.#refusals.values()]) this.#add(refusal)
  }

  #add({ scope, token, at }: FloorRefusal): void {
    const own = this.#refusals.get(scope)?.scope ?? ownCopy(scope)
    this.#refusals.delete(own)
    this.#refusals.set(own, { scope: own, token, at })
    const [oldest = own] = this.#refusals.keys()
    if (this.#refusals.size > MAX_FLOOR_REFUSALS) this.#refusals.delete(oldest)
  }
}
