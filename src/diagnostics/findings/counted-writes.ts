/** Selects the recent writes that count for or against a route, and merges those of all replicas. Pure. */
import { groupBy, sumBy } from '../../base/lists.ts'
import { longestWaitMs } from '../../config/settle.ts'
import { recentOf } from '../records/recent.ts'
import { routeKey } from '../records/refusal-table.ts'
import { WAITED, WORKED, type RecentWrite, type StaleWrite } from '../records/types.ts'
import { lastTimes, latest, routeRecords, type Recorded } from './evidence.ts'

export interface CountedWrite extends RecentWrite {
  readonly route: string
  /** Undefined for the responding replica. */
  readonly replica: string | undefined
  /** See `laterThan`. More such writes may have come just before. */
  readonly isPartial?: true
}

/** An owner counts as writing for this long after its last write, because a job may compute between its writes. */
const OWNER_WRITES_MS = 10 * 60_000

/**
 * So many stale writes may follow an owner's write, before their token has met a second one. A former owner that wakes
 * up can send a burst of them. While no write to the route works, this applies to all of its scopes together.
 */
const MAX_FIRST_RETRIES = 100

/** One list for each route, in the order of time. */
export function countedWrites(evidence: Recorded): CountedWrite[][] {
  const { reports, config } = evidence
  const owners = lastTimes(reports.flatMap(({ records }) => records.owners ?? []))
  const withToken = lastTimes(reports.flatMap(({ records }) => records.withToken ?? []))
  // A replica of 0.3.0 does not say in which scope an owner has written.
  const anyOwnerAt = latest(
    routeRecords(evidence).map(({ recent, lastFencedAt }) => (recent ? 0 : lastFencedAt)),
  )
  const records = reports.flatMap(({ records, replica }) =>
    records.routes.filter(({ mode }) => mode !== undefined).map((record) => ({ record, replica })),
  )
  return groupBy(records, ({ record }) => routeKey(record)).map((ofRoute) => {
    const lists = ofRoute.map(({ record, replica }) => {
      const { counted, stale, tokenless } = recentOf(record)
      const locate = <T>(write: T) => ({ ...write, route: record.route, replica })
      const known = tokenless.filter((one) => withToken.has(one.sender) || withToken.has(one.path))
      return { counted: [...counted, ...known].map(locate), stale: stale.map(locate) }
    })
    const counted = lists.flatMap((list) => list.counted)
    const stale = withoutRetries(
      inOrder(lists.flatMap((list) => list.stale)),
      (scope) => Math.max(anyOwnerAt, owners.get(scope) ?? 0),
      latest(counted.filter(({ result }) => result === WORKED).map(({ until }) => until)),
    )
    return withoutWaits(inOrder([...counted, ...stale]), longestWaitMs(config))
  })
}

export function inOrder<T extends RecentWrite>(writes: readonly T[]): T[] {
  return writes.toSorted((a, b) => a.until - b.until)
}

/** The writes that have certainly come after `at`. Of merged writes that began earlier, that is only the last. */
export function laterThan<T extends RecentWrite>(writes: readonly T[], at: number): T[] {
  return writes.map((one) =>
    one.since < at ? { ...one, count: 1, since: one.until, isPartial: true } : one,
  )
}

/** The last of these writes, from the time on when none is left out. */
export function completePart(writes: readonly CountedWrite[]): readonly CountedWrite[] {
  const at = latest(writes.filter(({ isPartial }) => isPartial).map(({ until }) => until))
  return at === 0 ? writes : completePart(after(writes, at))
}

/**
 * A former owner's retries are the fence at work, as long as the scope's owner also writes. That is certain for the
 * stale writes before the owner's last write. Those after it could also come from the only workers that are left, as
 * after a reset of the lock service. `workedAt` is the route's last success.
 */
function withoutRetries<T extends StaleWrite>(
  stale: readonly T[],
  ownerAtOf: (scope: number) => number,
  workedAt: number,
): T[] {
  const scopes = groupBy(stale, ({ scope }) => `${scope}`).map((ofScope) => {
    const ownerAt = ownerAtOf(ofScope[0].scope)
    const earlierTokens = new Set(
      ofScope.filter(({ since }) => since <= ownerAt).map(({ token }) => token),
    )
    const later = after(ofScope, ownerAt)
    return { ownerAt, later, first: later.filter(({ token }) => !earlierTokens.has(token)) }
  })
  // The workers that are left may spread their writes over many scopes.
  const areAllStale = areTooMany(scopes.flatMap(({ first }) => after(first, workedAt)))
  return scopes.flatMap(({ ownerAt, later, first }) => {
    const hasLasted = later.some(({ until }) => until - ownerAt > OWNER_WRITES_MS)
    const isFarBelow = first.some((one) => one.isFarBelow)
    return areAllStale || areTooMany(first) || hasLasted || isFarBelow ? later : []
  })
}

function after<T extends RecentWrite>(writes: readonly T[], at: number): T[] {
  return laterThan(
    writes.filter(({ until }) => until > at),
    at,
  )
}

function areTooMany(retries: readonly RecentWrite[]): boolean {
  return sumBy(retries, ({ count }) => count) > MAX_FIRST_RETRIES
}

/** A new owner that waits for older writes has not failed, unless it waits for longer than the settings allow. */
function withoutWaits(writes: readonly CountedWrite[], longestMs: number): CountedWrite[] {
  const lastWorked = writes.findLastIndex(({ result }) => result === WORKED)
  const open = writes.slice(lastWorked + 1).filter(({ result }) => result === WAITED)
  const waitedMs = (open.at(-1)?.until ?? 0) - (open[0]?.since ?? 0)
  return writes.flatMap((one, i) => {
    if (one.result !== WAITED) return one
    return i > lastWorked && waitedMs > longestMs ? { ...one, result: 'busy' } : []
  })
}
