import { formatAddress } from '../../base/address.ts'
import { READS, type Config } from '../../config/config.ts'
import { RequestHeaders } from '../../http/headers.ts'
import type { Routes } from '../../routing/route.ts'
import {
  HistoryError,
  type HistoryEntry,
  type HistoryQuery,
} from '../../telemetry/history/history.ts'
import { version } from '../../base/version.ts'
import { highMarkOf, suspectsIn } from '../diagnosis/high-mark.ts'
import { senderOf } from '../diagnosis/owners.ts'
import { isUnmatched, suggestRoute } from '../diagnosis/unrouted.ts'
import { withHolders } from './compose.ts'
import type { Replies } from '../peers/local.ts'
import { askAll, type PeerClient } from '../peers/client.ts'
import { problemOf, type ProbeDependencies } from '../probes.ts'
import type { Scopes } from './scopes.ts'
import { MOST_BUSY, type Overview, type RecentEntry } from '../views.ts'

export interface OverviewDependencies extends Pick<
  ProbeDependencies,
  'marks' | 'replica' | 'stopping'
> {
  readonly scopes: Scopes
  readonly local: Replies
  readonly others: PeerClient | undefined
  /** The current configuration. */
  readonly config: () => Config
  readonly routes: () => Routes
}

/** How many history entries of each kind are returned. Ten times as many are read. */
const MAX_RECENT = 100

/** A scanner must not displace the other refusals. */
const MAX_UNMATCHED = 10

/** Enough history for a diagnosis to name a scope's owners. */
const ENTRIES = 30

/** Telling a wrong mark from stale workers takes more history, so only a few scopes are examined. */
const MAX_SUSPECTS = 10
const SUSPECT_ENTRIES = 200

/** A client that was told to retry within this time counts as blocked. */
const LATELY_MS = 2 * 60_000

const RECENT_MS = 60 * 60_000

const TOLD_TO_WAIT = ['lease_refused', 'barrier_timeout'] as const
const REFUSALS = [
  'stale_write',
  'unissued_write',
  'write_refused',
  'superseded',
  'released_by_hand',
  'raised_by_hand',
] as const
/** Queried separately, because they can be very frequent. */
const TAKEOVERS = ['takeover', 'lease_granted'] as const
/** Not shown, but they name the owners of late writes. */
const LEASE_ENDS = ['lease_expired', 'lease_released', 'lease_abandoned'] as const

