import { maxBy } from '../../base/lists.ts'
import type { SettleCause } from '../../model/settle-cause.ts'
import { formatToken } from '../../model/token.ts'
import { nameRequest } from '../findings/wording.ts'
import type { ScopeView } from '../views.ts'
import { ago, counted, duration, readable, strong, timeLeft, type RichText } from '../words.ts'
import { statusOf } from './entries.ts'
import { resetOf, type HighMark } from './high-mark.ts'
import { describeOverdue } from './overdue.ts'
import { senderOf, wasResumed } from './owners.ts'
import {
  ownerName,
  isUnowned,
  lastFailureOf,
  type Behind,
  type Blocker,
  type Situation,
  type Waiting,
} from './situation.ts'
import { hasOverdue, LONG, unansweredMs, unansweredSince, waitOf } from './urgency.ts'

/** `mark 42, raised 31 s ago by 10.0.0.1` */
export function describeMark(view: ScopeView, now: number): string {
  const { raisedAt, raisedBy } = view
  const mark = `mark ${readable(view.mark)}`
  if (wasResumed(view)) return `${mark}, set by store resume`
  const changed = `${resetOf(view) === undefined ? 'raised' : 'lowered'} ${ago(raisedAt, now)}`
  if (raisedBy === undefined) return `${mark}, ${changed}`
  return `${mark}, ${changed} by ${readable(raisedBy.by ?? senderOf(raisedBy), 40)}`
}

/** Says briefly who owns a scope, and whether it is blocked. */
export function verdictOf(situation: Situation): RichText {
  const { view, now } = situation
  const overdue = describeOverdue(view.writes, now).map((sentence) => [sentence])
  const sentences = [...presentState(situation), ...overdue, ...gaps(view)]
  return sentences.flatMap((sentence, i) => (i === 0 ? sentence : [' ', ...sentence]))
}

function presentState(situation: Situation): RichText[] {
  const { waiting, blocker, highMark } = situation
  const [first] = waiting
  const wrongMark = highMark === undefined ? [] : [tooHigh(highMark)]
  if (first !== undefined && blocker !== undefined) {
    const stuck = waitOf(situation) === 'stuck' ? [STUCK] : []
    const failure = blocker.is === 'settling' ? [] : lastFailure(situation)
    return [blocked(situation, first, blocker), ...stuck, ...wrongMark, ...failure]
  }
  const headline = highMark === undefined ? [ownership(situation)] : wrongMark
  const settle = pendingSettle(situation)
  return [
    ...headline,
    ...slowWrite(situation),
    ...(settle.length > 0 ? settle : lastFailure(situation)),
  ]
}

const STUCK: RichText = [waits('That is longer than the settings allow'), '.']

export function gaps({ trouble }: Pick<ScopeView, 'trouble'>): RichText[] {
  return trouble === undefined ? [] : [[`This may be incomplete: ${readable(trouble, 2_000)}.`]]
}

function tooHigh({ count, first, last, isObserved }: HighMark): RichText {
  const fate = isObserved ? 'would be refused in enforce mode' : 'were refused'
  return [
    { text: 'The mark seems too high', is: 'refused' },
    `: ${counted(count, 'rising token')}, from ${formatToken(first)} to ${formatToken(last)}, ${fate}.`,
  ]
}

/** Mentions a slow write that blocks nobody. */
function slowWrite({ view, now }: Situation): RichText[] {
  const silentMs = unansweredMs(view.writes, now)
  if (silentMs <= LONG || hasOverdue(view.writes)) return []
  const noResponse = waits(`has had no response for ${duration(silentMs)}`)
  return [['One write ', noResponse, ', but nobody has to wait for that.']]
}

