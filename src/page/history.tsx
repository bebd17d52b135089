/** The history of one scope, with the same lines as `fencing-proxy history`. */
import { useState } from 'preact/hooks'
import { historyLinesOf, type HistoryLine } from '../explain/scope/history-lines.ts'
import type { HistoryEntry } from '../evidence/history/history.ts'
import { readable, type RichText } from '../explain/words.ts'
import { useFocusOnToggle } from './focus.ts'
import { Table } from './text.tsx'
import { dayAndTime } from './time.ts'

const NEWEST = 12

const COLUMNS = ['TIME', 'EVENT', 'TOKEN', 'MARK', 'WHO', 'WHAT'].map((title) => ({ title }))

export function History({ entries, now }: { entries: readonly HistoryEntry[]; now: number }) {
  const [all, setAll] = useState(false)
  const lines = historyLinesOf(entries)
  const shown = all ? lines : lines.slice(0, NEWEST)
  const section = useFocusOnToggle(all, `tbody tr:nth-child(${NEWEST + 1})`)
  if (lines.length === 0) return null
  return (
    <section class="history" ref={section}>
      <h3>What happened</h3>
      <Table label="History" columns={COLUMNS} rows={shown.map((line) => cellsOf(line, now))} />
      {shown.length < lines.length && (
        <button type="button" onClick={() => setAll(true)}>
          Show {lines.length - shown.length} older
        </button>
      )}
    </section>
  )
}

function cellsOf(line: HistoryLine, now: number): RichText {
  const { until, event, tone, token, mark, who, address, what, requestId } = line
  return [
    dayAndTime(Date.parse(until), now),
    tone === undefined ? readable(event) : { text: event, is: tone },
    readable(token),
    readable(mark),
    readable(who, 40) + (address === '' ? '' : ` (${readable(address, 50)})`),
    readable(what, 160) + (requestId === undefined ? '' : `, request ${readable(requestId, 130)}`),
  ]
}
