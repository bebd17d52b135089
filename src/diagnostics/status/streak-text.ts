/** The words for findings about requests that keep failing, or keep being refused. */
import { sumBy } from '../../base/lists.ts'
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

export function unreachable(finding: ApiFailing, overview: Overview, now: number): Described {
  const { severity, count, until, reason, replica } = finding
  const { upstream, replicas } = overview
  // Each replica may have an API of its own.
  const api = replica === undefined ? readable(upstream, 100) : 'the API'
  return {
    title: severity === 'action' ? 'The API cannot be reached.' : 'The API could not be reached.',
    text: `${atOneReplica({ replica, isLocal: replicas.length > 0 })}${countOf(count, 'request')} found no connection to ${api}, the last ${ago(until, now)}, and no response has come since. ${sentence(`${severity === 'action' ? '' : 'The error then was: '}${readable(reason, 300)}`)}`,
    advice: [
      {
        what:
          severity === 'action'
            ? 'Start the API, or correct upstream.url.'
            : 'Send a request through the proxy, to see whether the API is back.',
        why: 'This finding ends with the next response.',
      },
    ],
  }
}

function atOneReplica({ replica, isLocal }: Pick<ApiFailing, 'replica' | 'isLocal'>): string {
  return replica === undefined && isLocal === true ? 'At this replica, ' : atReplica({ replica })
}

export function failing(finding: ApiFailing, now: number): Described {
  const { routes, reason } = finding
  const where =
    routes.length > 3 ? counted(routes.length, 'route') : listNames(routes.map(nameRoute))
  // Until the API responds again, `api_unreachable` is shown instead.
  const [title, what] =
    reason === 'unreachable'
      ? ['Writes have failed at the API.', 'Repeat the failed writes, if their workers have not.']
      : ['Writes fail at the API.', 'Check the log of the API.']
  return {
    title,
    text: describeCounts(finding, `to ${where}`, now),
    advice: [{ what, why: 'This finding ends at the latest when five writes in a row work.' }],
  }
}

export function writesRefused(finding: WritesRefused, overview: Overview, now: number): Described {
  const { route, reason, count, writes = count } = finding
  const which = route === 'none' ? 'with a token but without a route' : `to ${nameRoute(route)}`
  const isRetried = reason === 'busy' || reason === 'unavailable'
  return {
    title: isRetried
      ? 'Writes were told to try again.'
      : `${count < writes ? 'Many writes' : 'Writes'} are refused.`,
    text: describeCounts(finding, which, now),
    advice: remedyReason(finding, overview),
  }
}

/** `None of the last 200 writes to /jobs has worked: 200 were stale.` 0.3.0 counts only failures in a row. */
function describeCounts(finding: ApiFailing | WritesRefused, which: string, now: number): string {
  const { count, until, reason, writes = count, reasons = [{ reason, count }] } = finding
  const last = `the last ${thousands(writes)} writes ${which}`
  const share =
    count === writes
      ? `none of ${last} has worked`
      : `${thousands(count)} of ${last} have not worked`
  const others = sumBy(reasons.slice(MAX_REASONS), (one) => one.count)
  const parts = [
    ...reasons
      .slice(0, MAX_REASONS)
      .map((one) => `${thousands(one.count)} ${describeFailure(one.reason, one.count)}`),
    ...(others > 0 ? [`${thousands(others)} failed otherwise`] : []),
  ]
  const when = `${count === 1 ? 'That' : 'The last of these'} was ${ago(until, now)}.`
  const counts =
    writes === 1
      ? `the last write ${which} ${describeFailure(reason, 1)}`
      : `${share}: ${listNames(parts)}`
  return `${sentence(`${atOneReplica(finding)}${counts}`)} ${when}`
}

const MAX_REASONS = 4

const FAILURES: ReadonlyMap<string, string> = new Map([
  ['reset', 'lost the connection to the API'],
  ['timeout', 'got no response in time'],
  ['unreachable', 'found no connection to the API'],
  ['missing', 'had no token'],
])

/** Completes "3 …". */
function describeFailure(reason: string, count: number): string {
  const were = count === 1 ? 'was' : 'were'
  if (reason === 'stale') return `${were} stale`
  if (Number(reason) > 0) return `got ${readable(reason)} from the API`
  return FAILURES.get(reason) ?? `${were} refused (${nameReason(reason)})`
}

export function leasesRefused(finding: LeasesRefused, overview: Overview, now: number): Described {
  const { count, until, reason, senders } = finding
  const who = nameSenders(senders)
  return {
    title: 'Every request for a lease is refused.',
    text: `${sentence(`${atReplica(finding)}the last ${thousands(count)} were refused, the last ${ago(until, now)}`)} They came from ${who}.`,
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
    title: 'No write is known to work with these settings.',
    text: `${countOf(writes, 'write', 'has', 'have')} come since ${time}, but those from before a change of the routes or the upstream do not count. This warning ends when a write passes the fence, and the API answers below 400.`,
    advice: [],
  }
}
