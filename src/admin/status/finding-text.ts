/** The words for each kind of finding. */
import { formatDuration } from '../../base/duration.ts'
import { capitalized } from '../../base/text.ts'
import { resetAdvice, type Advice } from '../diagnosis/advice.ts'
import { command, counted, readable, thousands, timeLeft, zonedTime } from '../diagnosis/words.ts'
import type {
  ApiFailing,
  Finding,
  LeasesRefused,
  MarksLost,
  NoRoute,
  NothingFencedYet,
  Refusals,
  ScopesAffected,
  SettleNotConfigured,
  SourceUnreadable,
  TimeLimit,
  WritesRefused,
} from '../findings/finding.ts'
import type { Overview } from '../views.ts'
import { describeNotEnforcing } from './enforcing.ts'
import { onlyObserved, unlessMarkIsWrong } from './mark-text.ts'
import { namesConflict, unlistedProxy } from './name-text.ts'
import { remedyNoRoute } from './no-route.ts'
import { nameAllowed, remedyReason, remedyRefusals } from './remedies.ts'
import {
  ago,
  countOf,
  exactDuration,
  listNames,
  nameReason,
  nameRequest,
  nameRoute,
  nameSenders,
  nameWriter,
  nameWriters,
  type Described,
} from './wording.ts'

export function describeFinding(finding: Finding, overview: Overview): Described {
  const now = Date.parse(overview.now)
  switch (finding.kind) {
    case 'store_failing':
      return {
        title: 'Something is wrong with the fence.',
        text: sentence(`${atReplica(finding)}${readable(finding.trouble, 400)}`),
        advice: [
          {
            what: 'Check the store, and its disk or network.',
            why: 'The log of the proxy has the errors.',
          },
        ],
      }
    case 'marks_lost':
      return marksLost(finding, now)
    case 'history_unreadable':
    case 'replica_unreadable':
      return unreadable(finding)
    case 'modes_differ':
      return {
        title: 'The replicas differ in what they enforce.',
        text: `${listNames(finding.replicas.map((address) => readable(address)))} and this replica do not have the same modes. A replica that does not enforce lets stale writes through.`,
        advice: [
          {
            what: 'Give all replicas the same modes, unmatchedWrites and --observe.',
            why: 'During a rollout, wait for its end.',
          },
        ],
      }
    case 'api_unreachable':
      return unreachable(finding, overview.upstream, now)
    case 'writes_failing':
      return failing(finding, now)
    case 'writes_refused':
      return writesRefused(finding, overview, now)
    case 'leases_refused':
      return leasesRefused(finding, overview, now)
    case 'response_timeout':
    case 'settle_too_short':
      return timeLimit(finding, now)
    case 'settle_not_configured':
      return settleNotConfigured(finding, now)
    case 'stale_forwarded':
    case 'writes_overlapped':
      return unordered(finding, now)
    case 'refusals':
      return { ...listed(finding, now), advice: remedyRefusals(finding, overview) }
    case 'no_route':
      return { ...listed(finding, now), advice: remedyNoRoute(finding, overview) }
    case 'scopes_stuck':
    case 'mark_too_high':
    case 'locked_out':
    case 'no_response_yet':
      return scopesAffected(finding, overview)
    case 'names_conflict':
      return namesConflict(finding, now)
    case 'unlisted_proxy':
      return unlistedProxy(finding, now)
    case 'settling_after_restart':
      return {
        title: 'New owners may have to wait.',
        text: `Writes of an earlier run or a dead replica may still take effect. In the scopes that it used, new owners wait for another ${timeLeft(Date.parse(finding.until), now)}.`,
        advice: [
          {
            what: 'Wait, and do not restart the proxy.',
            why: 'A restart does not shorten the wait.',
          },
        ],
      }
    case 'not_enforcing':
      return unlessMarkIsWrong(describeNotEnforcing(finding, overview), overview)
    case 'nothing_fenced_yet':
      return nothingFencedYet(finding, now)
    default:
      return fromNewerVersion(finding satisfies never)
  }
}

function fromNewerVersion({ kind }: { readonly kind: string }): Described {
  const text = 'This version cannot explain it. status --json has its facts.'
  return { title: `The proxy reports ${readable(kind)}.`, text, advice: [] }
}

function sentence(text: string): string {
  return capitalized(/[.!?…]$/.test(text) ? text : `${text}.`)
}

function atReplica({ replica }: { readonly replica?: string | undefined }): string {
  return replica === undefined ? '' : `At ${readable(replica)}, `
}

function marksLost({ at, count, scope, token }: MarksLost, now: number): Described {
  return {
    title: 'The store has lost marks.',
    text: `At the start at ${zonedTime(Date.parse(at), now)}, the history knew higher tokens than the store in at least ${counted(count, 'scope')}, such as ${readable(token)} in ${readable(scope)}. No reset or prune explains that. Stale tokens can pass again.`,
    advice: [
      {
        what: 'Stop the proxy, and put the right fence.db back.',
        why: 'If it is gone, stop all workers that were running, or raise the generation of the tokens.',
      },
    ],
  }
}

