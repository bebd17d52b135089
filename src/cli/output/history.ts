/** `fencing-proxy history`. Pure. */
import type { HistoryEntry, HistoryEvent } from '../../diagnostics/history/history.ts'
import { table, type Piece, type Screen, type Tone } from './layout.ts'
import {
  wasLetThrough,
  withoutDoubles,
  wouldBeRefused,
} from '../../diagnostics/diagnosis/entries.ts'
import { duration } from '../../diagnostics/words.ts'

/** Every event, with its colour if it has one. */
const TONES: Readonly<Record<HistoryEvent, Tone | undefined>> = {
  started: undefined,
  stopped: undefined,
  reloaded: undefined,
  write: undefined,
  takeover: 'strong',
  lease_granted: 'strong',
  lease_expired: undefined,
  lease_released: undefined,
  lease_abandoned: undefined,
  lease_refused: 'wait',
  stale_write: 'refused',
  unissued_write: 'refused',
  write_refused: 'refused',
  write_passed: undefined,
  barrier_timeout: 'wait',
  superseded: undefined,
  outcome_unknown: 'wait',
  settle_too_short: 'wait',
  released_by_hand: 'strong',
  raised_by_hand: 'strong',
  reset_by_hand: 'strong',
  left_out: undefined,
}

export const EVENTS = Object.keys(TONES)

/** Returns a formatter for successive pages. `hasScopes` adds the scope column. */
export function historyTable(
  screen: Screen,
  hasScopes: boolean,
): (entries: readonly HistoryEntry[], now: number) => string {
  const scope = hasScopes ? [{ title: 'SCOPE', atLeast: 10 }] : []
  const layOut = table(
    [
      { title: 'AGO' },
      { title: 'TIME', spare: 5 },
      ...scope,
      { title: 'EVENT', atLeast: 15 },
      { title: 'TOKEN', align: 'right', atLeast: 13, spare: 1 },
      { title: 'MARK', align: 'right', atLeast: 13, spare: 2 },
      { title: 'WHO', atLeast: 10, spare: 3 },
      { title: 'ADDRESS', spare: 6 },
      { title: 'WHAT', atLeast: 16, spare: 4 },
    ],
    screen,
  )
  return (entries, now) =>
    layOut(
      folded(withoutDoubles(entries)).map((entry) => [
        duration(now - Date.parse(entry.until)),
        entry.until.replace(/\.\d+Z$/, 'Z'),
        ...(hasScopes ? [entry.scope ?? ''] : []),
        eventOf(entry),
        entry.token ?? '',
        entry.mark ?? '',
        ...senderCells(entry),
        whatOf(entry),
      ]),
    )
}

/** Events that clients repeat. */
const REPEATED: readonly HistoryEvent[] = [
  'write',
  'stale_write',
  'unissued_write',
  'write_refused',
  'write_passed',
  'barrier_timeout',
  'lease_refused',
]

interface Line extends HistoryEntry {
  /** The history has merged several requests, and kept just one of them. */
  readonly isExample: boolean
}

/** Merges equal entries while their scope keeps the same owner. */
function folded(entries: readonly HistoryEntry[]): Line[] {
  const lines: Line[] = []
  const newest = new Map<string | undefined, Map<string, number>>()
  for (const entry of entries) {
    const { event, scope, token, mark, result, method, path, remote } = entry
    const ofScope = newest.get(scope) ?? new Map<string, number>()
    newest.set(scope, ofScope)
    if (!REPEATED.includes(event)) ofScope.clear()
    const key = JSON.stringify([event, token, mark, result, method, path, whoOf(entry), remote])
    const index = ofScope.get(key) ?? lines.length
    const line = lines[index]
    const count = entry.count + (line?.count ?? 0)
    lines[index] = {
      ...(line ?? entry),
      count,
      isExample: entry.count > 1 || line?.isExample === true,
    }
    ofScope.set(key, index)
  }
  return lines
}

function whoOf({ by, holder, client, remote }: HistoryEntry): string {
  return by ?? holder ?? client ?? remote ?? ''
}

const example = (text: string) => (text === '' ? '' : `e.g. ${text}`)

/** The cells WHO and ADDRESS. Only accepted writes are merged across senders, and their holder is certain. */
function senderCells(line: Line): [string, string] {
  const who = whoOf(line)
  const address = line.remote === who ? '' : (line.remote ?? '')
  if (!line.isExample || line.event !== 'write') return [who, address]
  return [line.holder ?? example(who), example(address)]
}

function whatOf(line: Line): string {
  const { method, path, result = '', isExample } = line
  const request = [method, path].filter((part) => part !== undefined).join(' ')
  const fate = wasLetThrough(line) ? `${result}, ${wouldBeRefused(line)}` : result
  return `${isExample ? example(request) : request} ${fate}`.trim()
}

function eventOf({ event, count }: HistoryEntry): Piece {
  const text = count === 1 ? event : `${event} ×${count}`
  // A later release may record events that this one does not know.
  const is = Object.hasOwn(TONES, event) ? TONES[event] : undefined
  return is === undefined ? text : { text, is }
}
