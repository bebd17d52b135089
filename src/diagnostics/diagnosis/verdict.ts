import type { HistoryEntry } from '../history/history.ts'
import { formatToken } from '../../base/token.ts'
import type { ScopeView } from '../views.ts'
import {
  MINUTE,
  pastTime,
  counted,
  duration,
  readable,
  strong,
  plainText,
  timeLeft,
  type RichText,
} from '../words.ts'
import { MAX_REASONS, groupClientErrors, remedyFor } from './client-errors.ts'
import { resetOf, type HighMark } from './high-mark.ts'
import { senderOf, type LeaseEnd } from './owners.ts'
import { describeErrors, describePastWrites } from './past-writes.ts'
import {
  ownerName,
  isUnowned,
  lastAskOf,
  type Behind,
  type Blocker,
  type Situation,
  type Waiting,
} from './situation.ts'
import { LONG, unansweredMs, unansweredSince, waitOf } from './urgency.ts'

/** Says briefly who owns a scope, whether it is blocked, and what went wrong there in the last hour. */
export function verdictOf(situation: Situation): RichText {
  const sentences = [
    ...presentState(situation),
    ...describePastWrites(situation),
    ...gaps(situation.view),
  ]
  return sentences.flatMap((sentence, i) => (i === 0 ? sentence : [' ', ...sentence]))
}

/** Says in plain sentences who has tried to write to a scope that has no mark, and what they should change. */
export function describeUnowned(
  known: Pick<ScopeView, 'history' | 'trouble'>,
  now: number,
): string[] {
  const errors = groupClientErrors(known.history)
  const remedies = errors.slice(0, MAX_REASONS).flatMap(({ who, result, wouldBeRefused }) => {
    // A write that passed may be meant to, and this text has no room to say so.
    return wouldBeRefused === undefined ? (remedyFor(result).what?.(who) ?? []) : []
  })
  const facts = describeErrors(errors, now).map(plainText)
  return [...facts, ...remedies, ...gaps(known).map(plainText)]
}

function presentState(situation: Situation): RichText[] {
  const { waiting, blocker, highMark } = situation
  const [first] = waiting
  const wrongMark = highMark === undefined ? [] : [tooHigh(situation, highMark)]
  if (first !== undefined && blocker !== undefined) {
    const overdue = waitOf(situation) === 'stuck' ? [OVERDUE] : []
    return [blocked(situation, first, blocker), ...overdue, ...wrongMark]
  }
  const headline = highMark === undefined ? [ownership(situation)] : wrongMark
  return [...headline, ...slowWrite(situation), ...pendingSettle(situation)]
}

const OVERDUE: RichText = [waits('That is longer than the settings allow'), '.']

function gaps({ trouble }: Pick<ScopeView, 'trouble'>): RichText[] {
  return trouble === undefined ? [] : [[`This may be incomplete: ${readable(trouble, 2_000)}.`]]
}

function tooHigh({ view, owner, now }: Situation, highMark: HighMark): RichText {
  const { count, first, last, isObserved } = highMark
  const fate = isObserved ? 'would be refused in enforce mode' : 'were refused'
  return [
    { text: 'The mark seems too high', is: 'refused' },
    `: ${counted(count, 'rising token')}, from ${formatToken(first)} to ${formatToken(last)}, ${fate}. `,
    strong(readable(view.raisedBy?.by ?? owner.name ?? 'Somebody', 40)),
    ` set it to ${readable(view.mark)} at ${pastTime(Date.parse(view.raisedAt), now)}.`,
  ]
}

/** Mentions a slow write that blocks nobody. */
function slowWrite({ view, now }: Situation): RichText[] {
  const silentMs = unansweredMs(view.writes, now)
  if (silentMs <= LONG) return []
  const noResponse = waits(`has had no response for ${duration(silentMs)}`)
  return [['One write ', noResponse, ', but nobody has to wait for that.']]
}

/** Mentions a settling write that blocks nobody yet. */
function pendingSettle({ view, now }: Situation): RichText[] {
  const leftOf = (until: string | undefined) => (until === undefined ? 0 : Date.parse(until) - now)
  const hereMs = Math.max(0, ...view.settling.map(({ until }) => leftOf(until)))
  const elsewhereMs = leftOf(view.settlingElsewhereUntil)
  if (elsewhereMs > hereMs) {
    return [[`Older ${SILENT_WRITES} may still take effect, for ${duration(elsewhereMs)}.`]]
  }
  if (hereMs === 0) return []
  return [
    [`The API may still be working on a write, so a new owner would wait ${duration(hereMs)}.`],
  ]
}

const SILENT_WRITES = 'writes of an earlier run or a silent replica'

function waits(text: string): RichText[number] {
  return { text, is: 'wait' }
}

function blocked(situation: Situation, first: Waiting, blocker: Blocker): RichText {
  const name = strong(ownerName(situation, situation.owner.token))
  const waited = waits(`has waited ${duration(situation.now - first.since)}`)
  switch (blocker.is) {
    case 'writes': {
      const who = first.owns ? [name, ' owns it, but'] : [strong(first.who)]
      return [...who, ' has to wait: ', ...behindWrites(situation, blocker), '.']
    }
    case 'settling':
      return behindSettle(situation, first, blocker)
    case 'other scope': {
      const where = [' for older writes in ', strong(readable(blocker.scope)), '.']
      return [name, ' owns it. Its write has several scopes, and ', waited, ...where]
    }
    case 'unseen':
      return [name, ' owns it, but ', waited, ' for older writes to end.']
    case 'lease':
      return behindLease(situation, first, blocker)
    default:
      return blocker satisfies never
  }
}

