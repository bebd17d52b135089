import { startOver } from './acquire.ts'
import { MAX_SCOPES } from './headers.ts'
import type { HeldLease } from './lease.ts'
import { Requests } from './requests.ts'
import type { Sidecar } from './sidecar.ts'
import { pause } from './timers.ts'
import { AFTER_DEADLINE_MS, LONGEST_WAIT_MS, endOf } from './timing.ts'
import type { Lease, LeaseGroup, LeaseGroupTerms, LeaseTerms } from './types.ts'

/** The least time for releases, because the caller may end its process after a failure. */
const SEND_RELEASES_MS = 500

/**
 * Acquires all leases, or releases those that it got. Releases that outlast `deadline` go on in the
 * background.
 */
export async function acquireSorted(
  { scopes, ...terms }: LeaseGroupTerms,
  deadline: number,
  acquire: (terms: LeaseTerms) => Promise<HeldLease>,
): Promise<HeldLease[]> {
  // The proxy compares scopes in NFC. Two spellings of one scope would wait for each other.
  const sorted = [...new Set(scopes.map((scope) => scope.normalize('NFC')))].sort()
  if (sorted.length === 0 || sorted.length > MAX_SCOPES) {
    throw new TypeError(`scopes must have from 1 to ${MAX_SCOPES} entries, not ${sorted.length}`)
  }
  const lastAt = endOf(terms.wait, deadline) + AFTER_DEADLINE_MS
  return startOver(terms, async (wait) => {
    const leases: HeldLease[] = []
    const anyEnd = () => AbortSignal.any([terms, ...leases].flatMap(({ signal }) => signal ?? []))
    try {
      for (const scope of sorted) {
        leases.push(await acquire({ ...terms, scope, wait: wait(), signal: anyEnd() }))
      }
      anyEnd().throwIfAborted()
      return leases
    } catch (error) {
      const released = new AbortController()
      void Promise.allSettled(leases.map((lease) => lease.release())).then(() => released.abort())
      const restMs = Math.max(lastAt - performance.now(), SEND_RELEASES_MS)
      await pause(Math.min(restMs, LONGEST_WAIT_MS), released.signal)
      throw error
    }
  })
}

export class HeldGroup implements LeaseGroup {
  readonly leases: readonly Lease[]
  readonly #sidecar: Sidecar
  readonly #requests: Requests

  constructor(sidecar: Sidecar, leases: readonly HeldLease[]) {
    this.leases = leases
    this.#sidecar = sidecar
    this.#requests = new Requests(sidecar, leases)
  }

  get signal(): AbortSignal {
    return this.#requests.signal
  }

  get headers(): Readonly<Record<string, string>> {
    return this.#sidecar.headersOf(this.leases)
  }

  fetch(input: string | URL | Request, init: RequestInit = {}): Promise<Response> {
    return this.#requests.fetch(input, init)
  }

  async release(): Promise<void> {
    const results = await Promise.allSettled(this.leases.map((lease) => lease.release()))
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.release().catch(() => undefined)
  }
}