function unreadable({ kind, replica, trouble }: SourceUnreadable): Described {
  const why = readable(trouble, 300)
  if (kind === 'history_unreadable') {
    return {
      title: 'The history cannot be read.',
      text: `${sentence(atReplica({ replica }) + why)} Findings may be missing.`,
      advice: [
        {
          what: 'Check the disk of the data directory.',
          why: 'The log lines history_warning name the cause.',
        },
      ],
    }
  }
  const address = readable(replica ?? '')
  return {
    title: 'A replica has not reported.',
    text: `${sentence(`The replica ${address} ${why}`)} Its writes are missing here.`,
    advice: [
      {
        what: `Check the replica ${address}.`,
        why: 'If it has died, this ends when the others have evicted it.',
      },
    ],
  }
}

function unreachable(finding: ApiFailing, upstream: string, now: number): Described {
  const { count, until, reason, replica } = finding
  // Each replica may have an API of its own.
  const api = replica === undefined ? readable(upstream, 100) : 'the API'
  return {
    title: 'The API cannot be reached.',
    text: `${atReplica(finding)}${countOf(count, 'request')} found no connection to ${api}, the last ${ago(until, now)}, and no response has come since. ${sentence(readable(reason, 300))}`,
    advice: [
      {
        what: 'Start the API, or correct upstream.url.',
        why: 'This finding ends with the next response.',
      },
    ],
  }
}

const FAILURES: ReadonlyMap<string, string> = new Map([
  ['reset', 'the API closed the connection'],
  ['timeout', 'the API did not respond in time'],
])

function failing({ count, routes, until, reason }: ApiFailing, now: number): Described {
  const where =
    routes.length > 3 ? counted(routes.length, 'route') : listNames(routes.map(nameRoute))
  const last = FAILURES.get(reason) ?? `the API responded ${readable(reason)}`
  return {
    title: 'Writes fail at the API.',
    text: `The last ${thousands(count)} writes to ${where} have failed, the last ${ago(until, now)}: ${last}.`,
    advice: [
      { what: 'Check the log of the API.', why: 'This finding ends when such a write succeeds.' },
    ],
  }
}

function writesRefused(finding: WritesRefused, overview: Overview, now: number): Described {
  const { severity, route, count, until, reason } = finding
  return {
    title:
      severity === 'action'
        ? 'Every write of a route is refused.'
        : 'Writes were told to try again.',
    text: `The last ${thousands(count)} writes to ${nameRoute(route)} were refused, the last ${ago(until, now)}: ${nameReason(reason)}.`,
    advice: remedyReason(finding, overview),
  }
}

function leasesRefused(finding: LeasesRefused, overview: Overview, now: number): Described {
  const { count, until, reason, senders } = finding
  const who = nameSenders(senders)
  return {
    title: 'Every request for a lease is refused.',
    text: `The last ${thousands(count)} were refused, the last ${ago(until, now)}. They came from ${who}.`,
    advice: [remedyLeases(reason, who, overview)],
  }
}

function remedyLeases(reason: string, who: string, { routes }: Overview): Advice {
  if (reason === 'leases-off')
    return { what: 'Restart the proxy with --leases.', why: 'The lease service is off.' }
  if (reason === 'forbidden') {
    return {
      what: `If ${who} should get leases, check its key or certificate.`,
      why: 'It needs an entry in the setting clients that covers the scope. The log lines lease_refused have the reason.',
    }
  }
  const why = 'Or something else is wrong with its request. The response says what.'
  const patterns = routes.find(({ route, declare }) => route === '/**' && declare)?.declare
  return patterns === undefined
    ? { what: `Make ${who} ask for a scope that a route makes.`, why }
    : { what: `Make ${who} ask for an allowed name.`, why: `${nameAllowed(patterns)} ${why}` }
}

function timeLimit(finding: TimeLimit, now: number): Described {
  const { kind, route, example, at, durationMs, limitMs } = finding
  const write = `${nameRequest(example)} from ${nameWriter(example)}`
  const limit = formatDuration(limitMs)
  const where = route.startsWith('/') ? ` of ${nameRoute(route)}` : ''
  const ends = 'This finding ends when the limit is higher, or after a day.'
  if (kind === 'response_timeout') {
    return {
      title: 'A write has outlasted responseTimeout.',
      text: `${write} got no response, ${ago(at, now)}. upstream.responseTimeout is ${limit}, and no settle is set. Such a write can land after a newer owner's.`,
      advice: [
        {
          what: `Raise upstream.responseTimeout, or set the settle${where}, above the longest write.`,
          why: ends,
        },
      ],
    }
  }
  return {
    title: 'The settle time is too short.',
    text: `${write} took ${exactDuration(durationMs)}, ${ago(at, now)}, but settle is ${limit}. After a crash, a store outage or a responseTimeout, such a write can land after a newer owner's.`,
    advice: [
      {
        what: `Set the settle${where} above the longest write, including its time in the API's queue.`,
        why: ends,
      },
    ],
  }
}

