import type { HistoryEntry } from '../../telemetry/history/history.ts'
import { formatToken } from '../../base/token.ts'
import { clientErrorsIn } from './client-errors.ts'
import { resetOf, type HighMark } from './high-mark.ts'
import { senderOf, type LeaseEnd } from './owners.ts'
import {
  LONG,
  ownerName,
  isUnowned,
  lastAskOf,
  lateWriter,
  type Blocker,
  type Late,
  type Situation,
  type Waiting,
} from './situation.ts'
import {
  MINUTE,
  pastTime,
  counted,
  duration,
  readable,
  strong,
  andOthers,
  timeLeft,
  type RichText,
} from './words.ts'

/** Says briefly who owns a scope, and whether it is blocked. */
export function verdictOf(situation: Situation): RichText {
  const { waiting, blocker, highMark } = situation
  const [first] = waiting
  if (first !== undefined && blocker !== undefined) return blocked(situation, first, blocker)
  if (highMark !== undefined) return tooHigh(situation, highMark)
  return [...ownership(situation), ...aside(situation), ...pendingSettle(situation)]
}

function tooHigh({ view, owner, now }: Situation, { count, first, last }: HighMark): RichText {
  return [
    { text: 'The mark seems too high', is: 'refused' },
    `: ${counted(count, 'rising token')}, from ${formatToken(first)} to ${formatToken(last)}, were refused. `,
    strong(readable(view.raisedBy?.by ?? owner.name ?? 'Somebody', 40)),
    ` set it to ${readable(view.mark)} at ${pastTime(Date.parse(view.raisedAt), now)}.`,
  ]
}

/** Mentions a settling write that blocks nobody yet. */
function pendingSettle({ view, now }: Situation): RichText {
  const leftMs = Math.max(now, ...view.settling.map(({ until }) => Date.parse(until))) - now
  if (leftMs === 0) return []
  return [
    ` The API may still be working on a write, so a new owner would wait ${duration(leftMs)}.`,
  ]
}

function blocked(situation: Situation, first: Waiting, blocker: Blocker): RichText {
  const { now, owner, owners, waiting } = situation
  const name = strong(ownerName(situation, owner.token))
  switch (blocker.is) {
    case 'writes': {
      const [oldest, ...others] = blocker.writes
      const before = strong(ownerName(situation, oldest.token))
      const time = duration(now - blocker.since)
      const waits = first.owns
        ? [name, ' owns it, but has to wait: ']
        : [strong(first.who), ' has to wait: ']
      return others.length === 0
        ? [
            ...waits,
            'a write of ',
            before,
            ', the previous owner, went to the API and ',
            { text: `has had no response for ${time}`, is: 'wait' },
            '.',
          ]
        : [
            ...waits,
            `${counted(others.length + 1, 'older write')}, the first of `,
            before,
            ', went to the API and ',
            { text: `have had no response for up to ${time}`, is: 'wait' },
            '.',
          ]
    }
    case 'settling': {
      const { token, unblockedBy } = blocker
      const entries = owners.find((each) => each.token === token)?.entries ?? []
      const unknown = entries.findLast(({ event }) => event === 'outcome_unknown')
      const who = strong(ownerName(situation, token))
      const goesOn = { text: `continues in ${duration(unblockedBy - now)}`, is: 'wait' } as const
      return [
        ...(unknown === undefined
          ? [
              'The API may still be working on a write of ',
              who,
              ', for example after a 202, 502 or 504. ',
            ]
          : [
              ...describeUnknownOutcome(who, unknown),
              ', so nobody knows whether it took effect. ',
            ]),
        ...[name, ' owns the scope now and ', goesOn, '.'],
      ]
    }
    case 'other scope': {
      const waited = { text: `has waited ${duration(now - first.since)}`, is: 'wait' } as const
      return [
        name,
        ' owns it. Its write has several scopes, and ',
        waited,
        ' for older writes in ',
        strong(readable(blocker.scope)),
        '.',
      ]
    }
    case 'unseen': {
      const time = duration(now - first.since)
      return [
        name,
        ' owns it, but ',
        { text: `has waited ${time}`, is: 'wait' },
        ' for older writes to end.',
      ]
    }
    case 'lease': {
      const asks = [
        strong(first.who),
        waiting.length === 1
          ? ' asks for it.'
          : ` and ${counted(waiting.length - 1, 'other')} ask for it.`,
      ]
      const holder = strong(readable(blocker.lease.holder, 40))
      const silentFor = duration(now - blocker.heardAt)
      if (!blocker.isSilent)
        return [holder, ` owns it, and was heard from ${silentFor} ago. `, ...asks]
      const silence = { text: `has not been heard from for ${silentFor}`, is: 'wait' } as const
      return [
        holder,
        ` holds it for another ${timeLeft(blocker.unblockedBy, now)}, but `,
        silence,
        '. ',
        ...asks,
      ]
    }
    default:
      return blocker satisfies never
  }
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
  if (asking !== undefined) return ['Nobody holds it, and ', strong(asking.who), ' asks for it.']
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
  if (view.writes.length > 0 || now - wroteAt < 5 * MINUTE) return [name, ' owns it and writes.']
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

/** Adds a slow write, or a refusal of the last hour. */
function aside(situation: Situation): RichText {
  const { view, now } = situation
  const openFor = now - Math.min(now, ...view.writes.map(({ since }) => Date.parse(since)))
  if (openFor > LONG) {
    const noResponse = { text: `has had no response for ${duration(openFor)}`, is: 'wait' } as const
    return [' One write ', noResponse, ', but nobody has to wait for that.']
  }
  const late = situation.late.at(-1)
  if (late !== undefined) return tooLate(situation, late)
  const [error] = clientErrorsIn(situation)
  return error === undefined
    ? []
    : [' ', strong(error.who), ` writes ${error.how}, and ${error.end}.`]
}

function tooLate(situation: Situation, { owner, count, senders, passed }: Late): RichText {
  const writes = count === 1 ? 'its late write was' : `its ${counted(count, 'late write')} were`
  const what = passed ? 'let through, because the route only observes' : 'refused'
  if (senders.length > 1) {
    const who = strong(andOthers(senders[0] ?? '', senders.length))
    return [
      ' ',
      who,
      ` wrote with the old token ${readable(owner.token)}; their ${counted(count, 'late write')} were ${what}.`,
    ]
  }
  return [
    ' ',
    strong(lateWriter(situation, owner.token, senders[0])),
    ` did not notice that it had lost the scope; ${writes} ${what}.`,
  ]
}
