import type { RecordSettings } from '../record-settings.ts'
import { addTotals, createRouteRecord } from './route-record.ts'
import { NO_ROUTE, OTHER_ROUTES, type RouteRecord } from './types.ts'

/** Further routes with writes share one record. */
export const MAX_ROUTE_RECORDS = 500

export class RouteRecords {
  readonly #settings: () => RecordSettings
  /** By label. */
  readonly #fencing = new Map<string, RouteRecord>()
  readonly #passing = new Map<string, RouteRecord>()

  /** `settings` returns the settings that the records refer to. */
  constructor(settings: () => RecordSettings) {
    this.#settings = settings
  }

  all(): RouteRecord[] {
    return [...this.#fencing.values(), ...this.#passing.values()]
  }

  /**
   * Returns the route's record, and creates it if necessary. If there is no room for it, returns
   * the record of `OTHER_ROUTES`.
   */
  of(route: string, isPass: boolean, now: number): RouteRecord {
    const records = this.#recordsOf(isPass)
    const known = records.get(route)
    if (known !== undefined) return known
    const isFull = this.#fencing.size + this.#passing.size >= MAX_ROUTE_RECORDS
    if (isFull && route !== OTHER_ROUTES && route !== NO_ROUTE)
      return this.of(OTHER_ROUTES, isPass, now)
    const key = { route, isPass }
    const settings = this.#settings()
    const record = createRouteRecord(key, settings.modeOf(key), settings.digestOf(key), now)
    records.set(route, record)
    return record
  }

  /** Deletes the record, and adds its totals to that of `OTHER_ROUTES`. */
  retire(record: RouteRecord): void {
    this.#recordsOf(record.isPass).delete(record.route)
    addTotals(this.of(OTHER_ROUTES, record.isPass, record.since), record)
  }

  #recordsOf(isPass: boolean): Map<string, RouteRecord> {
    return isPass ? this.#passing : this.#fencing
  }
}
