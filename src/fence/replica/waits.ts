import type { Committed, Raise } from '../../store/store.ts'
import type { Peers } from './peers.ts'

interface Blocker {
  readonly session: string
  /** Its commit number before the raise that found it. */
  readonly number: bigint | undefined
}

/**
 * The scopes in which other sessions have older writes. A presence changes only if its session commits or
 * is evicted. Until then, asking again is useless, so waiting for a dead replica costs the store nothing.
 */
export class Waits {
  readonly #peers: Peers
  /** The list is empty if the store does not name the sessions. */
  readonly #blockers = new Map<string, readonly Blocker[]>()
  /** The scopes that the last commit found blocked. */
  readonly #justAsked = new Set<string>()

  constructor(peers: Peers) {
    this.#peers = peers
  }

  /** Call it before `Peers.meet`: the numbers in a response may be newer than what its raises saw. */
  record(raises: readonly Raise[], { raised, blockers }: Committed): void {
    if (this.#justAsked.size > 0) this.#justAsked.clear()
    for (const [i, { scope, to }] of raises.entries()) {
      if (raised[i]?.older === true) {
        this.#justAsked.add(scope)
        const sessions = blockers?.get(scope) ?? []
        this.#blockers.set(
          scope,
          sessions.map((session) => ({ session, number: this.#peers.find(session)?.number })),
        )
      } else if (this.#blockers.size > 0 && raised[i]?.mark === to) this.#blockers.delete(scope)
    }
  }

  has(scope: string): boolean {
    return this.#blockers.has(scope)
  }

  delete(scope: string): void {
    this.#blockers.delete(scope)
  }

  /** The scopes whose blockers have all committed or ended since. */
  mayHaveCleared(): string[] {
    const hasChanged = ({ session, number }: Blocker) =>
      number === undefined || this.#peers.find(session)?.number !== number
    return [...this.#blockers]
      .filter(([scope, all]) => !this.#justAsked.has(scope) && all.every(hasChanged))
      .map(([scope]) => scope)
  }
}