/** Mentions a settling write that blocks nobody yet. */
function pendingSettle({ view, now }: Situation): RichText[] {
  const leftOf = (until: string | undefined) => (until === undefined ? 0 : Date.parse(until) - now)
  const last = maxBy(view.settling, ({ until }) => leftOf(until))
  const hereMs = Math.max(0, leftOf(last?.until))
  const elsewhereMs = leftOf(view.settlingElsewhereUntil)
  if (elsewhereMs > hereMs) {
    return [[`Older ${SILENT_WRITES} may still take effect, for ${duration(elsewhereMs)}.`]]
  }
  if (hereMs === 0) return []
  const fact = `The API may still be working on a write${afterStatus(last?.cause)}`
  return [[fact, ', so ', waits(`a new owner would wait ${duration(hereMs)}`), '.']]
}

/** Continues a sentence about a settling write. Empty if no status has caused the wait. */
export function afterStatus(cause: SettleCause | undefined): string {
  if (cause?.is === 'grpc') return ` after its gRPC status ${cause.status}`
  return cause?.is === 'status' ? ` after its ${cause.status}` : ''
}

function lastFailure(situation: Situation): RichText[] {
  const last = lastFailureOf(situation)
  if (last === undefined) return []
  const status = statusOf(last)
  const fact =
    status === undefined ? 'lost its connection to the API' : `got ${status} from the API`
  return [['The last write ', waits(fact), `, ${ago(last.until, situation.now)}.`]]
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
      const which = `${blocker.writes.length === 1 ? 'It' : 'The first'} is ${nameRequest(blocker.writes[0])}.`
      const fact = [...who, ' has to wait: ', ...behindWrites(situation, blocker), '.']
      // An overdue write is named in a sentence of its own.
      return hasOverdue(blocker.writes) ? fact : [...fact, ' ', which]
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
      return [...describeLease(situation, blocker), ' ', ...describeAsks(situation, first)]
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
  { token, cause, unblockedBy }: Behind<'settling'>,
): RichText {
  const wait = waits(`has to wait for up to ${timeLeft(unblockedBy, situation.now)}`)
  const writes =
    token === undefined
      ? [`older ${SILENT_WRITES}`]
      : ['a write of ', strong(ownerName(situation, token))]
  return [
    strong(first.who),
    ' ',
    wait,
    ': ',
    ...writes,
    ` may still take effect${afterStatus(cause)}.`,
  ]
}

function describeLease({ now }: Situation, blocker: Behind<'lease'>): RichText {
  const holder = strong(readable(blocker.lease.holder, 40))
  if (blocker.lease.done)
    return [
      holder,
      ` has done its work. That record keeps others out for another ${timeLeft(blocker.unblockedBy, now)}.`,
    ]
  const holds = ` holds it for another ${timeLeft(blocker.unblockedBy, now)}, `
  const silence = duration(now - blocker.heardAt)
  return blocker.isSilent
    ? [holder, holds, 'but ', waits(`has not been heard from for ${silence}`), '.']
    : [holder, holds, `and was heard from ${silence} ago.`]
}

function describeAsks({ waiting }: Situation, first: Waiting): RichText {
  const others = waiting.length === 1 ? ' asks' : ` and ${counted(waiting.length - 1, 'other')} ask`
  return [strong(first.who), `${others} for it.`]
}

/** Who owns a scope in which nobody has to wait. */
function ownership(situation: Situation): RichText {
  const { view, owner, blocker, waiting } = situation
  const name = strong(ownerName(situation, owner.token))
  const [asking] = waiting
  if (asking !== undefined)
    return ['Nobody holds it, and ', strong(asking.who), ' has asked for it.']
  if (isUnowned(situation, owner.token))
    return ['Nobody has taken the scope over since its mark was set.']
  if (view.lease === undefined && owner.endedAt !== undefined)
    return ['Nobody holds it. The last owner was ', name, '.']
  if (blocker?.is === 'lease') return describeLease(situation, blocker)
  if (owner.name === undefined && owner.entries.length === 0) return ['Its owner is not known.']
  return [name, ' owns it.']
}
