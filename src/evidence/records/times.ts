import { announcesWork } from '../../model/settle.ts'
import type { ForwardedWrite } from '../../core/proxy/write-event.ts'
import { withOwnTexts, type Examples, type RecordedWrite } from './examples.ts'
import type { RecordSettings } from '../record-settings.ts'
import { addSlowWrite, isWorthKeeping } from './route-record.ts'
import { isLaterMinute, type Example, type RouteRecord } from './types.ts'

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
      if (announcesWork(outcome.status, settle))
        this.#recordUnfinished(record, write, outcome.status, settings, at)
    } else if (outcome.why === 'timeout') {
      const example = this.#exampleOf(write, settings)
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
      const example = this.#exampleOf(write, settings)
      record.slowest = addSlowWrite(record.slowest, { example, at, durationMs })
    }
    if (durationMs > settings.responseTimeoutMs && isWorthKeeping(record.overdue, durationMs, at)) {
      const example = this.#exampleOf(write, settings)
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
      unfinished.push({ example: this.#exampleOf(write, settings), at, status })
      return
    }
    // Some APIs respond to every write with 202, and describing each would cost too much.
    if (isLaterMinute(at, known.at)) known.example = this.#exampleOf(write, settings)
    known.at = at
  }

  #exampleOf(write: Write, settings: RecordSettings): Example {
    return withOwnTexts(this.#examples.of(write, settings))
  }
}
