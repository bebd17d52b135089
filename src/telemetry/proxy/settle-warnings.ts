import { formatDuration } from '../../base/duration.ts'
import { announcesWork, longestSettleMs, type SettleRule } from '../../model/settle.ts'
import { adviseOnSettle } from '../../model/settle-advice.ts'
import type { Config } from '../../config/config.ts'
import type { Request } from '../../core/proxy/request.ts'
import type { ReportDependencies } from './dependencies.ts'

/**
 * Warns when the waits do not fit the upstream. Ordinary writes reveal that long before a crash or
 * a store outage lets an older write take effect late.
 */
export class SettleWarnings {
  readonly #deps: ReportDependencies
  /** The statuses that were already logged, each as `STATUS ROUTE`. */
  readonly #loggedStatuses = new Set<string>()
  readonly #loggedWrites = new WeakSet<Request>()

  constructor(deps: ReportDependencies) {
    this.#deps = deps
  }

  checkStatus(route: string, rule: SettleRule, status: number): void {
    if (rule.isConfigured || !announcesWork(status, rule)) return
    if (this.#loggedStatuses.has(`${status} ${route}`)) return
    this.#loggedStatuses.add(`${status} ${route}`)
    const settleMs = longestSettleMs(rule)
    this.#deps.log.warn(
      { event: 'settle_not_configured', route, settleMs },
      `the API responded ${status} and may still be working, so newer owners wait for up to ${formatDuration(settleMs)}; ${adviseOnSettle(status)}`,
    )
  }

  /** `durationMs` is the write's time so far. May be called repeatedly for one write. */
  checkDuration(request: Request, route: string, durationMs: number, config: Config): void {
    const limitMs = config.upstream.responseTimeoutMs
    if (durationMs <= limitMs || this.#loggedWrites.has(request)) return
    this.#loggedWrites.add(request)
    this.#deps.refusals.warn(
      { event: 'response_timeout', route, durationMs, requestId: request.id },
      `a write has taken ${formatDuration(durationMs)}, but upstream.responseTimeout is ${formatDuration(limitMs)}; after a crash or a broken connection, such a write can land after a newer owner's; if it only reads, give it a route with mode: pass, and otherwise raise that setting above the longest write`,
    )
  }
}
