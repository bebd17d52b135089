import { formatSessionInfo, type SessionInfo } from '../../store/metadata.ts'
import type { Commit } from '../../store/store.ts'
import type { Peer } from './peers.ts'
import { CLOCK_ERROR } from './session.ts'

/** The state that a replica passes on when it stops. */
export interface Remains {
  readonly isShared: boolean
  /** The replica's stored session metadata. */
  readonly info: SessionInfo
  /** The remaining settle time of the replica's own writes. */
  readonly settlingMs: number
  /** The sessions that the replica was waiting to evict, and how long each has been silent. */
  readonly silent: readonly (readonly [Peer, silentMs: number])[]
}

/**
 * Completes the commit of a clean stop. The commit records unfinished waits, so that other replicas
 * and later runs wait only for the remaining time.
 *
 * In an embedded store, the time already waited goes into each silent session's metadata. In a
 * shared store, a silent session may be alive, so its metadata is not changed. Instead, this
 * session stores the times in `observed`, and stays until another replica reads them and evicts it.
 */
export function lastCommit(draft: Commit, { isShared, info, settlingMs, silent }: Remains): Commit {
  const withWait = ([{ session, about }, waitedMs]: Remains['silent'][number]) => ({
    session,
    about: formatSessionInfo({ ...about, waitedMs }),
  })
  const commit = isShared ? draft : { ...draft, peerMetadata: silent.map(withWait) }
  const observed = isShared
    ? silent.map(([{ session, number }, ms]) => [session, String(number), ms] as const)
    : []
  if (settlingMs === 0 && observed.length === 0)
    return { ...commit, evicts: [{ session: commit.session, number: commit.number }] }
  const stopped: SessionInfo = {
    ...info,
    sessionTtlMs: 0,
    silenceMs: withClockError(settlingMs, isShared),
    stopped: true,
    ...(observed.length > 0 && { observed }),
  }
  return { ...commit, metadata: formatSessionInfo(stopped) }
}

/**
 * Completes the commit of a stop that has aborted writes. The session stays as after a crash, so a
 * commit is needed only if an overdue write settles for longer than the wait after a crash.
 */
export function uncleanCommit(
  draft: Commit,
  { isShared, info, settlingMs }: Remains,
): Commit | undefined {
  if (info.sessionTtlMs + settlingMs <= info.silenceMs) return undefined
  const silenceMs = info.sessionTtlMs + withClockError(settlingMs, isShared)
  return { ...draft, metadata: formatSessionInfo({ ...info, silenceMs }) }
}

/** Other replicas measure the time on their own clocks, which may run faster. */
function withClockError(ms: number, isShared: boolean): number {
  return Math.ceil(ms / (isShared ? 1 - CLOCK_ERROR : 1))
}
