/** Caches the results of a pure function. The cache is emptied when it would exceed `limit`. */
export function memoize<T extends object>(
  limit: number,
  compute: (text: string) => T,
): (text: string) => T {
  const results = new Map<string, T>()
  return (text) => {
    const known = results.get(text)
    if (known !== undefined) return known
    if (results.size >= limit) results.clear()
    const result = compute(text)
    results.set(text, result)
    return result
  }
}
