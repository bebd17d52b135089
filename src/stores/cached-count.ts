/** Counts below this number are cheap, so they are not cached. */
const CACHED_FROM = 5_000
const MS_PER_MARK = 10
const MAX_AGE_MS = 15 * 60_000

/**
 * Caches the result of `count`, which visits every mark. The larger the result, the longer it is
 * reused.
 */
export function cachedCount(count: () => Promise<number>): () => Promise<number> {
  let last = 0
  let validUntil = -Infinity
  return async () => {
    if (performance.now() < validUntil) return last
    last = await count()
    if (last >= CACHED_FROM)
      validUntil = performance.now() + Math.min(last * MS_PER_MARK, MAX_AGE_MS)
    return last
  }
}
