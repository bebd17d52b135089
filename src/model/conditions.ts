/**
 * A condition is a problem that lasts. Conditions are raised and cleared here, and appear in the
 * log, the findings and the metric `fencing_findings`. `test/server/log-events.slow.test.ts` lists
 * the warnings that are logged without a condition.
 */
import { monotonicClock, within } from '../base/clock.ts'
import type { Place } from '../base/command.ts'
import { NIGHTLY_MS } from '../base/duration.ts'
import { stepsInOneLine, type waysAt } from '../base/explanation.ts'
import type { Log } from '../base/log.ts'
import { CONDITIONS, remedyOf, type ConditionCode, type ConditionKind } from './condition-kinds.ts'

/**
 * A raised condition, as replicas report it to each other. All values are JSON, and times are ms
 * since 1970.
 */
export interface Condition extends Pick<ConditionKind, 'severity' | 'summary'> {
  /** The `event` field of the condition's log line. */
  readonly event: string
  readonly code: string
  readonly cause: string
  /** The steps, in one line. */
  readonly remedy: string
  readonly since: number
  /** How long a wait still takes. It is 0 or absent if that is not known. */
  readonly leftMs?: number | undefined
  /** They replace `remedy`, which 2.0.0 shows in their place. */
  readonly ways?: ReturnType<typeof waysAt> | undefined
  /** The highest mark that an outdated store should have. */
  readonly highest?: { readonly scope: string; readonly token: string } | undefined
}

interface Line {
  readonly event: string
  readonly [field: string]: unknown
}

interface Details extends Pick<Condition, 'ways' | 'highest'> {
  /** Distinguishes conditions with the same code, such as those of two files. */
  readonly subject?: string | undefined
  /** The text for `status`. Set it if the message is incomplete without the line's fields. */
  readonly cause?: string
  /** When the problem began. By default, when the condition was first raised. */
  readonly since?: number
  /** Gives `Condition.leftMs` for each report. */
  readonly leftMs?: () => number
  /** Logs the line. By default, the line is logged as a plain warning. */
  readonly write?: (line: Line, message: string) => void
}

/** Pass this as `write` if the line has already been logged. */
export const ALREADY_LOGGED = (): void => undefined

/** Raises and clears conditions. It must not reject. */
type Check = () => void | Promise<void>

interface Raised {
  readonly code: ConditionCode
  readonly condition: Condition
  readonly endsAt: number
  readonly leftMs: Details['leftMs']
}

export class Conditions {
  readonly log: Log
  /** For the commands that a line suggests. */
  readonly place: Place
  readonly #raised = new Map<string, Raised>()
  /** Maps each check to its run in progress, if any. A check that hangs is not started again. */
  readonly #checks = new Map<Check, Promise<void> | undefined>()

  constructor(log: Log, place: Place = {}) {
    this.log = log
    this.place = place
  }

  /** Logs the line, and reports the condition until it is cleared. */
  raise(code: ConditionCode, line: Line, message: string, details: Details = {}): void {
    const { subject = '', cause = message, write, ways, highest, leftMs } = details
    if (write === undefined) this.log.warn(line, message)
    else write(line, message)
    const { severity, summary, expires }: ConditionKind = CONDITIONS[code]
    const [key, now] = [`${code} ${subject}`, Date.now()]
    const since = details.since ?? this.#raised.get(key)?.condition.since ?? now
    const remedy = stepsInOneLine(remedyOf(code) ?? [])
    const condition = { event: line.event, code, severity, summary, cause, remedy, since }
    const endsAt = expires ? now + NIGHTLY_MS : Infinity
    this.#raised.set(key, { code, condition: { ...condition, ways, highest }, endsAt, leftMs })
  }

  /** Clears one condition or, without a `subject`, all conditions with this code. */
  clear(code: ConditionCode, subject?: string): void {
    if (subject !== undefined) this.#raised.delete(`${code} ${subject}`)
    else
      for (const [key, raised] of this.#raised) if (raised.code === code) this.#raised.delete(key)
  }

  /** Runs `check` at each `refresh`, until the returned function is called. */
  addCheck(check: Check): () => void {
    this.#checks.set(check, undefined)
    return () => void this.#checks.delete(check)
  }

  /** Runs the checks, and waits for them at most `withinMs`. */
  async refresh(withinMs: number): Promise<void> {
    const runs = [...this.#checks].map(([check, running]) => running ?? this.#run(check))
    await within(
      monotonicClock,
      withinMs,
      Promise.all(runs).then(() => undefined),
    )
  }

  #run(check: Check): Promise<void> {
    const running = Promise.resolve(check()).finally(() => {
      if (this.#checks.has(check)) this.#checks.set(check, undefined)
    })
    this.#checks.set(check, running)
    return running
  }

  list(): Condition[] {
    const now = Date.now()
    return [...this.#raised.values()]
      .filter(({ endsAt }) => now < endsAt)
      .map(({ condition, leftMs }) => (leftMs ? { ...condition, leftMs: leftMs() } : condition))
  }
}
