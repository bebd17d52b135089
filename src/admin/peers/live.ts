/** A read-only view of the barrier, the waits for silent sessions, and the leases. */
import type { Clock } from '../../base/clock.ts'
import type { Barrier } from '../../core/fence/barrier.ts'
import type { ReplicaStatus } from '../../core/fence/replica/status.ts'
import type { Write } from '../../core/fence/write.ts'
import type { Lease } from '../../core/lease/lease.ts'
import type { Leases } from '../../core/lease/leases.ts'
import { formatIfAny, formatToken, highest, type Token } from '../../model/token.ts'
import type { LeaseView, ScopeView, WriteView } from '../../explain/views.ts'

/** One replica's in-memory state of an active or leased scope. */
export interface Live extends Pick<
  ScopeView,
  'scope' | 'asking' | 'writes' | 'waits' | 'settling' | 'settlingElsewhereUntil'
> {
  /** The highest token of the writes and the lease. The mark may be higher. */
  readonly newest: string | undefined
  readonly lease?: LeaseView
}

/** A search of the scopes in memory. */
export interface Search {
  /**
   * Which scopes to find.
   * - `busy`: those with a waiting client or a settling write. Also those with a write older than
   *   `LONG_MS`, if one of their writes may need attention.
   * - `waiting`: those with a waiting client.
   * - `held`: those with a lease.
   */
  readonly which: 'busy' | 'waiting' | 'held'
  readonly prefix: string
  /** Only scopes that come after this one. */
  readonly after?: string | undefined
  /** Part of the name of the scope or of its holder, in lower case. Only for `held`. */
  readonly text?: string | undefined
  readonly limit: number
}

/** Writes in flight make a scope `busy` only if one of them is older than this. */
const LONG_MS = 5_000

/**
 * Paths are truncated to the same length as in the history. Thousands of clients may wait, each
 * with a 16 KiB path, and the web UI polls every second.
 */
const MAX_PATH = 300

export interface LiveSources {
  readonly barrier: Barrier
  readonly sessions: Pick<ReplicaStatus, 'settlingMsIn' | 'settlingScopes'>
  readonly leases: Leases | undefined
  readonly renames: { readonly isDraining: boolean }
  readonly clock: Clock
}

/** Returns the first `limit` matching scopes, sorted by `compareScopes`. */
export function findLive(
  sources: LiveSources,
  { which, prefix, after, text, limit }: Search,
): string[] {
  const found = new Set<string>()
  const first = () => [...found].sort(compareScopes).slice(0, limit)
  let last: string | undefined
  for (const scope of scopesOf(sources, which)) {
    if (!scope.startsWith(prefix)) continue
    if (after !== undefined && compareScopes(scope, after) <= 0) continue
    if (last !== undefined && compareScopes(scope, last) > 0) continue
    if (text !== undefined && !isNamed(sources, scope, text)) continue
    found.add(scope)
    if (found.size < 2 * limit) continue
    // There may be a hundred thousand leases, and sorting them all would take long.
    const kept = first()
    last = kept.at(-1)
    found.clear()
    for (const one of kept) found.add(one)
  }
  return first()
}

function* scopesOf(
  { barrier, sessions, leases, renames, clock }: LiveSources,
  which: Search['which'],
): Iterable<string> {
  if (which === 'held') yield* leases?.heldScopes() ?? []
  else {
    yield* leases?.wantedScopes() ?? []
    if (which === 'busy') yield* sessions.settlingScopes()
    const sentBefore = which === 'busy' ? clock.now() - LONG_MS : -Infinity
    for (const scope of barrier.busyScopes(sentBefore)) {
      const { writes, waits, settling } = barrier.state(scope)
      // After a change of the routes, an owner's stream holds its whole route back.
      const isInTheWay = renames.isDraining && writes.some(({ exchange }) => exchange?.isResponding)
      const isBusy = settling.length > 0 || isInTheWay || writes.some(mayNeedAttention)
      if (waits.length > 0 || (which === 'busy' && isBusy)) yield scope
    }
  }
}

function isNamed({ leases }: LiveSources, scope: string, text: string): boolean {
  const holder = leases?.find(scope)?.holder ?? ''
  return [scope, holder].some((name) => name.toLowerCase().includes(text))
}