/** The overall status, and the scopes that need attention. Resolves within two seconds, whatever hangs. */
export async function overviewOf(dependencies: OverviewDependencies): Promise<Overview> {
  const { scopes, marks, local, others } = dependencies
  const now = Date.now()
  const find = (query: HistoryQuery) =>
    scopes.history(query).catch((error: unknown) => {
      if (!(error instanceof HistoryError)) throw error
      return []
    })
  const [total, busy, blocked, refusals, takeovers, slow, passed] = await Promise.all([
    marks.count(),
    askAll(local, others, 'find', { which: 'busy', prefix: '', limit: 10 * MOST_BUSY }),
    find({ events: TOLD_TO_WAIT, since: now - LATELY_MS, limit: MOST_BUSY }),
    find({ events: REFUSALS, since: now - RECENT_MS, limit: 10 * MAX_RECENT }),
    find({ events: [...TAKEOVERS, ...LEASE_ENDS], since: now - RECENT_MS, limit: 10 * MAX_RECENT }),
    find({ events: ['settle_too_short'], since: now - RECENT_MS, limit: MAX_RECENT }),
    find({ events: ['write_passed'], since: now - RECENT_MS, limit: 10 * MAX_RECENT }),
  ])
  const names = new Set(busy.replies.flatMap(({ response }) => response))
  const live = await askAll(local, others, 'read', [...names])
  const since = new Map(blocked.map(({ scope = '', at }) => [scope, at]))
  since.delete('')
  for (const { scope, waits, asking, writes } of live.replies.flatMap(({ response }) => response)) {
    const first = [...waits, ...asking, ...writes].map((one) => one.since)
    const known = since.get(scope) ?? NEVER
    since.set(
      scope,
      first.reduce((a, b) => (a < b ? a : b), known),
    )
  }
  // A manual change may have locked an owner out by accident.
  for (const { scope = '', event } of refusals) {
    if (event.endsWith('by_hand') && !since.has(scope)) since.set(scope, NEVER)
  }
  const longest = [...since]
    .sort(([, a], [, b]) => (a < b ? -1 : 1))
    .slice(0, MOST_BUSY)
    .map(([scope]) => scope)
  const suspects = suspectsIn([...refusals, ...takeovers]).slice(0, MAX_SUSPECTS)
  const [active, suspected] = await Promise.all([
    scopes.view(longest, ENTRIES),
    suspects.length === 0 ? { views: [] } : scopes.view(suspects, SUSPECT_ENTRIES),
  ])
  const tooHigh = suspected.views.filter((view) => highMarkOf(view, now) !== undefined)
  const views = new Map([...active.views, ...tooHigh].map((view) => [view.scope, view]))
  const recent = summarize(withHolders([...refusals, ...takeovers, ...passed]))
  // Takeovers have their own limit. On a busy proxy, they would displace everything else.
  const isTakeover = ({ event }: HistoryEntry) => TAKEOVERS.some((one) => one === event)
  const { upstream, fence, leases } = dependencies.config()
  const trouble = problemOf(dependencies)
  return {
    now: new Date().toISOString(),
    version: version(),
    upstream:
      upstream.socketPath === undefined
        ? upstream.url
        : formatAddress({ path: upstream.socketPath }),
    ...(trouble !== undefined && { trouble }),
    total,
    leases: leases !== undefined,
    settings: {
      settleMs: fence.settleMs,
      takeoverTimeoutMs: fence.takeoverTimeoutMs,
      responseTimeoutMs: upstream.responseTimeoutMs,
    },
    busy: [...views.values()].slice(0, MOST_BUSY),
    recent: [
      ...recent.filter((entry) => !isTakeover(entry) && !isUnmatched(entry)).slice(0, MAX_RECENT),
      ...recent.filter((entry) => isStillUnmatched(dependencies, entry)).slice(0, MAX_UNMATCHED),
      ...recent.filter(isTakeover).slice(0, MAX_RECENT),
    ],
    settleTooShort: [...new Map(slow.toReversed().map((entry) => [entry.route, entry])).values()],
    replicas: busy.others,
  }
}

/** The user may have added the route since, or changed `unmatchedWrites`. */
function isStillUnmatched({ config, routes }: OverviewDependencies, entry: HistoryEntry): boolean {
  const event = config().unmatchedWrites === 'pass' ? 'write_passed' : 'write_refused'
  if (!isUnmatched(entry) || entry.event !== event) return false
  const { method = 'GET', path = '/' } = entry
  const headers = new RequestHeaders([])
  const resolution = READS.has(method)
    ? routes().resolveUpgrade(path, headers)
    : routes().resolve(method, path, headers)
  return resolution.kind === 'unmatched'
}

/** Sorts after every timestamp. */
const NEVER = '~'

/** One entry for each scope or missing route, event and result, with the sender of the newest. */
function summarize(entries: readonly HistoryEntry[]): RecentEntry[] {
  const short = new Map<string, RecentEntry>()
  const senders = new Map<string, Set<string>>()
  for (const entry of entries) {
    if (LEASE_ENDS.some((end) => end === entry.event)) continue
    const subject = isUnmatched(entry) ? suggestRoute(entry.path ?? '') : entry.scope
    const key = JSON.stringify([subject, entry.event, entry.result])
    const newer = short.get(key)
    const at = newer === undefined || entry.at < newer.at ? entry.at : newer.at
    const names = (senders.get(key) ?? new Set<string>()).add(senderOf(entry))
    senders.set(key, names)
    short.set(key, {
      ...(newer ?? entry),
      at,
      count: entry.count + (newer?.count ?? 0),
      ...(names.size > 1 && { senders: names.size }),
    })
  }
  return [...short.values()]
}
