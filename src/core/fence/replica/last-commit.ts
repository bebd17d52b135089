import { formatSessionInfo, type SessionInfo } from '../../store/metadata.ts'
import type { Commit } from '../../store/store.ts'
import type { Peer } from './peers.ts'
import { CLOCK_ERROR } from './session.ts'

/** What is not over when a replica stops cleanly. */
export interface Remains {
  readonly isShared: boolean
  /** Its metadata in the store. */
  readonly info: SessionInfo
  /** How long its own writes still settle. */
  readonly settlingMs: number
  /** The sessions that it was waiting to evict, and for how long it has waited. */
  readonly silent: readonly (readonly [Peer, silentMs: number])[]
}

/**
 * Completes the commit of a clean stop, so that others wait only for the time that is left.
 *
 * A silent session in a shared store may be alive, so its record is not changed. This session stays instead, until
 * another replica has read its observations and evicts it.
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
    silenceMs: Math.ceil(settlingMs / (isShared ? 1 - CLOCK_ERROR : 1)),
    stopped: true,
    ...(observed.length > 0 && { observed }),
  }
  return { ...commit, metadata: formatSessionInfo(stopped) }
}
