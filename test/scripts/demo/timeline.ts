import type { TimedEvent } from './events.ts'

/** Draws what happened as columns of text, at most 100 characters wide. Pure. */

const SIDE = 24
const MIDDLE = 38

type Colour = 'red' | 'green' | 'yellow' | 'bold' | 'dim'

const CODES: Record<Colour, number> = { red: 31, green: 32, yellow: 33, bold: 1, dim: 2 }

/** Wraps text in a colour, or leaves it plain. */
export type Paint = (colour: Colour, text: string) => string

export function painter(coloured: boolean): Paint {
  return (colour, text) => (coloured ? `\x1b[${CODES[colour]}m${text}\x1b[0m` : text)
}

/** The text of one event for each column. */
interface Row {
  readonly a?: string
  readonly middle?: string
  readonly b?: string
  readonly colour?: Colour
}

/** `middle` is the title of the column between the workers. */
export function drawTimeline(
  events: readonly TimedEvent[],
  middle: string,
  paint: Paint,
): string[] {
  const ordered = events.toSorted((one, other) => one.at - other.at)
  const start = ordered[0]?.at ?? 0
  const lines = [
    paint('bold', line('time', { a: 'worker A', middle, b: 'worker B' })),
    paint('dim', line('─'.repeat(7), { a: rule(SIDE), middle: rule(MIDDLE), b: rule(SIDE) })),
  ]
  const paused = { A: false, B: false }
  for (const event of ordered) {
    const row = rowOf(event)
    if (row === undefined) continue
    if (event.kind === 'resumed') paused[event.worker] = false
    const asleep = { ...(paused.A && { a: '  ┊' }), ...(paused.B && { b: '  ┊' }) }
    if (event.kind === 'paused') paused[event.worker] = true
    const time = `${((event.at - start) / 1000).toFixed(3)} s`
    const drawn = line(time, { ...asleep, ...row })
    lines.push(row.colour === undefined ? drawn : paint(row.colour, drawn))
  }
  return lines
}

function line(time: string, { a = '', middle = '', b = '' }: Row): string {
  const cells = [time.padStart(7), a.padEnd(SIDE), middle.padEnd(MIDDLE), b]
  return cells.join('  ').trimEnd()
}

function rule(width: number): string {
  return '─'.repeat(width)
}

/** A message from a worker to the middle column, or back. */
function arrow(worker: 'A' | 'B', to: 'middle' | 'worker', text: string): Row {
  const shaft = '─'.repeat(SIDE - text.length - 2)
  if (worker === 'A') return { a: to === 'middle' ? `${text} ${shaft}▶` : `${text} ◀${shaft}` }
  return { b: to === 'middle' ? `◀${shaft} ${text}` : `${shaft}▶ ${text}` }
}

function cell(worker: 'A' | 'B', text: string): Row {
  return worker === 'A' ? { a: text } : { b: text }
}

/** Undefined for events that the reader does not need to see. */
function rowOf(event: TimedEvent): Row | undefined {
  switch (event.kind) {
    case 'leased':
      return cell(event.worker, `gets lease ${event.token}`)
    case 'paused':
      return { ...cell(event.worker, 'is PAUSED (SIGSTOP)'), colour: 'yellow' }
    case 'resumed':
      return { ...cell(event.worker, 'WAKES (SIGCONT)'), colour: 'yellow' }
    case 'expired':
      return { middle: `lease ${event.token} runs out: not renewed` }
    case 'sent':
      return arrow(event.worker, 'middle', `writes with ${event.token}`)
    case 'response': {
      const { worker, status, result = '', token } = event
      const refused = status >= 300
      return {
        ...arrow(worker, 'worker', refused ? `${status} ${result}` : `${status} OK`),
        ...(result === 'stale' && { middle: `sidecar: ${token} is old, not forwarded` }),
        ...(refused && { colour: 'green' }),
      }
    }
    case 'checked':
      return { middle: `proxy: ${event.token} is the highest, forwards it` }
    case 'marked':
      return { middle: `sidecar: has recorded ${event.mark} on disk` }
    case 'takeover':
      return { middle: `sidecar: records ${event.to}, above ${event.from}` }
    case 'waiting':
      return { middle: "sidecar: B waits, A's is in flight", colour: 'green' }
    case 'received':
      return event.slow ? { middle: `API: receives ${event.result}, is slow` } : undefined
    case 'stored':
      return { middle: `API: stores ${event.result}` }
    default:
      return event satisfies never
  }
}