function behindWrites(situation: Situation, { writes, since }: Behind<'writes'>): RichText {
  const before = strong(ownerName(situation, writes[0].token))
  const isUnanswered = writes.every((write) => unansweredSince(write) !== undefined)
  const state = isUnanswered ? 'had no response' : 'been open'
  const time = duration(isUnanswered ? unansweredMs(writes, situation.now) : situation.now - since)
  if (writes.length === 1) {
    const open = waits(`has ${state} for ${time}`)
    return ['a write of ', before, ', the previous owner, went to the API and ', open]
  }
  const several = `${counted(writes.length, 'older write')}, the first of `
  return [several, before, ', went to the API and ', waits(`have ${state} for up to ${time}`)]
}

function behindSettle(
  situation: Situation,
  first: Waiting,
  { token, unblockedBy }: Behind<'settling'>,
): RichText {
  const { now, owner, owners } = situation
  if (token === undefined) {
    const wait = waits(`has to wait for up to ${timeLeft(unblockedBy, now)}`)
    const why = `: older ${SILENT_WRITES} may still take effect.`
    return [strong(first.who), ' ', wait, why]
  }
  const entries = owners.find((each) => each.token === token)?.entries ?? []
  const unknown = entries.findLast(({ event }) => event === 'outcome_unknown')
  const who = strong(ownerName(situation, token))
  const cause =
    unknown === undefined
      ? [
          'The API may still be working on a write of ',
          who,
          ', for example after a 202, 502 or 504. ',
        ]
      : [...describeUnknownOutcome(who, unknown), ', so nobody knows whether it took effect. ']
  const goesOn = waits(`continues in ${duration(unblockedBy - now)}`)
  return [
    ...cause,
    strong(ownerName(situation, owner.token)),
    ' owns the scope now and ',
    goesOn,
    '.',
  ]
}

function behindLease(
  { now, waiting }: Situation,
  first: Waiting,
  blocker: Behind<'lease'>,
): RichText {
  const others = waiting.length === 1 ? ' asks' : ` and ${counted(waiting.length - 1, 'other')} ask`
  const asks = [strong(first.who), `${others} for it.`]
  const holder = strong(readable(blocker.lease.holder, 40))
  const silentFor = duration(now - blocker.heardAt)
  if (!blocker.isSilent) return [holder, ` owns it, and was heard from ${silentFor} ago. `, ...asks]
  const holds = ` holds it for another ${timeLeft(blocker.unblockedBy, now)}, but `
  return [holder, holds, waits(`has not been heard from for ${silentFor}`), '. ', ...asks]
}

function describeUnknownOutcome(who: RichText[number], unknown: HistoryEntry): RichText {
  if (unknown.result === 'reset') return ['The API aborted a write of ', who]
  if (unknown.result === 'timeout') return ['The API did not respond to a write of ', who]
  return ['A write of ', who, ' was aborted']
}

/** Who owns a scope in which nobody has to wait. */
function ownership(situation: Situation): RichText {
  const { view, now, owner, blocker, waiting } = situation
  const name = strong(ownerName(situation, owner.token))
  const [asking] = waiting
  if (asking !== undefined)
    return ['Nobody holds it, and ', strong(asking.who), ' has asked for it.']
  if (isUnowned(situation, owner.token)) return raisedManually(situation)
  if (view.lease === undefined && owner.ended !== undefined) {
    const ended = `${ENDED[owner.ended.how]} ${pastTime(owner.ended.at, now)}`
    return ['Nobody holds it. The last owner was ', name, `; ${ended}.`]
  }
  if (blocker?.is === 'lease' && blocker.isSilent) {
    const silence = duration(now - blocker.heardAt)
    const ask = lastAskOf(view)
    const others =
      ask === undefined
        ? 'Nobody else asks for it.'
        : `${senderOf(ask)} asked for it ${duration(now - Date.parse(ask.until))} ago.`
    return [
      name,
      ` holds it for another ${timeLeft(blocker.unblockedBy, now)}, but has not been heard from for ${silence}. ${others}`,
    ]
  }
  const writes = owner.entries.filter(({ event }) => event === 'write')
  const wroteAt = Math.max(...writes.map((write) => Date.parse(write.until)))
  if (view.writes.length > 0 || now - wroteAt < 5 * MINUTE)
    return [name, ' owns it, and has written recently.']
  if (writes.length === 0) return [name, ' owns it.']
  return [name, ` owns it, and wrote last at ${pastTime(wroteAt, now)}.`]
}

const ENDED: Readonly<Record<LeaseEnd, string>> = {
  expired: 'its lease expired at',
  released: 'it released its lease at',
  abandoned: 'its lease request was abandoned at',
  manual: 'its lease was ended manually at',
}

function raisedManually({ view, now }: Situation): RichText {
  const { by = '' } = view.raisedBy ?? {}
  const at = pastTime(Date.parse(view.raisedAt), now)
  const reset = resetOf(view)
  if (reset !== undefined) {
    return [
      strong(readable(by, 40)),
      ` lowered its mark from ${readable(reset.mark ?? '')} to ${readable(view.mark)} at ${at}. Nobody has taken the scope over since.`,
    ]
  }
  const lately = view.history.find(
    ({ event }) => event === 'released_by_hand' || event === 'raised_by_hand',
  )
  const did =
    lately?.event === 'released_by_hand' && lately.holder !== undefined
      ? ` ended the lease of ${readable(lately.holder, 40)}`
      : ` raised its mark to ${readable(view.mark)}`
  return [strong(readable(by, 40)), `${did} at ${at}. Nobody has taken the scope over since.`]
}
