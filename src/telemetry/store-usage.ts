import { Gauge, type Registry } from 'prom-client'
import { within, type Clock } from '../base/clock.ts'
import { ALREADY_LOGGED, type Conditions } from '../model/conditions.ts'

interface Usage {
  readonly bytes: number
  readonly quotaBytes: number
}

/** How long a reading is reused. A store fills slowly, and each reading scrapes all its servers. */
const MAX_AGE_MS = 60_000

/** How long a scrape waits for a new reading. */
const READ_WITHIN_MS = 200

/** As in the alert FencingProxyStoreNearQuota. */
const NEARLY_FULL = 0.8

/**
 * Adds the metrics and the condition for a store that has a quota. The metrics have no value until
 * `read` has returned one.
 */
export function addStoreUsage(
  registry: Registry,
  read: () => Promise<Usage | undefined>,
  clock: Clock,
  conditions: Conditions,
): void {
  let usage: Usage | undefined
  let readAt = -Infinity
  let reading = Promise.resolve()
  const update = (found: Usage | undefined) => {
    if (found === undefined) return
    const wasNearlyFull = usage !== undefined && shareOf(usage) > NEARLY_FULL
    usage = found
    if (shareOf(found) <= NEARLY_FULL) {
      conditions.clear('storeNearQuota')
      return
    }
    const message = `etcd has used ${Math.floor(100 * shareOf(found))} % of its space quota; at the quota, all fenced writes stop`
    const details = wasNearlyFull ? { write: ALREADY_LOGGED } : {}
    conditions.raise('storeNearQuota', { event: 'store_warning' }, message, details)
  }
  const refresh = () => {
    if (clock.now() - readAt >= MAX_AGE_MS) {
      readAt = clock.now()
      reading = read().then(update)
    }
    return reading
  }
  conditions.addCheck(refresh)
  const gauge = (name: string, help: string, key: keyof Usage) =>
    new Gauge({
      name,
      help,
      registers: [registry],
      async collect() {
        await within(clock, READ_WITHIN_MS, refresh())
        if (usage === undefined) this.remove()
        else this.set(usage[key])
      },
    })
  gauge('fencing_store_size_bytes', 'The size of the database of the fullest etcd member.', 'bytes')
  gauge('fencing_store_quota_bytes', 'The size at which etcd refuses all writes.', 'quotaBytes')
}

function shareOf({ bytes, quotaBytes }: Usage): number {
  return bytes / quotaBytes
}
