/**
 * What an operator can do about one scope. Nothing here is about the state of the deployment, such as a route's mode
 * or an API that is down: a scope's history cannot tell whether that still holds.
 */
import { parseToken } from '../../base/token.ts'
import { MOST_ENTRIES } from '../views.ts'
import {
  HOUR,
  MINUTE,
  andOthers,
  command,
  duration,
  readable,
  timeLeft,
  zonedTime,
} from '../words.ts'
import { MAX_REASONS, remedyFor, type ClientErrors } from './client-errors.ts'
import { isOutlier } from './high-mark.ts'
import {
  lastAskOf,
  lateWriter,
  isUnowned,
  sendersOf,
  settleMsOf,
  type Behind,
  type Blocker,
  type Late,
  type Situation,
  type Waiting,
} from './situation.ts'
import { urgencyOf, waitOf } from './urgency.ts'

export interface Advice {
  readonly what: string
  readonly why: string
  /** What to type in a terminal. */
  readonly command?: string
  /** It completes the advice before it. */
  readonly isNextStep?: true
  /** It says that nothing needs to be done. Leave it out next to other advice that needs action. */
  readonly isNothing?: true
}

/**
 * Advice on everything that applies to a scope. There is at least one piece. "Nothing." comes at most once, as the
 * first, and only if no topic needs action.
 */
export function adviceOn(situation: Situation): Advice[] {
  // A topic that needs no action begins with "Nothing.", and may go on with a choice.
  const topics = [
    onPresentState(situation),
    situation.highMark === undefined ? [] : adviseOnHighMark(situation.view.scope),
    onUnorderedWrites(situation),
    onLateWrites(situation),
    ...situation.errors.slice(0, MAX_REASONS).map((errors) => [onErrors(errors)]),
    onGaps(situation),
  ].filter((topic) => topic.length > 0)
  const [first = onCalm(situation)] = topics.flat()
  const actions = topics.flat().filter(({ isNothing }) => isNothing !== true)
  const distinct = actions.filter(
    ({ what }, i) => actions.findIndex((other) => other.what === what) === i,
  )
  return topics.every(([advice]) => advice?.isNothing) ? [first, ...distinct] : distinct
}

function nothing(why: string): Advice {
  return { what: 'Nothing.', why, isNothing: true }
}

function onCalm(situation: Situation): Advice {
  const { mark } = situation.view
  if (isUnowned(situation, mark))
    return nothing(`The next owner needs the token ${readable(mark)} or a higher one.`)
  return nothing(`Nobody waits, and the history has no refused write ${periodOf(situation)}.`)
}

/** The part of the last hour that the view's history covers. */
function periodOf({ view: { history }, now }: Situation): string {
  const oldest = history.at(-1)
  if (oldest !== undefined && now - Date.parse(oldest.at) < HOUR) {
    if (oldest.event === 'reset_by_hand') return 'since the reset'
    if (history.length >= MOST_ENTRIES) return `since ${zonedTime(Date.parse(oldest.at), now)}`
  }
  return 'in the last hour'
}

function onGaps({ view, now }: Situation): Advice[] {
  if (view.trouble !== undefined) {
    return [
      {
        what: 'Do not rely on this view alone.',
        why: 'Writes and refusals may be missing from it.',
      },
    ]
  }
  const isCut = view.history.some(
    ({ event, until }) => event === 'left_out' && now - Date.parse(until) < HOUR,
  )
  if (!isCut) return []
  return [
    {
      what: 'Check the proxy log.',
      why: 'The history left out events of this scope, because there were too many.',
    },
  ]
}

function onPresentState(situation: Situation): Advice[] {
  const { waiting, blocker, view } = situation
  const [first] = waiting
  if (first !== undefined) {
    if (blocker !== undefined) return onWaiting(situation, first, blocker)
    const when = first.queues ? 'in a moment' : 'if it asks again'
    return [nothing(`${first.who} gets the scope ${when}.`)]
  }
  if (blocker?.is === 'lease' && blocker.isSilent) {
    const holder = readable(blocker.lease.holder, 40)
    const end = {
      what: `If ${holder} is dead and others need the scope, end its lease.`,
      why: `If ${holder} wakes up, its writes are refused.`,
      command: command('release', view.scope, blocker.lease.token),
    }
    return lastAskOf(view) === undefined ? [nothing('Nobody else asks for the scope.'), end] : [end]
  }
  return urgencyOf(situation) === 'slow' ? [SLOW] : []
}

