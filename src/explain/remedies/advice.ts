import type { Procedure } from '../../base/explanation.ts'

/** One step that an operator can take. */
export interface Advice {
  /**
   * The whole step, including its placeholders and its risk. The short form of `status` prints only
   * this, `command` and `procedure`.
   */
  readonly what: string
  /** Background, and other choices. */
  readonly why?: string | undefined
  /** What to type in a terminal, or to put into a file. */
  readonly command?: string | undefined
  /** Numbered steps and cases, which are always shown together. */
  readonly procedure?: Procedure | undefined
  /** Set if this step continues the remedy of the step before it. */
  readonly isNextStep?: true
  /** Set if the advice is to do nothing. Leave it out next to other advice that needs action. */
  readonly isNothing?: true
  /** Equal for the same step of the same cause on one route, however it names the senders. */
  readonly key?: string
}

/** Follows a reference to the notes. The forms that print all notes leave it out. */
export const IN_FULL_STATUS = ' in status --verbose'

export function nothing(why: string): Advice {
  return { what: 'Nothing.', why, isNothing: true }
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
