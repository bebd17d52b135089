/**
 * Tells the user why a run waits for a lease. It decides from the fields of a response, and never
 * from its text.
 */
import { setTimeout as delay } from 'node:timers/promises'
import type { Problem } from '../../client/errors.ts'
import type { LeaseRequest } from '../../client/sidecar.ts'
import { parseRetryAfterMs } from '../../client/timing.ts'

const FIRST_LOOKUP_MS = 500
const LOOKUP_INTERVAL_MS = 3_000

/**
 * Two estimates of a wait's end count as the same if they differ by less than this. It allows for
 * rounding and for the latency of a response.
 */
const SAME_END_MS = 3_000

/** Prints a reason for waiting, unless it is the same as the last one. */
export class WaitNotices {
  readonly #say: (message: string) => void
  #last: { scope: string; why: string; endsAt: number | undefined } | undefined

  constructor(say: (message: string) => void) {
    this.#say = say
  }

  /**
   * `endsAt` is when the proxy expects the wait to end, by `performance.now()`. A notice with the
   * same scope and end as the last one is skipped, because it would only count down.
   */
  add(scope: string, why: string, endsAt?: number): void {
    const last = this.#last
    if (last?.scope === scope && (last.why === why || isSameEnd(last.endsAt, endsAt))) return
    this.#last = { scope, why, endsAt }
    this.#say(`waiting for ${scope}. ${why}`)
  }

  /** Whether the last notice says that `scope` waits for earlier writes. */
  isWaitingForWrites(scope: string): boolean {
    return this.#last?.scope === scope && this.#last.endsAt !== undefined
  }
}

function isSameEnd(one: number | undefined, other: number | undefined): boolean {
  return one !== undefined && other !== undefined && Math.abs(one - other) < SAME_END_MS
}

/**
 * Wraps the lease client's `fetch`. A request for a lease gets no response while it waits for
 * earlier writes, so the wrapper looks the scope up meanwhile, and prints the reason.
 */
export function explainingWaits(send: typeof fetch, notices: WaitNotices): typeof fetch {
  return async (url, init = {}) => {
    const { body, headers = {} } = init
    // Only a request for a lease has a body.
    if (typeof body !== 'string' || typeof url !== 'string') return send(url, init)
    const { scope } = JSON.parse(body) as LeaseRequest
    const lookUp: LookUp = (signal) =>
      send(`${url}?${new URLSearchParams({ scope }).toString()}`, { headers, signal })
    const responded = new AbortController()
    watchEarlierWrites(lookUp, scope, notices, responded.signal).catch(() => undefined)
    try {
      return await send(url, init)
    } finally {
      responded.abort()
    }
  }
}

type LookUp = (signal: AbortSignal) => Promise<Response>

/** Rejects when `signal` is aborted. */
async function watchEarlierWrites(
  lookUp: LookUp,
  scope: string,
  notices: WaitNotices,
  signal: AbortSignal,
): Promise<never> {
  for (let pauseMs = FIRST_LOOKUP_MS; ; pauseMs = LOOKUP_INTERVAL_MS) {
    await delay(pauseMs, undefined, { signal })
    try {
      const response = await lookUp(signal)
      const { detail = '' } = (await response.json()) as Problem
      const retryAfter = response.headers.get('Retry-After')
      if (response.status !== 404 || retryAfter === null) continue
      notices.add(scope, detail, performance.now() + parseRetryAfterMs(retryAfter))
    } catch {
      // If the proxy is down, the request for the lease reports that.
    }
  }
}
