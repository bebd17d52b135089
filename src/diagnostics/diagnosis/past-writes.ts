/** Describes the writes of the last hour that went wrong: one sentence for each kind, all in the past tense. */
import type { HistoryEntry } from '../history/history.ts'
import {
  andOthers,
  counted,
  duration,
  readable,
  strong,
  thousands,
  type RichText,
} from '../words.ts'
import { MAX_REASONS, type ClientErrors } from './client-errors.ts'
import { lateWriter, sendersOf, type Late, type Situation } from './situation.ts'

export function describePastWrites(situation: Situation): RichText[] {
  const { errors, highMark, now } = situation
  // Under a mark that is too high, stale writes are not late.
  const late = highMark === undefined ? situation.late : []
  const forwarded = late.filter(({ passed }) => passed)
  const refused = late.filter(({ passed }) => !passed)
  return [
    ...describeLate(situation, forwarded),
    ...describeOverlaps(situation.overlapped),
    ...describeTimeouts(situation),
    ...describeLate(situation, refused),
    ...describeErrors(errors, now),
  ]
}

export function describeErrors(errors: readonly ClientErrors[], now: number): RichText[] {
  const sentences = errors
    .slice(0, MAX_REASONS)
    .map(({ who, how, count, until, wouldBeRefused }) => {
      const ago = `${duration(now - until)} ago`
      const what = count === 1 ? `${how}, ${ago}` : `${thousands(count)} times ${how}, last ${ago}`
      const fate = wouldBeRefused === undefined ? 'refused' : `forwarded, but ${wouldBeRefused}`
      return [strong(who), ` wrote ${what}; ${count === 1 ? 'that was' : 'those were'} ${fate}.`]
    })
  const more = errors.length - sentences.length
  return more === 0
    ? sentences
    : [...sentences, [`The history has ${counted(more, 'other reason')}.`]]
}

/** Names the latest of these owners, whose writes all had the same fate, and counts the rest. */
function describeLate(situation: Situation, late: readonly Late[]): RichText[] {
  const latest = late.at(-1)
  if (latest === undefined) return []
  const { owner, count, senders, passed } = latest
  const fate = passed ? 'forwarded, but would be refused in enforce mode' : 'refused'
  const writes = count === 1 ? 'late write was' : `${counted(count, 'late write')} were`
  const sentence =
    senders.length > 1
      ? [
          strong(andOthers(senders[0] ?? '', senders.length)),
          ` wrote with the old token ${readable(owner.token)}; their ${writes} ${fate}.`,
        ]
      : [
          strong(lateWriter(situation, owner.token, senders[0])),
          ` did not notice that it had lost the scope; its ${writes} ${fate}.`,
        ]
  const more = total(late) - count
  if (more === 0) return [sentence]
  return [
    sentence,
    [
      more === 1
        ? 'So was one write with another old token.'
        : `So were ${counted(more, 'write')} with other old tokens.`,
    ],
  ]
}

function describeOverlaps(overlapped: readonly HistoryEntry[]): RichText[] {
  const count = total(overlapped)
  if (count === 0) return []
  const open = `${count === 1 ? 'was' : 'were'} still open when a newer owner began to write.`
  if (count === 1) return [['A write of ', strong(sendersOf(overlapped)), ` ${open}`]]
  // The entries of accepted writes name only one of their senders.
  const example = strong(sendersOf(overlapped.slice(0, 1)))
  return [[`${thousands(count)} writes, for example of `, example, `, ${open}`]]
}

function describeTimeouts({ timedOut, blocker, waiting }: Situation): RichText[] {
  const count = total(timedOut)
  const isBlocking =
    waiting.length > 0 && blocker?.is === 'settling' && blocker.token === timedOut[0]?.token
  // The verdict begins with the write that blocks the scope.
  if (count === 0 || (count === 1 && isBlocking)) return []
  const writes = count === 1 ? 'a write' : counted(count, 'write')
  return [[`The API did not respond to ${writes} of `, strong(sendersOf(timedOut)), ' in time.']]
}

function total(all: readonly { readonly count: number }[]): number {
  return all.reduce((sum, { count }) => sum + count, 0)
}
