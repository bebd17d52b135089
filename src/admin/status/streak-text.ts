/** The words for findings about requests that keep failing, or keep being refused. */
import type { Advice } from '../diagnosis/advice.ts'
import type {
  ApiFailing,
  LeasesRefused,
  NothingFencedYet,
  WritesRefused,
} from '../findings/finding.ts'
import type { Overview } from '../views.ts'
import {
  ago,
  counted,
  countOf,
  listNames,
  readable,
  sentence,
  thousands,
  zonedTime,
} from '../words.ts'
import { nameAllowed, remedyReason } from './remedies.ts'
import { atReplica, nameReason, nameRoute, nameSenders, type Described } from './wording.ts'

export function unreachable(finding: ApiFailing, upstream: string, now: number): Described {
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

export function failing({ count, routes, until, reason }: ApiFailing, now: number): Described {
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

export function writesRefused(finding: WritesRefused, overview: Overview, now: number): Described {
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

export function leasesRefused(finding: LeasesRefused, overview: Overview, now: number): Described {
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

export function nothingFencedYet({ since, writes }: NothingFencedYet, now: number): Described {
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
