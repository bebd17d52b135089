import type { Log } from '../base/log.ts'

/** How many lines of one kind are written in a window. The rest is only counted. */
const LINES = 100
const WINDOW_MS = 10_000

/** The fields of a log line. `event`, `route` and `result` make up its kind. */
export interface Line {
  readonly event: string
  /** The route's label. */
  readonly route?: string | undefined
  readonly result?: string | undefined
  readonly [field: string]: unknown
}

interface Window {
  readonly first: Line
  lines: number
  leftOut: number
  readonly timer: NodeJS.Timeout
}

/**
 * A rate-limited log for refusals. A client that ignores its refusals can cause thousands per
 * second, which must neither fill the disk nor hide other lines. For each kind, the first hundred
 * in ten seconds are logged, then one line with the number dropped. That normally covers every
 * refusal, even when many owners change at once. The metrics count all of them.
 */
export class ThrottledLog {
  readonly #log: Log
  readonly #windows = new Map<string, Window>()

  constructor(log: Log) {
    this.#log = log
  }

  /** For failures that cause refusals, such as those of the store. */
  error(line: Line, message: string): void {
    if (this.#hasRoom(line)) this.#log.error(line, message)
  }

  /** `more` returns further fields. It is called only if the line is written. */
  warn(line: Line, message: string, more?: () => object): void {
    if (this.#hasRoom(line)) this.#log.warn({ ...line, ...more?.() }, message)
  }

  /** For refusals that are part of normal operation, such as a lease that somebody else holds. */
  info(line: Line, message: string, more?: () => object): void {
    if (this.#hasRoom(line)) this.#log.info({ ...line, ...more?.() }, message)
  }

  /** Logs how many lines were left out so far. */
  flush(): void {
    for (const key of this.#windows.keys()) this.#close(key)
  }

  #hasRoom(line: Line): boolean {
    const key = `${line.event} ${line.result} ${line.route}`
    const window = this.#windows.get(key) ?? this.#open(key, line)
    if (window.lines === LINES) {
      window.leftOut++
      return false
    }
    window.lines++
    return true
  }

  #open(key: string, first: Line): Window {
    const timer = setTimeout(() => this.#close(key), WINDOW_MS)
    timer.unref()
    const window = { first, lines: 0, leftOut: 0, timer }
    this.#windows.set(key, window)
    return window
  }

  #close(key: string): void {
    const window = this.#windows.get(key)
    if (window === undefined) return
    this.#windows.delete(key)
    clearTimeout(window.timer)
    const { leftOut, first } = window
    if (leftOut === 0) return
    const { event, route, result } = first
    this.#log.warn(
      { event: 'lines_left_out', of: event, route, result, count: leftOut },
      'too many refusals of one kind to log each of them',
    )
  }
}
