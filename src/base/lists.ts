/** The groups, and their items, keep the order of `items`. */
export function groupBy<T>(items: Iterable<T>, keyOf: (item: T) => string): [T, ...T[]][] {
  const groups = new Map<string, [T, ...T[]]>()
  for (const item of items) {
    const group = groups.get(keyOf(item))
    if (group === undefined) groups.set(keyOf(item), [item])
    else group.push(item)
  }
  return [...groups.values()]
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