const SLOW: Advice = {
  what: 'Nothing, if the API needs this long.',
  why: 'If it hangs, restart it.',
  isNothing: true,
}

const NO_RESTART: Advice = {
  what: 'Do not restart this proxy.',
  why: 'That does not shorten the wait, and interrupts all other writes.',
}

const OVERDUE: Advice[] = [
  {
    what: 'Check the log of each replica.',
    why: 'The proxy should have ended this wait. A failing store or a blocked process can prevent that.',
  },
  {
    what: 'If nothing explains it, restart the replica that has the older write or the lease.',
    why: 'The wait then ends when its writes have settled.',
  },
]

function onWaiting(situation: Situation, first: Waiting, blocker: Blocker): Advice[] {
  if (blocker.is !== 'other scope' && waitOf(situation) === 'stuck') return OVERDUE
  switch (blocker.is) {
    case 'writes':
      return onOpenWrites(situation, first, blocker)
    case 'settling':
      return onSettling(situation, first, blocker)
    case 'other scope':
      return [
        {
          what: `Look at ${readable(blocker.scope)}.`,
          why: 'The write is sent when all of its scopes are free. It blocks nobody here.',
          command: command('show', blocker.scope),
        },
      ]
    case 'unseen': {
      const why =
        'Older writes may be in flight at another replica, or from before a restart. The wait ends when they have ended or settled.'
      return [{ what: 'Wait.', why }, NO_RESTART]
    }
    case 'lease':
      return onLease(situation, first, blocker)
    default:
      return blocker satisfies never
  }
}

function onOpenWrites(
  { now, settings }: Situation,
  { who }: Waiting,
  { writes, unblockedBy }: Behind<'writes'>,
): Advice[] {
  const settleMs = settleMsOf(writes, settings)
  const wait =
    unblockedBy === undefined
      ? { what: 'Wait.', why: `${who} writes as soon as the old write has ended.` }
      : {
          what: `Wait ${timeLeft(unblockedBy - settleMs, now)}.`,
          why: `The proxy then gives up on the old write, and lets ${who} write ${duration(settleMs)} later. The API may still apply the old write after that.`,
        }
  return [
    wait,
    {
      what: 'Or restart the API, if it hangs.',
      why: `That ends the old write, and ${who} writes once it has settled.`,
    },
    {
      what: 'Do not restart this proxy.',
      why: 'That interrupts all other writes, and the API could still be working on the old one.',
    },
  ]
}

function onSettling(
  situation: Situation,
  { who, queues }: Waiting,
  { unblockedBy }: Behind<'settling'>,
): Advice[] {
  const { now } = situation
  const then = `Then ${who} ${queues ? 'writes' : 'can try again'}.`
  if (waitOf(situation) === 'soon') {
    const left = duration(unblockedBy - now)
    return [nothing(`The API gets another ${left} to finish what it may have received. ${then}`)]
  }
  const why = `The setting settle gives the API that long to finish what it may have received. ${then}`
  return [{ what: `Wait ${timeLeft(unblockedBy, now)}.`, why }, NO_RESTART]
}

function onLease(
  situation: Situation,
  { who, queues }: Waiting,
  blocker: Behind<'lease'>,
): Advice[] {
  const { now, view } = situation
  const holder = readable(blocker.lease.holder, 40)
  const gets = `${who} gets the scope ${queues ? 'at once' : 'when it asks again'}`
  const release = command('release', view.scope, blocker.lease.token)
  if (waitOf(situation) === 'soon') {
    const left = duration(blocker.unblockedBy - now)
    return [nothing(`If ${holder} stays silent, its lease expires in ${left}, and ${gets}.`)]
  }
  if (!blocker.isSilent) {
    return [
      nothing(`${who} gets the scope when ${holder} is done.`),
      {
        what: `If ${who} cannot wait, end the lease of ${holder}.`,
        why: `From then on, writes of ${holder} are refused.`,
        command: release,
      },
    ]
  }
  return [
    {
      what: `If ${holder} is dead, end its lease.`,
      why: `${gets}. If ${holder} wakes up, its writes are refused.`,
      command: release,
    },
    {
      what: 'If it is only busy, leave it.',
      why: `Its lease runs for another ${timeLeft(blocker.unblockedBy, now)}.`,
    },
  ]
}

