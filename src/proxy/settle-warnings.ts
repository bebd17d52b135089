import { formatDuration } from '../base/duration.ts'
import type { SettleRule } from '../base/settle.ts'
import type { History } from '../telemetry/history/history.ts'
import type { Log } from '../base/log.ts'
import type { Metrics } from '../telemetry/metrics.ts'

/** A route's slow writes are logged once in this time, unless one takes twice as long. */
const REPEAT_MS = 60_000

interface Telemetry {
  readonly metrics: Metrics
  readonly log: Log
  readonly history: History
}

/**
 * Tells the operator that `settle` does not fit the upstream. Ordinary writes show this long before
 * a crash or a store outage lets an older write land late.
 */
export class SettleWarnings {
  readonly #telemetry: Telemetry
  readonly #routesWith202 = new Set<string>()
  /** The last slow write that was logged, by route. */
  readonly #logged = new Map<string, { readonly at: number; readonly durationMs: number }>()

  constructor(telemetry: Telemetry) {
    this.#telemetry = telemetry
  }

  /** Call it when an exchange has ended. `upstreamMs` is undefined if the write did not wait for the upstream. */
  observe(route: string, rule: SettleRule, status?: number, upstreamMs?: number): void {
    if (upstreamMs === undefined) return
    if (!rule.isConfigured) {
      if (status === 202) this.#warnOf202(route, rule)
    } else if (upstreamMs > rule.afterEndMs)
      this.#warnOfSlowWrite(route, rule.afterEndMs, upstreamMs)
  }

  #warnOf202(route: string, { statuses, afterEndMs }: SettleRule): void {
    if (!statuses.includes(202) || this.#routesWith202.has(route)) return
    this.#routesWith202.add(route)
    this.#telemetry.log.warn(
      { event: 'settle_not_configured', route, settleMs: afterEndMs },
      `the API responded 202 and may still be working, but newer owners wait only ${formatDuration(afterEndMs)}; set settle to the longest time that its queue needs, or remove 202 from settleAfter if the response is final`,
    )
  }

  #warnOfSlowWrite(route: string, settleMs: number, durationMs: number): void {
    const { metrics, log, history } = this.#telemetry
    metrics.settleExceeded.inc({ route })
    const at = performance.now()
    const last = this.#logged.get(route)
    if (last !== undefined && at - last.at < REPEAT_MS && durationMs < 2 * last.durationMs) return
    this.#logged.set(route, { at, durationMs })
    const result = `took ${formatDuration(durationMs)}, but settle is ${formatDuration(settleMs)}`
    history.note({ event: 'settle_too_short', route, result })
    log.warn(
      { event: 'settle_too_short', route, durationMs, settleMs },
      `a write ${result}: after a crash or a store outage, such a write can land after a newer owner's; set settle above the longest write, including its time in the API's queue`,
    )
  }
}
