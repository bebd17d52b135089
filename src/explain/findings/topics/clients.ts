/**
 * Findings about invalid requests, refused lease requests, and proxies in front that hide the
 * senders.
 */
import { groupBy, maxBy, sumBy, unique } from '../../../base/lists.ts'
import { Clients } from '../../../http/client.ts'
import type { InvalidGroup } from '../../../evidence/records/types.ts'
import { remedyFor } from '../../remedies/remedies.ts'
import type { Overview } from '../../views.ts'
import { ago, countOf, listNames, readable, sentence, thousands, zonedTime } from '../../words.ts'
import {
  isoTime,
  isRecent,
  latest,
  NAMED_SENDERS,
  routeRecords,
  type Recorded,
} from '../evidence.ts'
import type { Finding, InvalidRequests, LeasesRefused, UnlistedProxy } from '../finding.ts'
import { factsOf, REFUSALS_IN_A_ROW, streakOf } from '../streaks.ts'
import { atReplica, nameSender, sayIfOutdated, type Described } from '../wording.ts'

export function* judgeInvalid(evidence: Recorded): Iterable<Finding> {
  const { reports, now } = evidence
  const all = reports.flatMap(({ records }) => records.invalid ?? [])
  const until = latest(all.map((one) => one.until))
  if (!isRecent(until, now)) return
  const recent = all.flatMap(({ groups }) => groups).filter((one) => isRecent(one.until, now))
  const groups = groupBy(recent, ({ reason, method, sender, hasToken }) =>
    JSON.stringify([reason, method, sender, hasToken]),
  )
    .map((same) => ({
      ...same[0],
      count: sumBy(same, ({ count }) => count),
      until: latest(same.map((one) => one.until)),
    }))
    .sort((a, b) => Number(b.hasToken) - Number(a.hasToken) || b.count - a.count)
  yield {
    kind: 'invalid_requests',
    severity: areWorkersAffected(evidence, groups) ? 'warning' : 'note',
    count: sumBy(all, ({ count }) => count),
    since: isoTime(Math.min(...all.map(({ since }) => since))),
    until: isoTime(until),
    requests: groups.map((group) => ({ ...group, until: isoTime(group.until) })),
  }
}

/** Only a token tells a worker's request from a scanner's. */
function areWorkersAffected(evidence: Recorded, groups: readonly InvalidGroup[]): boolean {
  const withToken = groups.filter(({ hasToken }) => hasToken)
  const lastSuccessAt = latest(routeRecords(evidence).map((record) => record.lastSuccessAt))
  return (
    sumBy(withToken, ({ count }) => count) >= REFUSALS_IN_A_ROW ||
    withToken.some(({ until }) => until > lastSuccessAt)
  )
}

const NAMED_REQUESTS = 3

export function describeInvalid(finding: InvalidRequests, _: Overview, now: number): Described {
  const { severity, count, since, until, requests } = finding
  const named = requests.slice(0, NAMED_REQUESTS)
  const [first = '', ...lines] = named.map(({ method, sender, hasToken, reason, count }) => {
    const what = method === undefined ? '' : ` ${readable(method, 20)}`
    const token = hasToken ? ', with a token' : ''
    return `${thousands(count)}${what} from ${nameSender(sender)}${token}: ${sentence(readable(reason, 200))}`
  })
  const others = count - sumBy(named, (one) => one.count)
  if (others > 0 && named.length > 0) lines.push(`Others: ${thousands(others)}.`)
  const period = `The count began at ${zonedTime(Date.parse(since), now)}, and the last came ${ago(until, now)}.`
  return {
    title: `${countOf(count, 'request', 'was', 'were')} refused as invalid.`,
    text: first,
    detail: [...lines, period].join(' '),
    advice: severity === 'note' ? [] : remedyFor('invalid'),
  }
}

/** Refused requests for a lease also count as invalid. */
export function repeatsLeases({ count }: InvalidRequests, other: Finding): boolean {
  return other.kind === 'leases_refused' && other.count === count
}

/**
 * Adds up the streaks of refused lease requests at all replicas. A valid request at any replica
 * ends the finding.
 */
export function* judgeLeaseRefusals({ reports, now }: Recorded): Iterable<Finding> {
  const lastValidAt = latest(reports.map(({ records }) => records.leases.lastValidAt))
  const streaks = reports
    .flatMap(({ replica, records: { leases } }) =>
      leases.refusals === undefined ? [] : { ...leases, ...leases.refusals, replica },
    )
    .filter(({ until }) => until >= lastValidAt && isRecent(until, now))
    .filter(({ since, count }) => since >= lastValidAt || count >= REFUSALS_IN_A_ROW)
  const last = maxBy(streaks, ({ until }) => until)
  const all = streakOf(streaks)
  if (last === undefined || all.count < REFUSALS_IN_A_ROW) return
  const isOutdated = last.until === last.outdatedUntil
  yield {
    kind: 'leases_refused',
    severity: isOutdated ? 'warning' : 'action',
    ...(isOutdated && { isOutdated }),
    senders: unique(streaks.flatMap(({ senders }) => senders)).slice(0, NAMED_SENDERS),
    ...(streaks.length === 1 && { replica: last.replica }),
    ...factsOf({ ...all, reason: last.reason }),
  }
}

export function describeLeaseRefusals(
  finding: LeasesRefused,
  overview: Overview,
  now: number,
): Described {
  const { count, until, reason } = finding
  const who = listNames(finding.senders.map(nameSender))
  const cause = reason === 'leases-off' || reason === 'forbidden' ? reason : 'invalid_lease'
  return {
    title: 'Every request for a lease is refused.',
    text: `${atReplica(finding)}${thousands(count)} in a row came from ${who}, the last ${ago(until, now)}.${sayIfOutdated(finding)}`,
    detail: 'The log lines lease_refused have the reasons.',
    advice: remedyFor(cause, { who, route: '/**', overview }),
  }
}

/**
 * Finds proxies in front that are not in `trustedProxies`. Sees only the writes whose sender was
 * recorded: those in the groups of refusals, and the slowest of each hour.
 */
export function* judgeProxies(evidence: Recorded): Iterable<Finding> {
  const clients = new Clients(() => evidence.config.trustedProxies)
  const seen = routeRecords(evidence)
    .flatMap(({ rows, slowest }) => [
      ...rows.map(({ example, until }) => ({ example, at: until })),
      ...slowest,
    ])
    .flatMap(({ example: { proxy }, at }) => (proxy === undefined ? [] : { proxy, at }))
    .filter(({ proxy, at }) => isRecent(at, evidence.now) && !clients.trusts(proxy))
  const last = maxBy(seen, ({ at }) => at)
  if (last === undefined) return
  const addresses = unique(seen.map(({ proxy }) => proxy)).slice(0, NAMED_SENDERS)
  yield { kind: 'unlisted_proxy', severity: 'note', addresses, until: isoTime(last.at) }
}

export function describeProxies(
  { addresses, until }: UnlistedProxy,
  _: Overview,
  now: number,
): Described {
  const who = listNames(addresses.map((address) => readable(address)))
  const isOne = addresses.length === 1
  return {
    title: `Writes come through ${who}, which ${isOne ? 'is' : 'are'} not in trustedProxies.`,
    text: '',
    detail: `One had X-Forwarded-For or Forwarded ${ago(until, now)}. The clients behind such a proxy cannot be told apart.`,
    advice: [
      {
        text: `If ${isOne ? `${who} is your proxy, add it` : 'these are your proxies, add them'} to the setting trustedProxies.`,
        why: "Later writes then show each client's own address. No fencing decision depends on it.",
      },
    ],
  }
}