/** Writes that may have taken effect after those of a newer owner. */
function onUnorderedWrites({ late, overlapped, timedOut, highMark }: Situation): Advice[] {
  const advice: Advice[] = []
  const hasLateWrites = highMark === undefined && late.some(({ passed }) => passed)
  if (overlapped.length > 0 || hasLateWrites) {
    advice.push({
      what: "Check this scope's data in the API.",
      why: 'An old owner may have overwritten what a newer one had written.',
    })
  }
  if (timedOut.length > 0) {
    advice.push({
      what: `Check what became of the unanswered writes of ${sendersOf(timedOut)}.`,
      why: "The API may apply a write after its timeout, even after a newer owner's write.",
    })
  }
  return advice
}

/** Advises on the latest owner whose stale writes need action, or else on the latest. */
function onLateWrites(situation: Situation): Advice[] {
  if (situation.highMark !== undefined) return []
  const all = situation.late
    .map((late) => onLateOwner(situation, late))
    .filter((advice) => advice.length > 0)
  return all.findLast(([first]) => first?.isNothing !== true) ?? all.at(-1) ?? []
}

/** This many refusals in an hour suggest a client that ignores them. */
const MANY = 20

function onLateOwner(situation: Situation, late: Late): Advice[] {
  const { owner, count, senders, until } = late
  const { view, settings, now } = situation
  const first = lateWriter(situation, owner.token, senders[0])
  const name = andOthers(first, senders.length)
  const hasLeases = settings.leases === true || view.raisedBy?.holder !== undefined
  if (!hasLeases && isOutlier(parseToken(view.mark), parseToken(owner.token))) {
    return adviseOnHighMark(view.scope)
  }
  if (!hasLeases && isUnowned(situation, view.mark)) {
    return [
      {
        what: `Give ${name} a newer token.`,
        why: `The mark was set to ${readable(view.mark)} manually, and lower tokens are refused. If your lock service issues lower tokens, raise their generation.`,
      },
    ]
  }
  // The rest is about a client that has been told of its refusals.
  if (late.passed) return []
  if (count >= MANY && now - until < MINUTE) {
    const why = 'It keeps writing, although each response says that the scope has a newer owner.'
    if (hasLeases) return [{ what: `Stop ${name}.`, why }]
    return [
      { what: `If ${first} is an old owner, stop it.`, why },
      {
        what: `If it is the right one, give it a token above ${readable(view.mark)}.`,
        why: 'A client has written with that token. If your lock service now counts lower, raise the generation of the tokens.',
      },
    ]
  }
  const fenced = nothing(
    `The fence did its work. If it happens often, give ${name} a longer lease, or find out what pauses ${senders.length > 1 ? 'them' : 'it'}.`,
  )
  const wasOwner = owner.entries.some(({ event }) => event !== 'stale_write')
  if (wasOwner || hasLeases) return [fenced]
  return [
    fenced,
    {
      what: `If ${first} is a new owner, raise the generation of the tokens.`,
      why: 'A new owner has a lower token only if the counter of your lock service has gone back, for example after a restore.',
    },
  ]
}

/** The generation comes first, because it is safe whoever has set the mark. */
export function adviseOnHighMark(scope: string): Advice[] {
  return [
    {
      what: 'If your lock service has begun to count again, or if in doubt, raise the generation of the tokens.',
      why: 'That happens after a restore, for example. Raise token.max if it is set. Then make the workers send 1.N instead of N, or 2.N instead of 1.N, for locks that they take from now on.',
    },
    {
      what: 'Only if your lock service never issued this mark, reset it instead.',
      why: 'If it did issue the mark, even before a restart, that would let stale owners write again. First correct the sender of the wrong token, set token.max, and stop all proxies. Replace TOKEN with a fresh token from the lock service.',
      command: command('reset --yes', scope, 'TOKEN'),
    },
  ]
}

function onErrors({ who, result, wouldBeRefused }: ClientErrors): Advice {
  const remedy = remedyFor(result)
  const why = wouldBeRefused === undefined ? remedy.why : (remedy.whyIfForwarded ?? remedy.why)
  if (remedy.what === undefined) return nothing(why)
  return {
    what: remedy.what(who),
    why,
    ...(remedy.command !== undefined && { command: remedy.command }),
  }
}
