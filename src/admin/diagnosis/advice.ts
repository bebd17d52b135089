import { parseToken } from '../../base/token.ts'
import { clientErrorsIn, type ClientError } from './client-errors.ts'
import { isOutlier } from './high-mark.ts'
import {
  lastAskOf,
  lateWriter,
  isUnowned,
  settleMsOf,
  urgencyOf,
  type Blocker,
  type Late,
  type Situation,
  type Waiting,
} from './situation.ts'
import { HOUR, MINUTE, andOthers, command, duration, readable, timeLeft } from './words.ts'

export interface Advice {
  readonly what: string
  readonly why: string
  /** What to type in a terminal. */
  readonly command?: string
}

/** What an operator can do about a scope. At least one piece of advice, even if it is "Nothing." */
export function adviceOn(situation: Situation): Advice[] {
  const { waiting, blocker, late, view } = situation
  const [first] = waiting
  if (first !== undefined) {
    if (blocker === undefined) {
      const when = first.queues ? 'in a moment' : 'when it asks again'
      return [{ what: 'Nothing.', why: `${first.who} gets the scope ${when}.` }]
    }
    return onWaiting(situation, first, blocker)
  }
  if (situation.highMark !== undefined) return onHighMark(situation)
  if (blocker?.is === 'lease' && blocker.isSilent) {
    const holder = readable(blocker.lease.holder, 40)
    return [
      ...(lastAskOf(view) === undefined
        ? [{ what: 'Nothing.', why: 'Nobody else asks for the scope.' }]
        : []),
      {
        what: `If ${holder} is dead and others need the scope, end its lease.`,
        why: `If ${holder} wakes up, its writes are refused.`,
        command: command('release', view.scope, blocker.lease.token),
      },
    ]
  }
  const latest = late.at(-1)
  if (latest !== undefined) return onLateWrites(situation, latest)
  const [error] = clientErrorsIn(situation)
  if (error !== undefined) return [onError(error)]
  if (urgencyOf(situation) === 'slow') {
    return [{ what: 'Nothing, if the API needs this long.', why: 'If it hangs, restart it.' }]
  }
  if (isUnowned(situation, view.mark)) {
    return [
      {
        what: 'Nothing.',
        why: `The next owner needs the token ${readable(view.mark)} or a higher one.`,
      },
    ]
  }
  const wasReset = view.history.some(
    ({ event, at }) => event === 'reset_by_hand' && situation.now - Date.parse(at) < HOUR,
  )
  const period = wasReset ? 'since the reset' : 'in the last hour'
  return [{ what: 'Nothing.', why: `Nobody waits, and no write was refused ${period}.` }]
}

function onWaiting(situation: Situation, first: Waiting, blocker: Blocker): Advice[] {
  const { settings, now, view } = situation
  const { unblockedBy } = blocker
  switch (blocker.is) {
    case 'writes':
      return onOpenWrites(situation, first, unblockedBy, settleMsOf(blocker.writes, settings))
    case 'settling':
      return [
        {
          what: 'Nothing.',
          why: `The API gets another ${duration(blocker.unblockedBy - now)} to finish what it may have received. Then ${first.who} writes.`,
        },
      ]
    case 'other scope':
      return [
        {
          what: `Look at ${readable(blocker.scope)}.`,
          why: 'The write is sent when all of its scopes are free. It blocks nobody here.',
          command: command('show', blocker.scope),
        },
      ]
    case 'unseen':
      return [
        {
          what: 'Wait a minute.',
          why: 'Older writes may be in flight at another replica, or from before a restart. They time out automatically.',
        },
        { what: 'Do not restart this proxy.', why: 'New owners would have to wait even longer.' },
      ]
    case 'lease': {
      const holder = readable(blocker.lease.holder, 40)
      const gets = first.queues ? 'gets the scope at once' : 'gets the scope when it asks again'
      const release = command('release', view.scope, blocker.lease.token)
      if (urgencyOf(situation) === 'soon') {
        const left = duration(blocker.unblockedBy - now)
        return [
          {
            what: 'Nothing.',
            why: `If ${holder} stays silent, its lease expires in ${left}, and ${first.who} ${gets}.`,
          },
        ]
      }
      if (!blocker.isSilent) {
        return [
          { what: 'Nothing.', why: `${first.who} gets the scope when ${holder} is done.` },
          {
            what: `If ${first.who} cannot wait, end the lease of ${holder}.`,
            why: `From then on, writes of ${holder} are refused.`,
            command: release,
          },
        ]
      }
      return [
        {
          what: `If ${holder} is dead, end its lease.`,
          why: `${first.who} ${gets}. If ${holder} wakes up, its writes are refused.`,
          command: release,
        },
        {
          what: 'If it is only busy, leave it.',
          why: `Its lease runs for another ${timeLeft(blocker.unblockedBy, now)}.`,
        },
      ]
    }
    default:
      return blocker satisfies never
  }
}