function settleNotConfigured({ route, status, at }: SettleNotConfigured, now: number): Described {
  const remedy =
    status === 202
      ? {
          what: 'Set settle to the longest time that its queue needs.',
          why: 'If the 202 is final, remove it from settleAfter instead.',
        }
      : {
          what: "Set settle above the longest write, or raise the gateway's timeout.",
          why: 'Until then, newer owners wait for as long as upstream.responseTimeout.',
        }
  return {
    title: `The API may keep working after a ${status}.`,
    text: `A write to ${nameRoute(route)} got one ${ago(at, now)}, and no settle is set. The proxy cannot see when that work ends.`,
    advice: [remedy],
  }
}

function unordered(finding: Refusals, now: number): Described {
  const { kind, severity, route, count, until } = finding
  const from = `to ${nameRoute(route)} from ${nameWriters(finding)}`
  const last = count === 1 ? ago(until, now) : `the last ${ago(until, now)}`
  const isPast = severity === 'note'
  const advice = [
    {
      what: 'Check the data that the old owners wrote to.',
      why: 'It may have replaced newer data.',
      command: `fencing-proxy history --event ${kind === 'stale_forwarded' ? 'stale_write' : 'write'}`,
    },
  ]
  if (kind === 'stale_forwarded') {
    return {
      title: isPast
        ? 'Late writes were let through before the route enforced.'
        : 'Late writes are let through.',
      text: `${countOf(count, 'stale write')} ${from} ${count === 1 ? 'was' : 'were'} forwarded, ${last}.`,
      advice,
    }
  }
  return {
    title: `Writes of two owners overlapped${isPast ? ' before the route enforced' : ''}.`,
    text: `${countOf(count, 'write')} ${from} had not ended when a newer owner's began, ${last}. Enforcing holds the newer write back.`,
    advice,
  }
}

/** The table of routes has the details. */
function listed(finding: Refusals | NoRoute, now: number): Omit<Described, 'advice'> {
  const { severity, handling, count, until } = finding
  const isUnrouted = finding.kind === 'no_route'
  const writes = `${countOf(count, 'write')} ${isUnrouted ? 'without a route' : `to ${nameRoute(finding.route)}`}`
  const reason = isUnrouted ? '' : `: ${nameReason(finding.reason)}`
  const was = count === 1 ? 'was' : 'were'
  const text = `${count === 1 ? 'That' : 'The last'} was ${ago(until, now)}.`
  if (handling === 'refused') return { title: `${writes} ${was} refused${reason}.`, text }
  if (handling === 'passed')
    return {
      title: `${writes} passed unfenced${reason}.`,
      text: `The settings ask for that. ${text}`,
    }
  if (severity === 'action') return { title: `${writes} would be refused${reason}.`, text }
  return {
    title: `${writes} would be refused now${reason}.`,
    text: `${text} The proxy did not enforce then.`,
  }
}

function scopesAffected({ kind, scopes, isCut }: ScopesAffected, { busy }: Overview): Described {
  const [first = ''] = scopes
  const isOne = scopes.length === 1 && !isCut
  const count = isCut ? `${scopes.length} or more scopes` : counted(scopes.length, 'scope')
  const names = scopes.slice(0, 3).map((scope) => readable(scope))
  const where = scopes.length > names.length ? `${names.join(', ')} and others` : listNames(names)
  const advice = [
    {
      what: `Look at ${readable(first)}.`,
      why: 'Its diagnosis says what to do.',
      command: command('show', first),
    },
  ]
  switch (kind) {
    case 'scopes_stuck':
      return {
        title: `${capitalized(count)} ${isOne ? 'is' : 'are'} stuck.`,
        text: `New owners wait in ${where}.`,
        advice,
      }
    case 'mark_too_high':
      return {
        title: scopes.length === 1 ? 'A mark seems too high.' : 'Several marks seem too high.',
        text: `Rising tokens stay far below the mark in ${where}, so the fence takes each new owner for stale. If a client has sent a wrong token, lower the mark with fencing-proxy reset, and set token.max.`,
        advice: [...advice, resetAdvice(first)],
      }
    case 'locked_out':
      return {
        title: onlyObserved(scopes, busy)
          ? `Enforcing would let nobody write to ${count}.`
          : `Nobody can write to ${count}.`,
        text: `In ${where}, an operator has locked out the last owner, which still uses its old token. There is no new owner yet.`,
        advice,
      }
    case 'no_response_yet':
      return {
        title: `Writes in ${count} have no response yet.`,
        text: `The API has worked for over 30 s in ${where}. Nobody has to wait for that.`,
        advice,
      }
    default:
      return kind satisfies never
  }
}

function nothingFencedYet({ since, writes }: NothingFencedYet, now: number): Described {
  const time = zonedTime(Date.parse(since), now)
  if (writes === 0)
    return {
      title: 'No write yet.',
      text: `None has come through the proxy since ${time}.`,
      advice: [],
    }
  return {
    title: 'No write has passed the fence yet.',
    text: `${countOf(writes, 'write', 'has', 'have')} come since ${time}. None was fenced and succeeded under the current modes and upstream.`,
    advice: [],
  }
}
