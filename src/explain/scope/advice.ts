/**
 * What an operator can do about the present state of one scope. The findings judge its refusals,
 * and `../status/of-scope.ts` adds their remedies.
 */
import type { HistoryEntry, HistoryEvent } from '../../evidence/history/history.ts'
import { adviseOnCause } from '../../model/settle-advice.ts'
import { lookAt, nothing, type Advice } from '../remedies/advice.ts'
import { remedyFor } from '../remedies/remedies.ts'
import { HOUR, command, duration, readable, timeLeft } from '../words.ts'
import { nounOf, wasLetThrough } from './entries.ts'
import { hadOutlyingMark } from './high-mark.ts'
import { sendersOf, wasResumed } from './owners.ts'
import {
  isUnowned,
  lastFailureOf,
  settleMsOf,
  type Behind,
  type Blocker,
  type Situation,
  type Waiting,
} from './situation.ts'
import { adviseOnResponding, adviseUnblock } from './unending.ts'
import { hasOverdue, urgencyOf, waitOf } from './urgency.ts'

/**
 * All advice that applies to a scope. The list is never empty. "Nothing." appears at most once, as
 * the first item, and only if no topic needs action.
 */
export function adviceOn(situation: Situation): Advice[] {
  const present = onPresentState(situation)
  const actions = [...onMark(situation), ...onHistory(situation)]
  // If the present state needs no action, it begins with "Nothing.", which an optional step may follow.
  if (actions.length > 0) return [...present.filter(({ isNothing }) => !isNothing), ...actions]
  return present.length > 0 ? present : [onCalm(situation)]
}

function onMark(situation: Situation): Advice[] {
  const { view, settings, highMark } = situation
  const stale = lately(situation, 'stale_write')
  // With leases, the next lease request gets a token above the mark.
  const isExternal = settings.leases !== true && view.raisedBy?.holder === undefined
  // One such token is no finding yet, but `status` sends the reader here to check the mark.
  const isOutlying = stale.some((entry) => entry.mark === view.mark && hadOutlyingMark(entry))
  const isDoubtful = isOutlying && isExternal && !wasResumed(view)
  if (highMark !== undefined || isDoubtful) return remedyFor('mark_too_high', { scope: view.scope })
  if (urgencyOf(situation) !== 'locked out') return []
  return remedyFor('locked_out', { who: sendersOf(stale), mark: readable(view.mark) })
}

/** What only the scope's own history shows. */
function onHistory(situation: Situation): Advice[] {
  const others = lately(situation, 'write_refused').filter(({ result }) => result === 'other_scope')
  const hasTimedOut = lately(situation, 'outcome_unknown').some(
    ({ result }) => result === 'timeout',
  )
  const hasGaps = lately(situation, 'left_out').length > 0 || situation.view.trouble !== undefined
  return [
    ...(lastFailureOf(situation) === undefined ? [] : remedyFor('api_error')),
    ...(hasTimedOut ? remedyFor('timed_out') : []),
    ...(others.length > 0 ? remedyFor('other_scope', { who: sendersOf(others) }) : []),
    ...(hasGaps ? [INCOMPLETE] : []),
  ]
}

const INCOMPLETE: Advice = {
  text: 'Do not rely on this view alone.',
  why: 'Writes and refusals may be missing from it. Check the proxy log.',
}

function onCalm(situation: Situation): Advice {
  const { mark } = situation.view
  if (isUnowned(situation, mark))
    return nothing(`The next owner needs the token ${readable(mark)} or a higher one.`)
  const refused = lately(situation, 'stale_write').filter((entry) => !wasLetThrough(entry))
  if (refused.length === 0) return nothing('Nobody waits.')
  return nothing(`The fence did its work: it kept stale ${nounOf(refused)}s from the API.`)
}

function lately({ view, now }: Situation, wanted: HistoryEvent): HistoryEntry[] {
  return view.history.filter(
    ({ event, until }) => event === wanted && now - Date.parse(until) < HOUR,
  )
}

function onPresentState(situation: Situation): Advice[] {
  const { waiting, blocker } = situation
  const [first] = waiting
  if (blocker?.is === 'lease' && blocker.lease.done) return onDone(situation, blocker)
  if (first !== undefined) {
    if (blocker !== undefined) return onWaiting(situation, first, blocker)
    return [nothing(`${first.who} gets the scope in a moment.`)]
  }
  if (blocker?.is === 'lease' && blocker.isSilent) {
    const advice = onSilentHolder(situation, blocker)
    return urgencyOf(situation) === 'waiting' ? advice : [nothing('Nobody waits.'), ...advice]
  }
  const overdue = situation.view.writes.filter(({ isOverdue }) => isOverdue === true)
  const unending = adviseOnResponding(situation.view, overdue)
  return unending.length === 0 && urgencyOf(situation) === 'slow' ? [SLOW] : unending
}

const SLOW: Advice = {
  text: 'Nothing, if the API needs this long.',
  why: 'If it hangs, restart it.',
  isNothing: true,
}

const NO_RESTART: Advice = {
  text: 'Do not restart this proxy.',
  why: 'That does not shorten the wait, and interrupts all other writes.',
}

