import { collectDefaultMetrics, type Registry } from 'prom-client'

/** The longest period that a timer can have. */
const NEVER_MS = 2 ** 31 - 1

/**
 * Adds prom-client's metrics of the process, except for the statistics of the event loop's delay.
 * Their samples would wake an idle process 100 times a second, and a longer period would be added
 * to each value. `nodejs_eventloop_lag_seconds` is measured at each scrape, and stays.
 */
export function collectProcessMetrics(register: Registry): void {
  collectDefaultMetrics({ register, eventLoopMonitoringPrecision: NEVER_MS })
  for (const statistic of ['min', 'max', 'mean', 'stddev', 'p50', 'p90', 'p99'])
    register.removeSingleMetric(`nodejs_eventloop_lag_${statistic}_seconds`)
}
