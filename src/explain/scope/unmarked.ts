/** What is known about a scope that has no mark. */
import { groupBy, sumBy } from '../../base/lists.ts'
import { reportsLostMarks } from '../findings/topics/marks.ts'
import { nameReason, nameRequest } from '../findings/wording.ts'
import { firstRemedy } from '../remedies/advice.ts'
import { remedyFor, type Context } from '../remedies/remedies.ts'
import type { Overview, ScopeView } from '../views.ts'
import { countOf, plainText } from '../words.ts'
import { causeOf, isMistake, nounOf, wasLetThrough, wouldBeRefused } from './entries.ts'
import { sendersOf } from './owners.ts'
import { gaps } from './verdict.ts'

/** Adds the cause to the proxy's response, which cannot tell whether the store has lost marks. */
export function withCause(detail: string, { findings }: Overview): string {
  return findings.some(reportsLostMarks)
    ? `The store may have lost the mark. ${detail}`
    : `${detail} A scope has no mark before its first owner, or after a prune.`
}

const MAX_CAUSES = 6

/** Says in plain sentences who has tried to write to the scope, and what they should change. */
export function describeUnmarked(
  known: Pick<ScopeView, 'history' | 'trouble'>,
  overview: Context['overview'],
): string[] {
  const mistakes = known.history.filter(isMistake)
  const groups = groupBy(mistakes, (entry) => `${causeOf(entry)} ${wasLetThrough(entry)}`)
  const sentences = groups.slice(0, MAX_CAUSES).flatMap((entries) => {
    const [newest] = entries
    const [cause = '', who] = [causeOf(newest), sendersOf(entries)]
    const count = sumBy(entries, (entry) => entry.count)
    const writes = `${countOf(count, nounOf(entries))} of ${who}`
    // Give no remedy. A setting may let these writes pass on purpose, and this text has no room to
    // say so.
    if (wasLetThrough(newest)) return [`${writes} ${wouldBeRefused(newest)}: ${nameReason(cause)}.`]
    const { route, method, path } = newest
    const request = method && path && nameRequest({ method, path })
    const steps = firstRemedy(remedyFor(cause, { who, request, route, overview }))
    return [
      `${writes} ${count === 1 ? 'was' : 'were'} refused: ${nameReason(cause)}.`,
      ...steps.filter(({ command }) => command === undefined).map(({ text }) => text),
    ]
  })
  return [...sentences, ...gaps(known).map(plainText)]
}
