/**
 * Records the writes of a route that were slow, timed out, or got a response after which the API
 * may still work.
 */
import { NIGHTLY_MS } from '../../base/duration.ts'
import { HOUR_MS, isLaterMinute, type Example, type RouteRecord, type SlowWrite } from './types.ts'

export interface TimedWrite {
  readonly at: number
  readonly durationMs: number
  /** Called only if the write is kept, because describing every write would cost too much. */
  readonly example: () => Example
}

/** `limitMs` is `responseTimeout`. */
export function recordDuration(record: RouteRecord, write: TimedWrite, limitMs: number): void {
  const { at, durationMs, example } = write
  if (isWorthKeeping(record.slowest, durationMs, at))
    record.slowest = addSlowWrite(record.slowest, { example: example(), at, durationMs })
  if (durationMs > limitMs && isWorthKeeping(record.overdue, durationMs, at))
    record.overdue = addSlowWrite(record.overdue, { example: example(), at, durationMs })
}

export function recordUnfinished(
  { unfinished }: RouteRecord,
  { at, example }: TimedWrite,
  status: number,
): void {
  const known = unfinished.find((one) => one.status === status)
  if (known === undefined) {
    unfinished.push({ example: example(), at, status })
    return
  }
  if (isLaterMinute(at, known.at)) known.example = example()
  known.at = at
}

/**
 * Whether a write that ends `now` is slower than the last in the list, or has ended in a later
 * minute.
 */
export function isWorthKeeping(
  slowest: readonly SlowWrite[],
  durationMs: number,
  now: number,
): boolean {
  const last = slowest.at(-1)
  return last === undefined || durationMs > last.durationMs || isLaterMinute(now, last.at)
}

/** Keeps the slowest write of all, one for each of the last 26 hours, and the newest. */
export function addSlowWrite(slowest: readonly SlowWrite[], write: SlowWrite): SlowWrite[] {
  const slower = slowest.filter(({ durationMs }) => durationMs > write.durationMs)
  const hourly = slower.filter(({ at }, i) => {
    const earlier = slower[i - 1]
    return earlier === undefined || (write.at - at < NIGHTLY_MS && at - earlier.at >= HOUR_MS)
  })
  return [...hourly, write]
}
