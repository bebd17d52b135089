import type { Procedure, Step } from '../../base/explanation.ts'
import { command, readable } from '../words.ts'

/**
 * A step in `status`, `show` and the page. Its `text` includes its placeholders and its risk,
 * because the short form of `status` leaves `why` out. Its own steps and cases are always shown.
 */
export interface Advice extends Step, Procedure {
  /** Background, and other choices. */
  readonly why?: string | undefined
  /** Replaces `text` in the forms that print all notes. */
  readonly besideNotes?: string
  /** Set if this step continues the remedy of the step before it. */
  readonly isNextStep?: true
  /** Set if the advice is to do nothing. Leave it out next to other advice that needs action. */
  readonly isNothing?: true
  /** The scope that `command` shows. The page links to it instead. */
  readonly scope?: string
}

export function lookAt(scope: string): Advice {
  return { text: `Look at ${readable(scope)}.`, command: command('show', scope), scope }
}

export function nothing(why: string): Advice {
  return { text: 'Nothing.', why, isNothing: true }
}

/** Makes one remedy of steps that belong together. */
export function inSequence(steps: readonly Advice[]): Advice[] {
  return steps.map((step, i) => (i === 0 ? step : { ...step, isNextStep: true }))
}

/** The first of several remedies, with all its steps. */
export function firstRemedy(advice: readonly Advice[]): Advice[] {
  const second = advice.findIndex(({ isNextStep }, i) => i > 0 && isNextStep !== true)
  return advice.slice(0, second === -1 ? undefined : second)
}
