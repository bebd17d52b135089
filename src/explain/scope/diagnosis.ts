/**
 * Explains the state of one scope for the web UI and `fencing-proxy show`. This directory is pure,
 * and also runs in browsers.
 *
 * `situation.ts` works out who waits for what. `verdict.ts` and `advice.ts` put that into words.
 * Past events are only drawn (`lanes.ts`) and listed (`history-lines.ts`).
 */
import type { Advice } from '../remedies/advice.ts'
import type { ScopeView } from '../views.ts'
import type { RichText } from '../words.ts'
import { adviceOn } from './advice.ts'
import { lanesOf, type Lane } from './lanes.ts'
import { situationOf, type ScopeSettings } from './situation.ts'
import { describeMark, verdictOf } from './verdict.ts'

/** The state of one scope, and what to do about it. All times are ms since 1970. */
export interface Diagnosis {
  /** The scope's mark, who set it, and when. */
  readonly mark: string
  /** Who owns the scope, and whether it is blocked. */
  readonly verdict: RichText
  /** One for each owner and each client that requests the lease, oldest first. */
  readonly lanes: readonly Lane[]
  /** At least one, even if it is "Nothing." */
  readonly advice: readonly Advice[]
}

/** `now` must come from the same clock as the times in `view`. */
export function diagnosisOf(view: ScopeView, settings: ScopeSettings, now: number): Diagnosis {
  const situation = situationOf(view, settings, now)
  return {
    mark: describeMark(view, now),
    verdict: verdictOf(situation),
    lanes: lanesOf(situation),
    advice: adviceOn(situation),
  }
}