const STUCK: Advice[] = [
  {
    text: 'Check the log of each replica.',
    why: 'The proxy should have ended this wait. A failing store or a blocked process can prevent that.',
  },
  {
    text: 'If nothing explains it, restart the replica that has the older write or the lease.',
    why: 'The wait then ends when its writes have settled.',
  },
]

function onWaiting(situation: Situation, first: Waiting, blocker: Blocker): Advice[] {
  if (blocker.is !== 'other scope' && waitOf(situation) === 'stuck') return STUCK
  switch (blocker.is) {
    case 'writes':
      return onOpenWrites(situation, first, blocker)
    case 'settling':
      return onSettling(situation, first, blocker)
    case 'other scope': {
      const why = 'The write is sent when all of its scopes are free. It blocks nobody here.'
      return [{ ...lookAt(blocker.scope), why }]
    }
    case 'unseen': {
      const why =
        'Older writes may be in flight at another replica, or from before a restart. The wait ends when they have ended or settled.'
      return [{ text: 'Wait.', why }, NO_RESTART]
    }
    case 'lease':
      return onLease(situation, first, blocker)
    default:
      return blocker satisfies never
  }
}

function onOpenWrites(
  { now, settings, view }: Situation,
  { who }: Waiting,
  { writes, unblockedBy }: Behind<'writes'>,
): Advice[] {
  const settleMs = settleMsOf(writes, settings)
  const wait =
    unblockedBy === undefined
      ? { text: 'Wait.', why: `${who} continues as soon as the old write has ended.` }
      : {
          text: `Wait for up to ${timeLeft(unblockedBy - settleMs, now)}.`,
          why: `If the API stays silent, the proxy then gives up on the old write, and lets ${who} continue ${duration(settleMs)} later. The API may still apply the old write after that.`,
        }
  const unending = adviseOnResponding(view, writes)
  if (unending.length > 0) return [wait, ...unending, NO_RESTART]
  return [
    wait,
    {
      text: 'Or restart the API, if it hangs.',
      why: `That ends the old write, and ${who} continues once it has settled.`,
    },
    ...(hasOverdue(writes) ? [adviseUnblock(view.scope, 'Or end the wait.')] : []),
    NO_RESTART,
  ]
}

function onSettling(
  situation: Situation,
  { who, queues }: Waiting,
  { unblockedBy, cause, token }: Behind<'settling'>,
): Advice[] {
  const then = `Then ${who} ${queues ? 'writes' : 'can try again'}.`
  const why = `After ${describeCause(cause)}, the API gets time to finish. ${then}`
  const shorten = adviseOnCause(cause)
  const remedy = shorten === undefined ? [] : [{ text: `To shorten later waits, ${shorten}.` }]
  const wait = { text: `Wait ${timeLeft(unblockedBy, situation.now)}.`, why }
  // The remedy for a failure would displace "Nothing.", and with it the explanation of the wait.
  if (waitOf(situation) === 'soon')
    return [lastFailureOf(situation) === undefined ? nothing(why) : wait, ...remedy]
  // The wait for an earlier run or a dead replica cannot be ended.
  const end = token === undefined ? [] : [adviseUnblock(situation.view.scope, 'Or end the wait.')]
  return [wait, ...end, ...remedy, NO_RESTART]
}

function describeCause(cause: Behind<'settling'>['cause']): string {
  if (cause?.is === 'status') return `a ${cause.status}`
  if (cause?.is === 'grpc') return `the gRPC status ${cause.status}`
  if (cause?.is === 'overdue') return 'the proxy has closed the connection of an overdue write'
  if (cause?.is === 'unknown') return 'an unknown outcome, or messages on a WebSocket'
  return 'an unknown outcome, messages on a WebSocket, or a status such as 202 or 504'
}

function onLease(situation: Situation, { who }: Waiting, blocker: Behind<'lease'>): Advice[] {
  const { now, view } = situation
  const holder = readable(blocker.lease.holder, 40)
  if (waitOf(situation) === 'soon') {
    const expires = `its lease expires in ${duration(blocker.unblockedBy - now)}`
    return [nothing(`If ${holder} stays silent, ${expires}, and ${who} gets the scope at once.`)]
  }
  if (blocker.isSilent) return onSilentHolder(situation, blocker)
  return [
    nothing(`${who} gets the scope when ${holder} is done.`),
    {
      text: `If ${who} cannot wait, end the lease of ${holder}.`,
      why: `From then on, writes of ${holder} are refused.`,
      command: command('release', view.scope, blocker.lease.token),
    },
  ]
}

function onDone({ view }: Situation, { lease }: Behind<'lease'>): Advice[] {
  return [
    nothing('The record ends by itself.'),
    {
      text: 'To let the job run again now, end the record.',
      command: command('release', view.scope, lease.token),
    },
  ]
}

function onSilentHolder({ view }: Situation, { lease }: Behind<'lease'>): Advice[] {
  const holder = readable(lease.holder, 40)
  return [
    {
      text: `If ${holder} is dead, end its lease.`,
      why: `Others can then take the scope. If ${holder} wakes up, its writes are refused.`,
      command: command('release', view.scope, lease.token),
    },
  ]
}
