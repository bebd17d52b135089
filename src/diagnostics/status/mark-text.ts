/** The words for lost marks, and what a mark that is too high means for the switch to enforcing. */
import { parseToken } from '../../base/token.ts'
import type { Advice } from '../diagnosis/advice.ts'
import { wasLetThrough } from '../diagnosis/entries.ts'
import { isOutlier } from '../diagnosis/high-mark.ts'
import type { MarksLost } from '../findings/finding.ts'
import type { Launch, Overview, RecentEntry, ScopeView } from '../views.ts'
import { command, counted, readable, zonedTime } from '../words.ts'
import { resumeCommand } from './commands.ts'
import type { Described } from './wording.ts'

export function marksLost(finding: MarksLost, { launch }: Overview, now: number): Described {
  const { severity, at, count, scope, token } = finding
  const facts = `Since ${zonedTime(Date.parse(at), now)}, the history knows higher tokens than the store in at least ${counted(count, 'scope')}, such as ${readable(token)} in ${readable(scope)}.`
  if (severity === 'action') {
    return {
      title: 'The store has lost marks.',
      text: `${facts} No reset or prune explains that. Stale tokens can pass again, also in scopes that the history does not know.`,
      advice: [WRONG_STORE, ...adviseResume(launch)],
    }
  }
  return {
    title: 'The store may have lost marks.',
    text: `${facts} The proxy cannot tell whether the store has gone back or an operator has reset these marks, because it has found no record of a reset. If the store has gone back, stale tokens can pass again.`,
    advice: [MAYBE_RESET, ...adviseResume(launch)],
  }
}

const WRONG_STORE: Advice = {
  what: 'If the proxy has only opened the wrong store, start it with the right one.',
  why: 'Otherwise take the next two steps. With external tokens, restoring a backup is not enough, because it lacks the newest marks.',
}

const MAYBE_RESET: Advice = {
  what: 'Find out whether the store was restored, or these marks were reset.',
  why: 'After a reset, do nothing: this warning ends after 26 hours. Otherwise take the next two steps.',
}

/** The recovery from lost marks, for every store. */
function adviseResume(launch: Launch | undefined): Advice[] {
  return [
    {
      what: 'Choose a new generation, and prepare the workers and token.max for it.',
      why: "It must be above the generation of every token so far, which is 0 for plain numbers. With generation 1, workers send 1.42 instead of 42, but only for locks that they take from now on. Workers that use the proxy's leases need no change. This step alone protects only the scopes that the workers write again.",
    },
    {
      what: 'Then stop all proxies that use the store, run this command, and start them again.',
      why: "Replace GENERATION with the new generation, and use the proxy's directory and environment. Afterwards, every token of a lower generation is refused in every scope, and all leases have ended.",
      command: resumeCommand(launch),
      isNextStep: true,
    },
  ]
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
