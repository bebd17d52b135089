/** Prints the value of a route's setting as one line of YAML in flow style. Pure. */

/**
 * `formatText` quotes the strings. Keys must be names of settings or segments, which need no
 * escapes.
 */
export function flowYaml(value: unknown, formatText: (text: string) => string): string {
  const format = (item: unknown) => flowYaml(item, formatText)
  if (typeof value === 'string') return formatText(value)
  if (Array.isArray(value)) return `[${value.map(format).join(', ')}]`
  if (typeof value !== 'object' || value === null) return String(value)
  const entries = Object.entries(value).map(([key, item]) => `'${key}': ${format(item)}`)
  return `{ ${entries.join(', ')} }`
}