function onOpenWrites(
  { now }: Situation,
  { who }: Waiting,
  unblockedBy: number | undefined,
  settleMs: number,
): Advice[] {
  const givesUpAt = unblockedBy === undefined ? undefined : unblockedBy - settleMs
  const wait =
    givesUpAt === undefined
      ? { what: 'Wait.', why: `${who} writes as soon as the old write has ended.` }
      : {
          what: `Wait ${timeLeft(givesUpAt, now)}.`,
          why: `The proxy then gives up on the old write, and lets ${who} write ${duration(settleMs)} later.`,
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

function onLateWrites(
  situation: Situation,
  { owner, count, senders, until, passed }: Late,
): Advice[] {
  const { view, now } = situation
  const first = lateWriter(situation, owner.token, senders[0])
  const name = andOthers(first, senders.length)
  if (passed) {
    return [
      {
        what: 'Set the route to mode: enforce.',
        why: `Until then, ${name} can overwrite what newer owners have written.`,
      },
    ]
  }
  const hasLeases = view.raisedBy?.holder !== undefined
  if (!hasLeases && isOutlier(parseToken(view.mark), parseToken(owner.token))) {
    return onHighMark(situation)
  }
  if (isUnowned(situation, view.mark)) {
    return [
      {
        what: `Give ${name} a newer token.`,
        why: `The mark was set to ${readable(view.mark)} manually, and lower tokens are refused. If your lock service issues lower tokens, raise their generation.`,
      },
    ]
  }
  if (count >= MANY && now - until < MINUTE) {
    const why = 'It keeps writing, although each response says that the scope has a newer owner.'
    if (hasLeases) return [{ what: `Stop ${name}.`, why }]
    return [
      { what: `If ${first} is an old owner, stop it.`, why },
      {
        what: `If it is the right one, give it a token above ${readable(view.mark)}.`,
        why: 'A client has written with that token, perhaps by accident. Only the command reset lowers a mark.',
      },
    ]
  }
  const nothing = {
    what: 'Nothing.',
    why: `The fence did its work. If it happens often, give ${name} a longer lease, or find out what pauses ${senders.length > 1 ? 'them' : 'it'}.`,
  }
  const wasOwner = owner.entries.some(({ event }) => event !== 'stale_write')
  if (wasOwner || hasLeases) return [nothing]
  return [
    nothing,
    {
      what: `If ${first} is a new owner, raise the generation of the tokens.`,
      why: 'The counter of your lock service has gone back, for example after a restore.',
    },
  ]
}

function onHighMark({ view }: Situation): Advice[] {
  return [
    {
      what: 'If your lock service never issued this mark, reset it.',
      why: 'First correct its sender, and stop all proxies. Replace TOKEN with a fresh token from the lock service.',
      command: command('reset --yes', view.scope, 'TOKEN'),
    },
    {
      what: 'Set token.max.',
      why: 'A token above it, such as a timestamp, is then refused and raises no mark.',
    },
    {
      what: 'If the lock service did issue it and now counts lower, raise the generation of the tokens.',
      why: 'That happens after a restore, for example. A reset would let stale owners write again.',
    },
  ]
}

/** This many refusals in an hour suggest a client that ignores them. */
const MANY = 20

function onError({ who, result }: ClientError): Advice {
  const again = 'Nothing was sent, and clients can try again.'
  switch (result) {
    case 'missing':
      return {
        what: `Make ${who} send its token.`,
        why: 'Each write needs the number that came with the lease.',
      }
    case 'malformed':
      return {
        what: `Make ${who} send its token unchanged.`,
        why: 'It is one decimal number, in one header.',
      }
    case 'above_max':
      return {
        what: `Make ${who} send the token of its lock.`,
        why: 'It may be sending a timestamp. If your lock service does count this high, raise token.max.',
      }
    case 'forbidden':
      return {
        what: `If ${who} should write here, check its key or certificate.`,
        why: 'It needs an entry in the setting clients that covers this scope. The log has the reason.',
      }
    case 'other_scope':
      return {
        what: 'Nothing in this scope.',
        why: 'A write passes in all of its scopes or in none. The history names the one that refused it.',
        command: 'fencing-proxy history --since 1h',
      }
    case 'unissued':
      return {
        what: `Make ${who} send the whole token of its lease.`,
        why: 'The token includes the seal after the ~, and is valid for one scope only.',
      }
    case 'repeated':
      return {
        what: `Make ${who} use a new token for each write.`,
        why: 'This route accepts each token once.',
      }
    case 'unavailable':
      return { what: 'Check the proxy log.', why: `If the store fails, it says why. ${again}` }
    case 'unreachable':
      return { what: 'Start the API, if it is down.', why: again }
    case 'busy':
      return { what: 'If it recurs, check the proxy log.', why: `It names the cause. ${again}` }
    case 'incomplete':
      return { what: 'Nothing.', why: again }
    default:
      return { what: `Check the responses that ${who} gets.`, why: 'Each says what to do.' }
  }
}
