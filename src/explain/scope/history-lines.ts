/**
 * The lines in which `history`, `show` and the page list history entries. Their texts are not
 * sanitized.
 */
import { BRIEF_MS, type HistoryEntry, type HistoryEvent } from '../../evidence/history/history.ts'
import { nameReason } from '../findings/wording.ts'
import { duration, type Tone } from '../words.ts'
import {
  hasFailed,
  OBSERVED,
  READ_RESULTS,
  statusOf,
  TAKES_OVER,
  wasLetThrough,
  withoutDoubles,
  wouldBeRefused,
} from './entries.ts'

export interface HistoryLine {
  /** When it happened last, as ISO 8601. */
  readonly until: string
  readonly scope: string
  /** With its count: `stale_write ×2`. */
  readonly event: string
  readonly tone: Tone | undefined
  readonly token: string
  readonly mark: string
  readonly who: string
  /** Empty if it is the same as `who`. */
  readonly address: string
  /** The request, and its result. */
  readonly what: string
  /** Set only for an interrupted write, because the API's log may say what became of it. */
  readonly requestId: string | undefined
}

/** Both `entries` and the result are newest first. */
export function historyLinesOf(entries: readonly HistoryEntry[]): HistoryLine[] {
  const takeovers = entries.filter(({ event }) => TAKES_OVER.includes(event))
  return folded(withoutDoubles(entries)).map((entry) => {
    const { until, scope = '', event, count, token = '', mark = '' } = entry
    return {
      until,
      scope,
      event: count === 1 ? event : `${event} ×${count}`,
      tone: hasFailed(entry) ? 'wait' : TONES.get(event),
      token,
      mark,
      ...senderCells(entry),
      what: whatOf(entry, takeovers),
      requestId: wasInterrupted(entry) ? entry.requestId : undefined,
    }
  })
}

function wasInterrupted({ event, result }: HistoryEntry): boolean {
  return event === 'outcome_unknown' || event === 'superseded' || result === 'incomplete'
}

const TONES: ReadonlyMap<HistoryEvent, Tone> = new Map([
  ['takeover', 'strong'],
  ['lease_granted', 'strong'],
  ['released_by_hand', 'strong'],
  ['raised_by_hand', 'strong'],
  ['reset_by_hand', 'strong'],
  ['unblocked_by_hand', 'strong'],
  ['lease_refused', 'wait'],
  ['barrier_wait', 'wait'],
  ['barrier_timeout', 'wait'],
  ['outcome_unknown', 'wait'],
  ['settle_too_short', 'wait'],
  ['stale_write', 'refused'],
  ['unissued_write', 'refused'],
  ['write_refused', 'refused'],
])

/** Events that clients repeat. */
const REPEATED: readonly HistoryEvent[] = [
  'write',
  'stale_write',
  'unissued_write',
  'write_refused',
  'write_passed',
  'barrier_wait',
  'barrier_timeout',
  'lease_refused',
]

interface Folded extends HistoryEntry {
  /** The history has merged several requests, and kept just one of them. */
  readonly isExample: boolean
  readonly longestMs: number
}

/** Merges equal entries while their scope keeps the same owner. */
function folded(entries: readonly HistoryEntry[]): Folded[] {
  const lines: Folded[] = []
  const newest = new Map<string | undefined, Map<string, number>>()
  for (const entry of entries) {
    const { event, scope, token, mark, result, method, path, remote } = entry
    const ofScope = newest.get(scope) ?? new Map<string, number>()
    newest.set(scope, ofScope)
    if (!REPEATED.includes(event)) ofScope.clear()
    const isTimed = entry.durationMs !== undefined
    const what = [event, token, mark, result, method, path, isTimed]
    const key = JSON.stringify([...what, whoOf(entry), remote])
    const index = ofScope.get(key) ?? lines.length
    const line = lines[index]
    const count = entry.count + (line?.count ?? 0)
    lines[index] = {
      ...(line ?? entry),
      count,
      longestMs: Math.max(line?.longestMs ?? 0, entry.longestMs ?? entry.durationMs ?? 0),
      isExample: entry.count > 1 || (line !== undefined && (line.isExample || isTimed)),
    }
    ofScope.set(key, index)
  }
  return lines
}

function whoOf({ by, holder, client, remote }: HistoryEntry): string {
  return by ?? holder ?? client ?? remote ?? ''
}

const example = (text: string) => (text === '' ? '' : `e.g. ${text}`)

/**
 * The history merges only accepted writes across senders, so only their sender is shown as an
 * example. Their holder is still certain.
 */
function senderCells(line: Folded): Pick<HistoryLine, 'who' | 'address'> {
  const who = whoOf(line)
  const address = line.remote === who ? '' : (line.remote ?? '')
  if (!line.isExample || line.event !== 'write') return { who, address }
  return { who: line.holder ?? example(who), address: example(address) }
}

function whatOf(line: Folded, takeovers: readonly HistoryEntry[]): string {
  const { method, path, isExample, settleMs } = line
  const request = [method, path].filter((part) => part !== undefined).join(' ')
  const facts = [
    describeResult(line),
    wasLetThrough(line) ? wouldBeRefused(line) : undefined,
    describeDuration(line, takeovers),
    // Rounded up, because a wait of a minute has lost a few milliseconds when the write ends.
    settleMs === undefined ? undefined : `blocks new owners for ${duration(settleMs + 999)}`,
  ]
  const fate = facts.filter((fact) => fact !== undefined).join(', ')
  return [isExample ? example(request) : request, fate].filter((part) => part !== '').join(': ')
}

/** The results that `nameReason` does not know. */
const RESULTS: ReadonlyMap<string, string> = new Map([
  [OBSERVED, 'let through'],
  [READ_RESULTS.enforce, 'a read'],
  [READ_RESULTS.observe, 'a read, let through'],
  ['other_scope', 'refused in another scope'],
  ['left', 'the client disconnected'],
  ['client-timeout', 'the client stopped sending'],
  ['overtaken', 'cut off by a takeover'],
  ['reset', 'the connection to the API broke'],
  ['timeout', 'the API timed out'],
  ['overdue', 'no response came after the timeout'],
  ['unreachable', 'no connection to the API'],
  ['stopping', 'the proxy stopped'],
])

function describeResult(entry: HistoryEntry): string | undefined {
  const [{ event, result }, status] = [entry, statusOf(entry)]
  if (status !== undefined) return `${status} from the API`
  if (result === undefined || event === 'left_out') return result
  if (event === 'barrier_timeout' && result === 'busy') return 'older writes had not ended'
  if (event === 'outcome_unknown' && result === 'unavailable') return 'cut off by the proxy'
  return RESULTS.get(result) ?? nameReason(result)
}

function describeDuration(
  { event, scope, token, until, count, durationMs, longestMs }: Folded,
  takeovers: readonly HistoryEntry[],
): string | undefined {
  if (durationMs === undefined) return undefined
  const time = `${count > 1 ? 'up to ' : ''}${duration(longestMs)}`
  if (event === 'barrier_wait') return `waited ${time} for older writes`
  const end = Date.parse(until)
  // A lease is granted just as the last older write ends.
  const isDuring = (at: number) => at >= end - durationMs && at <= end + BRIEF_MS
  const wasOvertaken = takeovers.some(
    (one) => one.scope === scope && one.mark === token && isDuring(Date.parse(one.at)),
  )
  return wasOvertaken ? `sent before the takeover, took ${time}` : `in flight for ${time}`
}
