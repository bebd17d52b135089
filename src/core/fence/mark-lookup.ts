import { resultWithin, type Clock } from '../../base/clock.ts'
import type { Token } from '../../model/token.ts'
import { ignoreStoreError, type Store } from '../store/store.ts'
import type { Fence } from './fence.ts'

const READ_WITHIN_MS = 500

export type MarkLookup = (scope: string) => Token | undefined | Promise<Token | undefined>

/**
 * Creates a function that looks up a scope's mark, for reporting a token with a wrong seal. Anybody
 * can send such tokens, so only one read of the store runs at a time. The function yields undefined
 * if the mark is not known in time.
 */
export function createMarkLookup(fence: Fence, store: Store, clock: Clock): MarkLookup {
  let isReading = false
  return (scope) => {
    const cached = fence.cachedMark(scope)
    if (cached !== undefined || isReading) return cached
    isReading = true
    const reading = store
      .read(scope)
      .then((row) => row?.mark, ignoreStoreError)
      .finally(() => (isReading = false))
    return resultWithin(clock, READ_WITHIN_MS, reading, undefined)
  }
}
