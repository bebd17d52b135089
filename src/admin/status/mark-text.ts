/** What a mark that shuts the owners out means for the switch to enforcing. */
import { parseToken } from '../../base/token.ts'
import type { Advice } from '../diagnosis/advice.ts'
import { wasLetThrough } from '../diagnosis/entries.ts'
import { isOutlier } from '../diagnosis/high-mark.ts'
import { command, readable } from '../diagnosis/words.ts'
import type { Overview, RecentEntry, ScopeView } from '../views.ts'
import type { Described } from './wording.ts'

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
