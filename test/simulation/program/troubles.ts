/** What is wrong between one replica and its store, while the store itself works. */
import type { Random } from '../../support/simulation/random.ts'
import type { MemoryStore } from '../../support/stores/memory.ts'

/** Each kind of trouble is a feature of the same name. */
export interface Details {
  /** `hitsAllReads`: the trouble also affects `sealingKey`, `inspect` and `halt`. */
  readonly failingReads: { readonly hitsAllReads?: boolean }
  readonly slowReads: { readonly hitsAllReads?: boolean }
  /** `server` answers the reads. */
  readonly outdatedReads: { readonly server: MemoryStore }
  /** The store applies only the first changes of a commit, and the commit fails. */
  readonly partialCommits: object
  /** One call takes `ms`, and no timeout ends it. Logins and repeated attempts add up to that. */
  readonly longCall: { readonly ms: number }
  readonly repeatedNotices: object
  readonly lateNotices: object
  /** All notices are lost. When the trouble ends, the store says that anything may have changed. */
  readonly reconnect: object
}

export type Kind = keyof Details

/** `share` is the fraction of calls or notices that are affected. The default is all. */
export type Trouble<K extends Kind> = Details[K] & { readonly share?: number }

export class Troubles {
  /** Called whenever a trouble affects a call or a notice. */
  onMet: (kind: Kind) => void = () => undefined
  /** The link of the replica's current process sets it. */
  onReconnected: () => void = () => undefined
  readonly #random: Random
  #present: { [K in Kind]?: Trouble<K> } = {}

  constructor(random: Random) {
    this.#random = random
  }

  begin<K extends Kind>(kind: K, trouble: Trouble<K>): void {
    this.#present = { ...this.#present, [kind]: trouble }
  }

  end(kind: Kind): void {
    this.#present = { ...this.#present, [kind]: undefined }
    if (kind === 'reconnect') this.onReconnected()
  }

  /** Returns the trouble if it affects the present call or notice. */
  meet<K extends Kind>(
    kind: K,
    applies: (trouble: Trouble<K>) => boolean = () => true,
  ): Trouble<K> | undefined {
    const trouble = this.#present[kind]
    if (trouble === undefined || !applies(trouble) || !this.#random.chance(trouble.share ?? 1))
      return undefined
    if (kind === 'longCall') this.end(kind)
    this.onMet(kind)
    return trouble
  }
}
