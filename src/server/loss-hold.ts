/**
 * Refuses fenced requests and grants while the history shows that the store has lost marks. After a start,
 * they wait until the store has been compared with the history.
 *
 * The guarantee does not depend on the history. So if that comparison fails, requests pass after a
 * short wait.
 */
import { within, type Clock } from '../base/clock.ts'
import type { Config } from '../config/config.ts'
import type { Replica } from '../core/fence/replica/replica.ts'
import type { Hold } from '../model/hold.ts'
import type { Recording } from '../evidence/recording.ts'
import { REFUSALS } from '../http/problems.ts'

interface Dependencies {
  readonly recording: Pick<Recording, 'marks' | 'checkMarks'>
  readonly replica: Pick<Replica, 'isValid'>
  readonly config: () => Config
  readonly clock: Clock
}

/** How long requests wait for the comparison. */
const COMPARE_WAIT_MS = 3_000

/** Requests cause the checks, with at least this pause between two. */
const CHECK_PAUSE_MS = 500

export class LossHold {
  readonly #dependencies: Dependencies
  #checking: Promise<void> | undefined
  /** When the last check ended. */
  #checkedAt: number | undefined
  /** When requests stop waiting for the comparison. The first request sets it. */
  #deadline: number | undefined

  constructor(dependencies: Dependencies) {
    this.#dependencies = dependencies
  }

  /** Without `routes`, it returns the hold on grants. */
  holdOf(routes?: readonly string[]): Hold | undefined {
    const { recording, replica, config, clock } = this.#dependencies
    const { marks } = recording
    if (marks === 'no known loss' || !refusesAfterLoss(config(), routes)) return undefined
    if (!replica.isValid) return unavailable(REFUSALS.unavailable.detail)
    const checked = (this.#checking ??= this.#check())
    if (marks === 'lost') {
      if (this.#checkedAt !== undefined) return unavailable(LOST)
      // An earlier run may have recorded the loss, and a resume may have ended it since.
      return unavailable(COMPARING, () => within(clock, COMPARE_WAIT_MS, checked))
    }
    this.#deadline ??= clock.now() + COMPARE_WAIT_MS
    const leftMs = this.#deadline - clock.now()
    if (leftMs <= 0) return undefined
    return unavailable(COMPARING, () => within(clock, leftMs, checked).then(() => true))
  }

  async #check(): Promise<void> {
    const { recording, clock } = this.#dependencies
    const pauseMs = (this.#checkedAt ?? -Infinity) + CHECK_PAUSE_MS - clock.now()
    if (pauseMs > 0) await new Promise<void>((resolve) => clock.after(pauseMs, resolve))
    await recording.checkMarks()
    this.#checkedAt = clock.now()
    this.#checking = undefined
  }
}

/** Whether a loss of marks stops the requests of one of these routes. By default, of any route. */
export function refusesAfterLoss(config: Config, routes?: readonly string[]): boolean {
  if (config.store.create === 'always') return false
  return config.routes.some(
    ({ path, mode }) => mode === 'enforce' && (routes?.includes(path) ?? true),
  )
}

function unavailable(detail: string, whenReleased?: Hold['whenReleased']): Hold {
  return { whenReleased, refusal: 'unavailable', detail }
}

const COMPARING =
  'The proxy has not yet compared its store with its history. Nothing was forwarded. Try again.'

const LOST =
  'The store has lost marks: the history of the proxy has higher tokens. Nothing was forwarded. An operator brings the right store back, or runs "fencing-proxy store resume". "fencing-proxy status" has the steps.'
