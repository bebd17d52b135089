/** Finds out why a scope's writes were refused, or would have been, and looks up the remedies. */
import { groupBy, sumBy } from '../../base/lists.ts'
import { parseToken } from '../../model/token.ts'
import { nameReason, nameRequest } from '../findings/wording.ts'
import type { HistoryEntry } from '../../evidence/history/history.ts'
import { firstRemedy, nothing, type Advice } from '../remedies/advice.ts'
import { remedyFor, type Context } from '../remedies/remedies.ts'
import type { ScopeView } from '../views.ts'
import { HOUR, MINUTE, countOf, plainText, readable } from '../words.ts'
import { causeOf, isOverlapped, isRead, nounOf, wasLetThrough, wouldBeRefused } from './entries.ts'
import { isOutlier } from './high-mark.ts'
import { sendersOf, wasResumed } from './owners.ts'
import { isUnowned, type Situation } from './situation.ts'
import { gaps } from './verdict.ts'

/** Advice on the writes of the last hour, as one list for each cause. */
export function adviseOnWrites(situation: Situation, overview: Context['overview']): Advice[][] {
  const { view, now, highMark } = situation
  const remedy: Remedy = (cause, entries) =>
    remedyFor(cause, {
      ...contextOf(entries),
      scope: view.scope,
      mark: readable(view.mark),
      overview,
    })
  const recent = view.history.filter(({ until }) => now - Date.parse(until) < HOUR)
  const stale = recent.filter(({ event }) => event === 'stale_write')
  // Under a mark that is too high, stale writes are not late.
  const forwarded =
    highMark === undefined ? stale.filter((one) => wasLetThrough(one) && !isRead(one)) : []
  const landedLate = [...forwarded, ...recent.filter(isOverlapped)]
  const timedOut = recent.filter(
    ({ event, result }) => event === 'outcome_unknown' && result === 'timeout',
  )
  return [
    onStaleWrites(situation, stale, remedy),
    landedLate.length === 0 ? [] : remedy('landed_late', landedLate),
    timedOut.length === 0 ? [] : remedy('outcome_unknown', timedOut),
    ...mistakesIn(recent.filter((entry) => !isMeantToPass(entry, overview))).map(
      ({ cause, entries }) => firstRemedy(remedy(cause, entries)),
    ),
  ]
}

type Remedy = (cause: string, entries: readonly HistoryEntry[]) => Advice[]

function contextOf(entries: readonly HistoryEntry[]): Context {
  const { route, method, path } = entries[0] ?? {}
  const request =
    method === undefined || path === undefined ? undefined : nameRequest({ method, path })
  return { who: sendersOf(entries), request, route }
}

/**
 * Says in plain sentences who has tried to write to a scope that has no mark, and what they should
 * change.
 */
export function describeUnowned(
  known: Pick<ScopeView, 'history' | 'trouble'>,
  overview: Context['overview'],
): string[] {
  const sentences = mistakesIn(known.history).flatMap(({ cause, entries }) => {
    const [newest] = entries
    const count = sumBy(entries, (entry) => entry.count)
    const writes = `${countOf(count, nounOf(entries))} of ${sendersOf(entries)}`
    // Give no remedy. A setting may let these writes pass on purpose, and this text has no room to
    // say so.
    if (wasLetThrough(newest)) return [`${writes} ${wouldBeRefused(newest)}: ${nameReason(cause)}.`]
    const steps = remedyFor(cause, { ...contextOf(entries), overview })
    const inWords = firstRemedy(steps).filter(({ command }) => command === undefined)
    return [
      `${writes} ${count === 1 ? 'was' : 'were'} refused: ${nameReason(cause)}.`,
      ...inWords.map(({ text }) => text),
    ]
  })
  return [...sentences, ...gaps(known).map(plainText)]
}

/**
 * Causes that do not show a client's mistake. A stale token may belong to a former owner. The other
 * causes lie in the store, the API or the network.
 */
const NO_MISTAKES = new Set([
  'stale',
  'busy',
  'unavailable',
  'unreachable',
  'incomplete',
  'unbuffered',
])

const MAX_CAUSES = 6

/**
 * Groups the entries that show a mistake of their client by cause, and by whether they were
 * forwarded.
 */
function mistakesIn(history: readonly HistoryEntry[]) {
  return groupBy(history, (entry) => `${causeOf(entry)} ${wasLetThrough(entry)}`)
    .flatMap((entries) => {
      const cause = causeOf(entries[0])
      return cause === undefined || NO_MISTAKES.has(cause) ? [] : [{ cause, entries }]
    })
    .slice(0, MAX_CAUSES)
}

/** Whether a setting such as `missingToken: pass` has let these writes through. */
function isMeantToPass(
  { event, route, result }: HistoryEntry,
  overview: Context['overview'],
): boolean {
  const rows = overview?.routes.find((one) => one.route === route)?.refusals ?? []
  return (
    event === 'write_passed' &&
    rows.some(({ reason, handling }) => reason === result && handling === 'passed')
  )
}

/** This many refusals in an hour suggest a client that ignores them. */
const MANY = 20

function onStaleWrites(
  situation: Situation,
  stale: readonly HistoryEntry[],
  remedy: Remedy,
): Advice[] {
  const { view, settings, highMark, lacksGeneration, now } = situation
  // With leases, the next lease request gets a token above the mark.
  const isExternal = settings.leases !== true && view.raisedBy?.holder === undefined
  const isFarBelow = ({ token = '' }: HistoryEntry) =>
    isOutlier(parseToken(view.mark), parseToken(token))
  if (highMark !== undefined || (isExternal && !wasResumed(view) && stale.some(isFarBelow)))
    return remedy('mark_too_high', stale)
  if (isExternal && (lacksGeneration || stale.length > 0) && isUnowned(situation, view.mark))
    return remedy('locked_out', stale)
  const refused = stale.filter((entry) => !wasLetThrough(entry))
  const persistent = groupBy(refused, ({ token }) => token).find(
    (same) => sumBy(same, ({ count }) => count) >= MANY && now - Date.parse(same[0].until) < MINUTE,
  )
  if (persistent !== undefined) return remedy('stale', persistent)
  return refused.length === 0
    ? []
    : [nothing(`The fence did its work: it kept stale ${nounOf(refused)}s from the API.`)]
}
