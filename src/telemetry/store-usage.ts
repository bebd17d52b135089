import { Gauge, type Registry } from 'prom-client'
import { within, type Clock } from '../base/clock.ts'

interface Usage {
  readonly bytes: number
  readonly quotaBytes: number
}

/** A store fills slowly, and a reading costs each of its servers a scrape. */
const MAX_AGE_MS = 60_000

/** How long a scrape waits for a new reading. */
const READ_WITHIN_MS = 200

/** Adds the metrics of a store that has a quota. They have no value until `read` has returned one. */
export function addStoreUsage(
  registry: Registry,
  read: () => Promise<Usage | undefined>,
  clock: Clock,
): void {
  let usage: Usage | undefined
  let readAt = -Infinity
  let reading = Promise.resolve()
  const gauge = (name: string, help: string, key: keyof Usage) =>
    new Gauge({
      name,
      help,
      registers: [registry],
      async collect() {
        if (clock.now() - readAt >= MAX_AGE_MS) {
          readAt = clock.now()
          reading = read().then((found) => void (usage = found ?? usage))
        }
        await within(clock, READ_WITHIN_MS, reading)
        if (usage === undefined) this.remove()
        else this.set(usage[key])
      },
    })
  gauge('fencing_store_size_bytes', 'The size of the database of the fullest etcd member.', 'bytes')
  gauge('fencing_store_quota_bytes', 'The size at which etcd refuses all writes.', 'quotaBytes')
}
