/**
 * A proxy that observes forwards writes even without its store, and then leaves no record of them.
 * So if the next run starts without the store too, it waits as after a crash, counted from its start.
 */
import { FIRST_SESSION_MS } from '../core/fence/replica/first-session.ts'
import { DeferredStore } from '../stores/sqlite/deferred.ts'
import type { Components } from './assemble.ts'

/** Call it just before the replica starts. */
export function waitIfStoreIsLate(components: Components): void {
  const { replica, renames, settings, store, clock, log, isShared, isStoreDeferred } = components
  // The process that has locked the store records its own writes.
  const hasFailed = isStoreDeferred && !(store instanceof DeferredStore && store.wasLocked)
  const startedAt = clock.now()
  let isFirst = true
  replica.onSessionOpened(() => {
    const { hasLackedStore } = replica.status
    const passedMs = clock.now() - startedAt
    // A distant store is only slow, and a cold start can make the first attempt time out.
    const wasAway = passedMs > FIRST_SESSION_MS && replica.status.hasEverFailed
    // If another replica enforces already, this one only joins it.
    const isLateReplica = (wasAway || hasLackedStore) && !replica.status.hasEnforcingPeer
    const isLate = isFirst && (isShared ? isLateReplica : hasFailed)
    if (isFirst && hasLackedStore) log.info({ event: 'store_found' }, 'the store is there now')
    isFirst = false
    const leftMs = settings.current.announced.settleMs - passedMs
    if (isLate && leftMs > 0) renames.awaitUnknownWrites(leftMs)
  })
}
