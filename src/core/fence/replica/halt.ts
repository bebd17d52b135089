/**
 * Keeps a replica out of a shared store that has lost marks, until there is evidence of a resume.
 *
 * The halt is recorded in the damaged store. A restore or a further loss removes that record just
 * as a resume does, so its absence proves nothing. A resume also sets a floor, evicts all sessions
 * and replaces the sealing key. The evidence is therefore a floor above every floor that the
 * replica has seen, in a store that contains neither the replica's last session nor the old key.
 */
import { showLine, type Line } from '../../../base/command.ts'
import { RESUME } from '../../../model/no-store-advice.ts'
import { highest, type Token } from '../../../model/token.ts'
import { keepStopped } from '../../../model/stop-advice.ts'
import type { Inspection, RefusedCommit, SharedStore } from '../../store/store.ts'

export const MARKS_MISSING: Line = [
  `the store has lost marks, so stale writes could pass, even after a restore. When you stop the replicas, ${keepStopped('them')}. If it is only the wrong store, and no new owner has written with it, stop all replicas before the right one returns, and wait for as long as the API can take to apply a write before you start them. Otherwise, or if that is too late, stop them, give the workers and token.max a generation N above that of every token so far, and then run: `,
  RESUME,
]

type HaltState =
  /** The replica knows of no loss since the last resume. */
  | 'none'
  /** The store has lost commits and evicted the replica. An inspection will show if it was resumed. */
  | 'suspected'
  /** The replica has seen a loss, and has yet to halt the store for the other replicas. */
  | 'unrecorded'
  /** The store was halted, and the replica waits for a resume. */
  | 'recorded'

const STATE_AFTER = {
  lost: 'unrecorded',
  'lost-and-evicted': 'suspected',
  halted: 'recorded',
} as const

export class Halt {
  #state: HaltState = 'none'
  /** The highest floor that the replica has seen. */
  #floor: Token | undefined
  /** The replica's last session that the store has acknowledged. */
  #session: string | undefined
  /** The sealing key that the store had before the halt. */
  #key: Buffer | undefined

  get isActive(): boolean {
    return this.#state !== 'none'
  }

  /** Whether this replica may be the only one that knows of a loss. */
  get isUnrecorded(): boolean {
    return this.#state === 'unrecorded' || this.#state === 'suspected'
  }

  opened(session: string): void {
    this.#session = session
  }

  /** Begins the halt, because the store has lost commits or is already halted. */
  begin(why: Exclude<RefusedCommit['refused'], 'evicted'>): void {
    this.#state = STATE_AFTER[why]
  }

  /** Begins or ends the halt, according to the store's present state. */
  update(inspection: Inspection): void {
    const { isNew, isHalted, floor, sealingKey } = inspection
    const [known, stored] = [this.#floor ?? 0n, floor ?? 0n]
    this.#floor = highest(this.#floor, floor)
    if (stored < known || (isNew && this.#session !== undefined)) {
      this.#state = 'unrecorded'
    } else if (isHalted) {
      this.#state = 'recorded'
    } else if (this.#state === 'recorded' || this.#state === 'suspected') {
      if (this.#lacksResume(inspection)) this.#state = 'unrecorded'
      else if (stored > known) this.#state = 'none'
      // The same floor with an unknown key comes from a resume with the same generation, or from a
      // backup. The replica cannot tell which. So it stays halted, but does not halt the store.
      else this.#state = 'recorded'
    }
    if (!this.isActive) this.#key = sealingKey
  }

  #lacksResume({ floor, sessions, sealingKey }: Inspection): boolean {
    const hasOldSession = sessions.some(({ session }) => session === this.#session)
    const hasNoNewKey = sealingKey === undefined || this.#key?.equals(sealingKey) === true
    return floor === undefined || hasOldSession || hasNoNewKey
  }

  /**
   * Halts the store, if the replica has seen a loss that is not recorded there. Also restores the
   * highest known floor. Otherwise a replica that starts now could later mistake the floor of a
   * restored backup for that of a resume. Rejects with a `StoreError`.
   */
  async record(store: SharedStore): Promise<void> {
    if (this.#state !== 'unrecorded') return
    await store.halt(showLine(MARKS_MISSING), this.#floor)
    this.#state = 'recorded'
  }
}
