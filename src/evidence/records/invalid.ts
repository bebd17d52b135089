import { ownCopy } from '../../base/text.ts'
import {
  addPeriod,
  type InvalidGroup,
  type InvalidRecord,
  type InvalidRequest,
  type Period,
} from './types.ts'

/**
 * This limit applies separately to requests with a token and to those without. So a scanner cannot
 * displace a worker.
 */
export const MAX_INVALID_GROUPS = 20

/** Keeps one sender from using all groups. */
export const MAX_OF_SENDER = 5

const MAX_REASON = 200

/**
 * Counts invalid requests, and lists the recent ones in groups. These are requests that were
 * refused before they had a route, and invalid or forbidden lease requests.
 */
export class InvalidRequests {
  readonly #groups = new Map<string, InvalidGroup>()
  #total: Period | undefined

  add(request: InvalidRequest, now: number, keptSince: number): void {
    this.#count({ count: 1, since: now, until: now })
    this.#expire(keptSince)
    this.#list({ ...request, reason: request.reason.slice(0, MAX_REASON), count: 1, until: now })
  }

  /**
   * Undefined if there was none. Also drops the groups that have had no request since `keptSince`.
   */
  read(keptSince: number): InvalidRecord | undefined {
    this.#expire(keptSince)
    const groups = [...this.#groups.values()].map((group) => ({ ...group }))
    return this.#total && { ...this.#total, groups }
  }

  /** Adds the record of an earlier run. */
  restore({ groups, ...total }: InvalidRecord): void {
    this.#count(total)
    for (const group of groups) this.#list(group)
  }

  #count(period: Period): void {
    if (this.#total === undefined) this.#total = period
    else addPeriod(this.#total, period)
  }

  #list(group: InvalidGroup): void {
    const { reason, method, sender, hasToken } = group
    const key = JSON.stringify([reason, method, sender, hasToken])
    const known = this.#groups.get(key)
    if (known !== undefined) {
      known.count += group.count
      known.until = Math.max(known.until, group.until)
      return
    }
    const alike = [...this.#groups.values()].filter((one) => one.hasToken === hasToken)
    const ofSender = alike.filter((one) => one.sender === sender)
    if (alike.length >= MAX_INVALID_GROUPS || ofSender.length >= MAX_OF_SENDER) return
    this.#groups.set(key, { ...group, reason: ownCopy(reason), method: method && ownCopy(method) })
  }

  #expire(keptSince: number): void {
    for (const [key, { until }] of this.#groups) if (until < keptSince) this.#groups.delete(key)
  }
}
