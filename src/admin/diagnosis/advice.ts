import { ownerName, isUnowned, clientErrorsIn, settleMsOf, urgencyOf, type Blocker, type Late, type ClientError, type Situation, type Waiting } from './situation.ts' // prettier-ignore
import { MINUTE, clockTime, command, duration, readable } from './words.ts'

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
  if (blocker?.is === 'lease' && blocker.isSilent) {
    const holder = readable(blocker.lease.holder, 40)
    return [
      { what: 'Nothing.', why: 'Nobody else asks for the scope.' },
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
  if (error !== undefined) return [onError(error)] // prettier-ignore
  if (urgencyOf(situation) === 'slow') {
    return [{ what: 'Nothing, if the API needs this long.', why: 'If it hangs, restart it.' }]
  }
  if (isUnowned(situation, view.mark)) {
    return [{ what: 'Nothing.', why: `The next owner needs the token ${readable(view.mark)} or a higher one.` }] // prettier-ignore
  }
  return [{ what: 'Nothing.', why: 'Nobody waits, and nothing was refused in the last hour.' }]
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
      const until = clockTime(blocker.unblockedBy, now)
      const release = command('release', view.scope, blocker.lease.token)
      if (urgencyOf(situation) === 'soon') {
        const left = duration(blocker.unblockedBy - now)
        return [{ what: 'Nothing.', why: `If ${holder} stays silent, its lease expires in ${left}, and ${first.who} ${gets}.` }] // prettier-ignore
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
        { what: 'If it is only busy, leave it.', why: `Its lease runs until ${until}.` },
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
          what: givesUpAt - now < MINUTE ? `Wait ${duration(givesUpAt - now)}.` : `Wait until ${clockTime(givesUpAt, now)}.`, // prettier-ignore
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

function onLateWrites(situation: Situation, { owner, count, until, passed }: Late): Advice[] {
  const { view, now } = situation
  const name = ownerName(situation, owner.token)
  if (passed) {
    return [{ what: 'Set the route to mode: enforce.', why: `Until then, ${name} can overwrite what newer owners have written.` }] // prettier-ignore
  }
  if (isUnowned(situation, view.mark)) {
    return [
      {
        what: `Give ${name} a newer token.`,
        why: `The mark was raised to ${readable(view.mark)} manually, and lower tokens are refused. If your lock service issues lower tokens, raise their generation.`,
      },
    ]
  }
  const hasLeases = view.raisedBy?.holder !== undefined
  if (count >= MANY && now - until < MINUTE) {
    const why = 'It keeps writing, although each response says that the scope has a newer owner.'
    if (hasLeases) return [{ what: `Stop ${name}.`, why }]
    return [
      { what: `If ${name} is an old owner, stop it.`, why },
      {
        what: `If it is the right one, give it a token above ${readable(view.mark)}.`,
        why: 'A client has written with that token, perhaps by accident, and a mark is never lowered.',
      },
    ]
  }
  const nothing = {
    what: 'Nothing.',
    why: `The fence did its work. If it happens often, give ${name} a longer lease, or find out what pauses it.`,
  }
  const wasOwner = owner.entries.some(({ event }) => event !== 'stale_write')
  if (wasOwner || hasLeases) return [nothing]
  return [
    nothing,
    {
      what: `If ${name} is a new owner, raise the generation of the tokens.`,
      why: 'The counter of your lock service has gone back, for example after a restore.',
    },
  ]
}

/** This many refusals in an hour suggest a client that ignores them. */
const MANY = 20

function onError({ who, result }: ClientError): Advice {
  const again = 'Nothing was sent, and clients can try again.'
  switch (result) {
    case 'missing':
      return { what: `Make ${who} send its token.`, why: 'Each write needs the number that came with the lease.' } // prettier-ignore
    case 'malformed':
      return { what: `Make ${who} send its token unchanged.`, why: 'It is one decimal number, in one header.' } // prettier-ignore
    case 'unissued':
      return { what: `Make ${who} send the whole token of its lease.`, why: 'The token includes the seal after the ~, and is valid for one scope only.' } // prettier-ignore
    case 'repeated':
      return { what: `Make ${who} use a new token for each write.`, why: 'This route accepts each token once.' } // prettier-ignore
    case 'unavailable':
      return { what: 'Check the proxy log.', why: `If the store fails, it says why. ${again}` } // prettier-ignore
    case 'unreachable':
      return { what: 'Start the API, if it is down.', why: again }
    case 'busy':
    case 'incomplete':
      return { what: 'Nothing.', why: again }
    default:
      return { what: `Check the responses that ${who} gets.`, why: 'Each says what to do.' }
  }
}
