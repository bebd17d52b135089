import { formatDuration } from '../../base/duration.ts'
import type { Log } from '../../base/log.ts'
import { longestSettleMs, needsSettle, outlastsSettle, type SettleRule } from '../../base/settle.ts'
import type { History } from '../../diagnostics/history/history.ts'
import type { Metrics } from '../metrics.ts'
import type { Request } from '../../core/proxy/request.ts'

/** A route's slow writes are logged once in this time, unless one takes twice as long. */
const REPEAT_MS = 60_000

interface Telemetry {
  readonly metrics: Metrics
  readonly log: Log
  readonly history: History
}

/**
 * Logs that `settle` does not fit the upstream. Ordinary writes show this long before a crash or a store outage lets
 * an older write land late. The rules are in `base/settle.ts`, and the findings use them too.
 */
export class SettleWarnings {
  readonly #telemetry: Telemetry
  /** Each as the status and the route. */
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
    const [settleMs, remedy] =
      status < 400
        ? [
            rule.afterEndMs,
            `set settle to the longest time that its queue needs, or remove ${status} from settleAfter if the response is final`,
          ]
        : [longestSettleMs(rule), 'set settle above the longest write']
    this.#telemetry.log.warn(
      { event: 'settle_not_configured', route, settleMs },
      `the API responded ${status} and may still be working, but newer owners wait ${status < 400 ? 'only' : 'at most'} ${formatDuration(settleMs)}; ${remedy}`,
    )
  }

  /** The write has taken this long so far. It may be checked again. */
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
      `a write ${result}: after a crash or a store outage, such a write can land after a newer owner's; set settle above the longest write, including its time in the API's queue`,
    )
  }
}
