/** The words for lost marks, and what a mark that is too high means for the switch to enforcing. */
import { parseToken } from '../../base/token.ts'
import type { Advice } from '../diagnosis/advice.ts'
import { wasLetThrough } from '../diagnosis/entries.ts'
import { isOutlier } from '../diagnosis/high-mark.ts'
import type { MarksLost } from '../findings/finding.ts'
import type { Overview, RecentEntry, ScopeView } from '../views.ts'
import { command, counted, readable, zonedTime } from '../words.ts'
import type { Described } from './wording.ts'

export function marksLost({ at, count, scope, token }: MarksLost, now: number): Described {
  return {
    title: 'The store has lost marks.',
    text: `Since ${zonedTime(Date.parse(at), now)}, the history knows higher tokens than the store in at least ${counted(count, 'scope')}, such as ${readable(token)} in ${readable(scope)}. No reset or prune explains that. Stale tokens can pass again.`,
    advice: [
      {
        what: 'Stop the proxy, and put the right store back, or restore a backup.',
        why: 'See "Restore" in the manual.',
      },
      {
        what: 'If marks stay missing, raise each to its last token.',
        why: 'status then names the next scope. Or stop all workers that were running, and give the new ones a higher generation.',
        command: command('raise', scope, token),
      },
    ],
  }
}

const KEEP_OBSERVING: Advice = {
  what: 'Keep observing until the mark is corrected.',
  why: 'Enforcing would refuse every write with a token below it.',
}

/** Replaces the advice to enforce. One token far below its mark is too little for a finding, so that only adds a step. */
export function unlessMarkIsWrong(described: Described, overview: Overview): Described {
  const { findings, recent, leases } = overview
  if (findings.some(({ kind }) => kind === 'mark_too_high' || kind === 'locked_out'))
    return { ...described, advice: [KEEP_OBSERVING] }
  const doubtful = leases ? undefined : recent.find(isFarBelowMark)
  if (doubtful === undefined) return described
  const { scope = '', token = '', mark = '' } = doubtful
  const check = {
    what: `Before you enforce, check the mark of ${readable(scope)}.`,
    why: `The token ${readable(token)} was far below the mark ${readable(mark)}. If the mark is wrong, enforcing locks the owner out.`,
    command: command('show', scope),
  }
  return { ...described, advice: [check, ...described.advice] }
}

function isFarBelowMark(entry: RecentEntry): boolean {
  const { event, mark = '', token = '' } = entry
  const isForwarded = event === 'stale_write' && wasLetThrough(entry)
  return isForwarded && isOutlier(parseToken(mark), parseToken(token))
}

/** Whether the last stale write in each of these scopes was forwarded. */
export function onlyObserved(scopes: readonly string[], busy: readonly ScopeView[]): boolean {
  return busy
    .filter(({ scope }) => scopes.includes(scope))
    .flatMap(({ history }) => history.find(({ event }) => event === 'stale_write') ?? [])
    .every(wasLetThrough)
}
