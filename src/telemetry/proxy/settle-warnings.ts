import { formatDuration } from '../../base/duration.ts'
import type { Log } from '../../base/log.ts'
import { longestSettleMs, needsSettle, outlastsSettle, type SettleRule } from '../../base/settle.ts'
import { formatStatuses, SAFE_SETTLE } from '../../base/settle-advice.ts'
import type { History } from '../../diagnostics/history/history.ts'
import type { Metrics } from '../metrics.ts'
import type { Request } from '../../core/proxy/request.ts'

/**
 * A route logs at most one slow write in this time, unless a write takes at least twice as long as
 * the last one logged.
 */
const REPEAT_MS = 60_000

interface Telemetry {
  readonly metrics: Metrics
  readonly log: Log
  readonly history: History
}

/**
 * Warns when `settle` does not fit the upstream. Ordinary writes reveal that long before a crash or
 * a store outage lets an older write take effect late. The rules are in `base/settle.ts`, and the
 * findings use them too.
 */
export class SettleWarnings {
  readonly #telemetry: Telemetry
  /** The statuses that were already logged, each as `STATUS ROUTE`. */
  readonly #loggedStatuses = new Set<string>()
  /** The last slow write that was logged, by route. */
  readonly #logged = new Map<string, { readonly at: number; readonly durationMs: number }>()
  readonly #counted = new WeakSet<Request>()

  constructor(telemetry: Telemetry) {
    this.#telemetry = telemetry
  }

  checkStatus(route: string, rule: SettleRule, status: number): void {
    if (!needsSettle(status, rule) || this.#loggedStatuses.has(`${status} ${route}`)) return
    this.#loggedStatuses.add(`${status} ${route}`)
    const others = formatStatuses(rule.statuses.filter((other) => other !== status))
    const [settleMs, remedy] =
      status < 400
        ? [
            rule.afterEndMs,
            `set settle ${SAFE_SETTLE}. If every ${status} is final, set settleAfter to ${others} instead`,
          ]
        : [
            longestSettleMs(rule),
            `if a write can outlast responseTimeout, set settle ${SAFE_SETTLE}`,
          ]
    this.#telemetry.log.warn(
      { event: 'settle_not_configured', route, settleMs },
      `the API responded ${status} and may still be working, but newer owners wait ${status < 400 ? 'only' : 'at most'} ${formatDuration(settleMs)}; ${remedy}`,
    )
  }

  /**
   * Warns if `durationMs`, the write's time so far, exceeds the settle time. May be called
   * repeatedly for one write.
   */
  checkDuration(request: Request, route: string, rule: SettleRule, durationMs: number): void {
    if (!outlastsSettle(durationMs, rule)) return
    const { metrics, log, history } = this.#telemetry
    if (!this.#counted.has(request)) metrics.settleExceeded.inc({ route })
    this.#counted.add(request)
    const at = performance.now()
    const last = this.#logged.get(route)
    if (last !== undefined && at - last.at < REPEAT_MS && durationMs < 2 * last.durationMs) return
    this.#logged.set(route, { at, durationMs })
    const settleMs = longestSettleMs(rule)
    const limit = rule.isConfigured ? 'settle is' : 'without settle, newer owners wait only'
    const result = `took ${formatDuration(durationMs)}, but ${limit} ${formatDuration(settleMs)}`
    history.note({ event: 'settle_too_short', route, result })
    log.warn(
      { event: 'settle_too_short', route, durationMs, settleMs },
      `a write ${result}: after a crash or a store outage, such a write can land after a newer owner's; set settle ${SAFE_SETTLE}`,
    )
  }
}
