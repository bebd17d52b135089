import { formatToken, joinToken } from '../../../src/model/token.ts'
import { LEASE_MS } from './settings.ts'
import { now, type NewEvent } from './history.ts'
import type { Random } from '../../support/simulation/random.ts'

/**
 * A source of leases beside the sidecar. It is never restarted during a run, so its tokens always rise
 * without a disk. They begin where floating-point numbers are not exact. Now and then a new generation
 * begins with lower numbers, as after a restored backup.
 */
export class LeaseSource {
  readonly #random: Random
  readonly #append: (happened: NewEvent) => void
  readonly #leases = new Map<string, { generation: bigint; number: bigint; until: number }>()

  constructor(random: Random, append: (happened: NewEvent) => void) {
    this.#random = random
    this.#append = append
  }

  /** The token of a new lease, or undefined while another holds the scope. */
  take(scope: string, to: string): string | undefined {
    const last = this.#leases.get(scope)
    if (last !== undefined && now() < last.until) return undefined
    let { generation, number } = last ?? { generation: 0n, number: FIRST }
    if (this.#random.chance(RESTORED)) {
      generation++
      number = FIRST
    } else number++
    const until = now() + this.#random.between(LEASE_MS / 2, LEASE_MS * 2)
    this.#leases.set(scope, { generation, number, until })
    const token = tokenOf({ generation, number })
    this.#append({ kind: 'leased', scope, token, to })
    return token
  }

  /** Ends a lease whose holder is known to be gone, if it is still the current one. */
  release(scope: string, token: string): void {
    const last = this.#leases.get(scope)
    if (last === undefined || tokenOf(last) !== token) return
    this.#leases.set(scope, { ...last, until: now() })
  }

  /** Like `take`, but does not wait for the current lease to end. */
  seize(scope: string, to: string): string {
    this.#leases.set(scope, { generation: 0n, number: FIRST, ...this.#leases.get(scope), until: 0 })
    return this.take(scope, to) ?? scope
  }
}

function tokenOf({ generation, number }: { generation: bigint; number: bigint }): string {
  return formatToken(joinToken(generation, number))
}

/** From here on, 256 tokens round to the same floating-point number. */
const FIRST = 2n ** 60n

const RESTORED = 0.02
