/**
 * Keeps a run alive until its leases are released. Otherwise a job that ends during a restart of
 * its proxy would leave its lease behind, and the next run would find the scope held.
 *
 * The client's `release` rejects after three seconds. The client then repeats the request in the
 * background, but neither keeps the process alive nor reports the result. So this file reads the
 * state of each lease from the responses that the client gets.
 */
import { parseJson, readText } from '../../client/body.ts'
import { isObject } from '../../client/refusal.ts'
import { pause } from '../../client/timers.ts'
import { backoffMs, periodOf } from '../../client/timing.ts'
import type { LeaseGroup } from '../../client/types.ts'

const MAX_RELEASE_MS = 60_000
const NOTICE_AFTER_MS = 3_000
const POLL_MS = 50

/**
 * How long to keep waiting after a lease's end: the client's longest pause, plus a second for one
 * attempt. The client then still reaches a proxy that came back just before the lease ended, and
 * that has therefore restarted the lease's TTL.
 */
const LAST_ATTEMPT_MS = backoffMs(Infinity, 0) + 1_000

export class UnreleasedLeases {
  /**
   * Maps each encoded lease id to the time until which to wait for its release, by
   * `performance.now()`.
   */
  readonly #deadlines = new Map<string, number>()

  /** Wraps the lease client's `fetch`. */
  tracking(send: typeof fetch): typeof fetch {
    return async (url, init = {}) => {
      const response = await send(url, init)
      if (init.method === 'DELETE' && typeof url === 'string') this.#noteRelease(url, response)
      if (init.method !== 'POST' || !response.ok || response.body === null) return response
      const text = await readText(response, init.signal ?? new AbortController().signal)
      this.#noteGrant(parseJson(text))
      return new Response(text, response)
    }
  }

  /**
   * Releases the group, and keeps trying while one of its leases lasts, for up to `MAX_RELEASE_MS`.
   * After a loss, or once `giveUp` is aborted, it waits only as long as the client does. Rejects
   * with the client's error.
   */
  async release(
    group: LeaseGroup,
    giveUp: AbortSignal | undefined,
    say: (message: string) => void,
  ): Promise<void> {
    if (group.signal.aborted) return group.release()
    const limit = performance.now() + MAX_RELEASE_MS
    const leftMs = () => {
      if (giveUp?.aborted === true) return 0
      return Math.min(limit, Math.max(0, ...this.#deadlines.values())) - performance.now()
    }
    const notice = setTimeout(() => {
      const seconds = Math.ceil(leftMs() / 1_000)
      if (seconds > 0)
        say(
          `the proxy has not confirmed the release of the lease. Trying for another ${seconds} s.`,
        )
    }, NOTICE_AFTER_MS)
    try {
      await group.release()
    } catch (error) {
      while (leftMs() > 0) await pause(POLL_MS, giveUp)
      if (this.#deadlines.size > 0) throw error
    } finally {
      clearTimeout(notice)
    }
  }

  /** `body` is the response to a request for a lease, or to a renewal. */
  #noteGrant(body: unknown): void {
    const { lease, ttl }: Partial<Record<string, unknown>> = isObject(body) ? body : {}
    if (typeof lease !== 'string') return
    const endsAt = performance.now() + (periodOf(ttl) ?? 0)
    this.#deadlines.set(encodeURIComponent(lease), endsAt + LAST_ATTEMPT_MS)
  }

  #noteRelease(url: string, { status }: Response): void {
    const id = url.slice(url.lastIndexOf('/') + 1)
    if (status === 204 || status === 410) this.#deadlines.delete(id)
    // The client does not repeat a release that was refused.
    else if (status < 500) this.#deadlines.set(id, 0)
  }
}