/** Undefined if the scope is idle. */
export function readLive(sources: LiveSources, scope: string): Live | undefined {
  const { barrier, sessions, leases, clock } = sources
  const { writes, waits, settling } = barrier.state(scope)
  const lease = leases?.find(scope)
  const asking = leases?.asking(scope) ?? []
  const all = [...writes, ...waits.map(({ write }) => write), ...settling]
  const elsewhereMs = sessions.settlingMsIn(scope)
  const isIdle = all.length === 0 && lease === undefined && asking.length === 0
  if (isIdle && elsewhereMs === 0) return undefined
  const tokens = [...all, ...(lease === undefined ? [] : [lease])].map(({ token }) => token)
  // There may be more writes than a call can have arguments.
  const newest = tokens.reduce<Token | undefined>((a, b) => highest(a, b), undefined)
  return {
    scope,
    newest: formatIfAny(newest),
    ...(lease !== undefined && { lease: describeLease(clock, lease) }),
    ...(elsewhereMs > 0 && { settlingElsewhereUntil: timeOf(clock, clock.now() + elsewhereMs) }),
    asking: asking.map(({ holder, askedAt }) => ({ holder, since: timeOf(clock, askedAt) })),
    writes: writes.flatMap((write) => describeWrite(sources, write, write.sentAt)),
    waits: waits.flatMap(({ write, since }) => describeWrite(sources, write, since)),
    settling: settling.map(({ token, until, cause }) => ({
      token: formatToken(token),
      until: timeOf(clock, until),
      ...(cause !== undefined && { cause }),
    })),
  }
}

function describeLease(clock: Clock, lease: Lease): LeaseView {
  const { holder, token, ttlMs, grantedAt, until, isDone } = lease
  return {
    holder,
    token: formatToken(token),
    ttlMs,
    since: timeOf(clock, grantedAt),
    heardAt: timeOf(clock, Math.max(grantedAt, until - ttlMs)),
    until: timeOf(clock, until),
    ...(isDone && { done: true }),
  }
}

/** Returns nothing for a lease request at the barrier, which is listed in `asking`. */
function describeWrite({ barrier, clock }: LiveSources, write: Write, since: number): WriteView[] {
  const { token, sender, exchange, request } = write
  if (sender === undefined) return []
  const { requestId, method, path, remote, client, traceId } = sender()
  const { endsBy, silentSince } = exchange ?? {}
  const settleMs = exchange && request?.settle.afterEndMs
  const waitsIn = blockedPartOf(barrier, write)?.scope
  return [
    {
      token: formatToken(token),
      method,
      path: path.slice(0, MAX_PATH),
      requestId,
      remote,
      ...(client !== undefined && { client }),
      ...(traceId !== undefined && { traceId }),
      since: timeOf(clock, Math.min(since, clock.now())),
      silentSince: silentSince === undefined ? null : timeOf(clock, silentSince),
      ...(endsBy !== undefined && { endsBy: timeOf(clock, endsBy) }),
      ...(exchange?.isOverdue === true && { isOverdue: true }),
      ...(exchange?.isResponding === true && { isResponding: true }),
      ...(settleMs !== undefined && { settleMs }),
      ...(waitsIn !== undefined && { waitsIn }),
    },
  ]
}

/** If a write is blocked only in another of its scopes, returns its part in that scope. */
function blockedPartOf(barrier: Barrier, write: Write): Write | undefined {
  const isBlocked = (part: Write) => barrier.check(part) === 'blocked'
  return isBlocked(write) ? undefined : write.parts?.find(isBlocked)
}

/** The wall-clock time at which the monotonic clock reads `at`. */
function timeOf(clock: Clock, at: number): string {
  return new Date(Date.now() + at - clock.now()).toISOString()
}

/**
 * True if the write waits for the upstream's response, or a newer owner has overtaken it. The
 * owner's WebSockets, uploads and streams are normal, and thousands of them must not displace the
 * scopes with waits.
 */
function mayNeedAttention({ exchange, overtakenBy }: Write): boolean {
  const isAwaited = exchange?.silentSince !== undefined || exchange?.isOverdue === true
  return isAwaited || overtakenBy !== undefined
}

/** The order in which stores list scopes: by UTF-8 bytes, which equals code point order. */
export function compareScopes(a: string, b: string): number {
  const length = Math.min(a.length, b.length)
  for (let i = 0; i < length; i++) {
    const [x, y] = [a.charCodeAt(i), b.charCodeAt(i)]
    if (x !== y) return rank(x) - rank(y)
  }
  return a.length - b.length
}

/**
 * Ranks surrogates last. They encode the highest code points, but are not the highest UTF-16 units.
 */
function rank(unit: number): number {
  return unit >= 0xd800 && unit < 0xe000 ? unit + 0x10000 : unit
}
