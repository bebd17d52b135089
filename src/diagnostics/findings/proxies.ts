/** Finds proxies in front of this one that hide the senders. Pure. */
import { maxBy, unique } from '../../base/lists.ts'
import { Clients } from '../../http/client.ts'
import { isoTime, isRecent, routeRecords, type Recorded } from './evidence.ts'
import type { Finding } from './finding.ts'
import { NAMED_SENDERS } from './streaks.ts'

/** Only the writes whose sender was recorded are known: those in the groups, and the slowest of each hour. */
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
