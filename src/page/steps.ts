/** Decides where the page prints each remedy, and which part of a step is bold. */
import { diagnosisOf } from '../explain/scope/diagnosis.ts'
import { scopeSettingsOf } from '../explain/scope/situation.ts'
import { groupScopes } from '../explain/scope/summary.ts'
import { firstRemedy, type Advice } from '../explain/remedies/advice.ts'
import type { Overview, ScopeView } from '../explain/views.ts'

export interface Steps {
  /** The advice for the most urgent of the scopes that the headline is about. */
  readonly first?: { readonly scope: string; readonly advice: readonly Advice[] } | undefined
  /** The advice for the whole deployment. */
  readonly general: readonly Advice[]
}

/**
 * The steps under the headline. They are the same whichever scope is selected, so that a click does
 * not move the list of scopes. `selected` only replaces the overview's copy of that scope.
 */
export function stepsOf(
  overview: Overview,
  general: readonly Advice[],
  selected: ScopeView | undefined,
): Steps {
  const [finding] = overview.findings
  const scopes = finding !== undefined && 'scopes' in finding ? finding.scopes : []
  const listed = groupScopes(overview).flatMap((group) => group.scopes)
  const name = listed.find(({ scope }) => scopes.includes(scope))?.scope
  const view = [selected, ...overview.busy].find((one) => one?.scope === name)
  if (view === undefined) return { general }
  const now = Date.parse(overview.now)
  const own = diagnosisOf(view, scopeSettingsOf(overview), now).advice
  const advice = without(own, general)
  return { first: advice.length === 0 ? undefined : { scope: view.scope, advice }, general }
}

/**
 * The advice for `scope` that is not under the headline. Steps that are printed there for another
 * scope are repeated. Otherwise only the risky one of two choices might remain.
 */
export function remainingSteps(
  scope: string,
  advice: readonly Advice[],
  { first, general }: Steps,
): Advice[] {
  return without(advice, first?.scope === scope ? [...first.advice, ...general] : general)
}

/**
 * Removes the remedies that are already printed, each as a whole. One step with the same text is
 * enough for a match, because a finding has the commands for only one of its scopes.
 */
function without(advice: readonly Advice[], printed: readonly Advice[]): Advice[] {
  if (advice.length === 0) return []
  const remedy = firstRemedy(advice)
  const isPrinted = remedy.some(({ text }) => printed.some((step) => step.text === text))
  return [...(isPrinted ? [] : remedy), ...without(advice.slice(remedy.length), printed)]
}

/**
 * The action is the first sentence that is not a question. It includes its condition, such as "Only
 * if …".
 */
export function splitAction(text: string): { before: string; action: string; after: string } {
  const sentences = text.split(/(?<=[.?] )/)
  const index = sentences.findIndex((sentence) => !sentence.endsWith('? '))
  const before = sentences.slice(0, index).join('')
  const action = (sentences[index] ?? '').trimEnd()
  return { before, action, after: text.slice(before.length + action.length) }
}
