/** The groups, and their items, keep the order of `items`. */
export function groupBy<T>(items: Iterable<T>, keyOf: (item: T) => unknown): [T, ...T[]][] {
  return [...groupsByKey(items, keyOf).values()]
}

/** As `Map.groupBy`, which Node 20 lacks. */
export function groupsByKey<T, Key>(
  items: Iterable<T>,
  keyOf: (item: T) => Key,
): Map<Key, [T, ...T[]]> {
  const groups = new Map<Key, [T, ...T[]]>()
  for (const item of items) {
    const key = keyOf(item)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [item])
    else group.push(item)
  }
  return groups
}

/**
 * Interleaves the items by key: the first item of each key, then the second of each, and so on.
 * Each round keeps the order of `items`.
 */
export function roundRobin<T>(items: Iterable<T>, keyOf: (item: T) => unknown): T[] {
  const rounds: T[][] = []
  const counts = new Map<unknown, number>()
  for (const item of items) {
    const key = keyOf(item)
    const count = counts.get(key) ?? 0
    counts.set(key, count + 1)
    const round = (rounds[count] ??= [])
    round.push(item)
  }
  return rounds.flat()
}

export function sumBy<T>(items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + valueOf(item), 0)
}

/** The first item with the highest value. */
export function maxBy<T>(items: readonly [T, ...T[]], valueOf: (item: T) => number): T
export function maxBy<T>(items: readonly T[], valueOf: (item: T) => number): T | undefined
export function maxBy<T>(items: readonly T[], valueOf: (item: T) => number): T | undefined {
  let best = items[0]
  for (const item of items) if (best !== undefined && valueOf(item) > valueOf(best)) best = item
  return best
}

export function unique<T>(items: Iterable<T>): T[] {
  return [...new Set(items)]
}
