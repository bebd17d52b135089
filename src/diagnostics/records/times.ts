import { NIGHTLY_MS } from '../../base/duration.ts'
import { outlastsSettle } from '../../base/settle.ts'
import type { ForwardedWrite } from '../../core/proxy/write-event.ts'
import type { Examples, RecordedWrite } from './examples.ts'
import type { RecordSettings } from './reclassify.ts'
import { addSlowWrite, isWorthKeeping } from './route-record.ts'
import { isLaterMinute, type RouteRecord } from './types.ts'

/**
 * Records the writes of a route that were slow, timed out, or got a response after which the API
 * may still work.
 */
export class TimeRecorder<Write extends RecordedWrite> {
  readonly #examples: Examples<Write>

  constructor(examples: Examples<Write>) {
    this.#examples = examples
  }

  record(
    record: RouteRecord,
    write: Write,
    { outcome, upstreamMs: durationMs }: ForwardedWrite,
    settings: RecordSettings,
    at: number,
  ): void {
    if (durationMs === undefined) return
    const settle = write.rules?.settle ?? settings.settle
    this.recordDuration(record, write, durationMs, settings, at)
    if (outcome.kind === 'responded') {
      if (settle.statuses.includes(outcome.status))
        this.#recordUnfinished(record, write, outcome.status, settings, at)
    } else if (outcome.why === 'timeout') {
      const isKnown = record.timeout !== undefined && at - record.timeout.at < NIGHTLY_MS
      if (settle.isConfigured && isKnown) return
      const example = this.#examples.timed(write, settings)
      record.timeout = { example, at, durationMs, limitMs: settings.responseTimeoutMs }
    }
  }

  recordDuration(
    record: RouteRecord,
    write: Write,
    durationMs: number,
    settings: RecordSettings,
    at: number,
  ): void {
    if (isWorthKeeping(record.slowest, durationMs, at)) {
      const example = this.#examples.timed(write, settings)
      record.slowest = addSlowWrite(record.slowest, { example, at, durationMs })
    }
    const isOverdue = outlastsSettle(durationMs, write.rules?.settle ?? settings.settle)
    if (isOverdue && isWorthKeeping(record.overdue, durationMs, at)) {
      const example = this.#examples.timed(write, settings)
      record.overdue = addSlowWrite(record.overdue, { example, at, durationMs })
    }
  }

  #recordUnfinished(
    { unfinished }: RouteRecord,
    write: Write,
    status: number,
    settings: RecordSettings,
    at: number,
  ): void {
    const known = unfinished.find((one) => one.status === status)
    if (known === undefined) {
      unfinished.push({ example: this.#examples.timed(write, settings), at, status })
      return
    }
    // Some APIs respond to every write with 202, and describing each would cost too much.
    if (isLaterMinute(at, known.at)) known.example = this.#examples.timed(write, settings)
    known.at = at
  }
}
