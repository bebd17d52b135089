/**
 * Explains the state of the fence for the web UI and `fencing-proxy show`. This directory is pure, and also runs
 * in browsers.
 *
 * `situation.ts` works out who waits for what. The other files turn that into text.
 */
import type { ScopeView } from '../views.ts'
import { readable, type RichText } from '../words.ts'
import { adviceOn, type Advice } from './advice.ts'
import { eventsOf, type DiagnosisEvent } from './events.ts'
import { lanesOf, type Lane } from './lanes.ts'
import { situationOf, type ScopeSettings } from './situation.ts'
import { verdictOf } from './verdict.ts'

export type { Advice } from './advice.ts'
export type { DiagnosisEvent } from './events.ts'
export type { Lane } from './lanes.ts'
export type { Tone, RichText } from '../words.ts'

/** The state of one scope, and what to do about it. All times are ms since 1970. */
export interface Diagnosis {
  /** The exact name, for the admin API. */
  readonly scope: string
  /** The name, sanitized for display. */
  readonly name: string
  /** Who owns the scope, and whether it is blocked. */
  readonly verdict: RichText
  /** One for each owner and each client that requests the lease, oldest first. */
  readonly lanes: readonly Lane[]
  /** At least one, even if it is "Nothing." */
  readonly advice: readonly Advice[]
  /** The newest first. */
  readonly events: readonly DiagnosisEvent[]
}

/** `now` in ms since 1970, by the clock that the view was made with. */
export function diagnosisOf(view: ScopeView, settings: ScopeSettings, now: number): Diagnosis {
  const situation = situationOf(view, settings, now)
  return {
    scope: view.scope,
    name: readable(view.scope, 200),
    verdict: verdictOf(situation),
    lanes: lanesOf(situation),
    advice: adviceOn(situation),
    events: eventsOf(situation),
  }
}
