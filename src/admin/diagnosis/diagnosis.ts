/**
 * What the state of the fence means, in words: for the page, and for `fencing-proxy show`. Everything here is
 * pure, and runs in browsers, too.
 *
 * `situation.ts` finds out who waits for what. The other files put it into words.
 */
import type { ScopeView, Settings } from '../views.ts'
import { adviceOn, type Advice } from './advice.ts'
import { eventsOf, type DiagnosisEvent } from './events.ts'
import { lanesOf, type Lane } from './lanes.ts'
import { situationOf } from './situation.ts'
import { verdictOf } from './verdict.ts'
import { readable, type RichText } from './words.ts'

export type { Advice } from './advice.ts'
export type { DiagnosisEvent } from './events.ts'
export type { Lane } from './lanes.ts'
export { summaryOf, type Summary } from './summary.ts'
export type { Tone, RichText } from './words.ts'

/** What has become of one scope, and what to do about it. All times are ms since 1970. */
export interface Diagnosis {
  /** As the admin port takes it. */
  readonly scope: string
  /** The scope as people can read it. */
  readonly name: string
  /** Who owns it, and whether that works. One or two sentences. */
  readonly verdict: RichText
  /** One for each owner and each who wants to be, oldest first. */
  readonly lanes: readonly Lane[]
  /** At least one, even if it is "Nothing." */
  readonly advice: readonly Advice[]
  /** The newest first. */
  readonly events: readonly DiagnosisEvent[]
}

/** `now` in ms since 1970, by the clock that the view was made with. */
export function diagnosisOf(view: ScopeView, settings: Settings, now: number): Diagnosis {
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
