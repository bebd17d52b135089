import { LRUCache } from 'lru-cache'

/** Caches the `limit` most recently used results of a pure function. */
export function memoize<T extends object>(
  limit: number,
  compute: (text: string) => T,
): (text: string) => T {
  const results = new LRUCache<string, T>({ ...upTo(limit), memoMethod: (text) => compute(text) })
  return (text) => results.memo(text)
}

/** Limits the entries of an `LRUCache`. With `max`, it would allocate room for all of them at once. */
export function upTo(entries: number) {
  return { maxSize: entries, sizeCalculation: () => 1 }
}
