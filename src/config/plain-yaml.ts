/**
 * A fast path for files with many routes: js-yaml reads them in a quarter of the time that `yaml`
 * takes. It gives up on errors, and on everything that the two might read differently. Pure.
 */
import { EVENT_ID, SCALAR_STYLE, constructFromEvents, load, parseEvents, type Event } from 'js-yaml'

/** These limits are far above what the settings need. They also bound the expansion of aliases. */
const MAX_DEPTH = 8
const MAX_KEYS = 100
const MAX_VALUES = 200_000

/** The mapping in `text`, or undefined if the full parser has to decide. */
export function readPlainYaml(text: string, maxItems: number): object | undefined {
  try {
    const events = parseEvents(text, {})
    if (!events.every((event) => isPlain(event, text))) return undefined
    const [value, ...others] = constructFromEvents(events, { source: text })
    if (typeof value !== 'object' || value === null || Array.isArray(value)) return undefined
    return others.length === 0 && isSmall(value, maxItems) ? value : undefined
  } catch {
    return undefined
  }
}

/** Rules out directives, tags, block scalars, merge keys, and numbers that would lose digits. */
function isPlain(event: Event, text: string): boolean {
  if (event.type === EVENT_ID.DOCUMENT) return event.directives.length === 0
  if ('tagStart' in event && event.tagStart !== event.tagEnd) return false
  if (event.type !== EVENT_ID.SCALAR) return true
  const { style, valueStart, valueEnd } = event
  if (style !== SCALAR_STYLE.PLAIN)
    return style === SCALAR_STYLE.SINGLE_QUOTED || style === SCALAR_STYLE.DOUBLE_QUOTED
  const source = text.slice(valueStart, valueEnd)
  return /^[-+.\d]/.test(source) ? String(load(source)) === source : source !== '<<'
}

function isSmall(root: object, maxItems: number): boolean {
  let count = 0
  const fits = (value: unknown, depth: number): boolean => {
    if (++count > MAX_VALUES || depth > MAX_DEPTH) return false
    if (typeof value !== 'object' || value === null) return true
    const children = Object.values(value)
    const limit = Array.isArray(value) ? maxItems : MAX_KEYS
    return children.length <= limit && children.every((child) => fits(child, depth + 1))
  }
  return fits(root, 0)
}
