/**
 * Removes details from the record of a route, but keeps the counts. Paths and senders can be
 * personal data.
 */
import { addPeriod, type DroppedRefusals, type RefusalGroup, type RouteRecord } from './types.ts'

/** Removes the details of writes from before `since`. The `RefusalTable` expires its own groups. */
export function dropDetails(record: RouteRecord, since: number): void {
  const isKept = ({ at }: { readonly at: number }) => at >= since
  record.slowest = record.slowest.filter(isKept)
  record.overdue = record.overdue.filter(isKept)
  record.unfinished = record.unfinished.filter(isKept)
  record.scopes &&= record.scopes.filter(isKept)
  if (record.timeout !== undefined && !isKept(record.timeout)) record.timeout = undefined
  const { recent } = record
  recent.stale = recent.stale.filter(({ until }) => until >= since)
  recent.tokenless = recent.tokenless.filter(({ until }) => until >= since)
}

/** Adds the group's counts to `record.dropped`. */
export function dropGroup(record: RouteRecord, group: RefusalGroup): void {
  const { reason, handling, count, since, until } = group
  addDropped(record, { reason, handling, count, since, until, openUntil: until })
}

export function addDropped(record: RouteRecord, more: DroppedRefusals): void {
  const dropped = (record.dropped ??= [])
  const known = dropped.find((one) => one.reason === more.reason && one.handling === more.handling)
  if (known === undefined) {
    dropped.push(more)
    return
  }
  addPeriod(known, more)
  known.openUntil = Math.max(known.openUntil, more.openUntil)
}
