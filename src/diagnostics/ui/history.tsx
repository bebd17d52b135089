/** The history of one scope, in the lines of `fencing-proxy history`. */
import { useState } from 'preact/hooks'
import { historyLinesOf, type HistoryLine } from '../diagnosis/history-lines.ts'
import type { HistoryEntry } from '../history/history.ts'
import { readable } from '../words.ts'
import { Table } from './table.tsx'
import { day, second } from './time.ts'

const NEWEST = 12

const COLUMNS = ['Time', 'Event', 'Token', 'Mark', 'Who', 'What']

export function History({ entries, now }: { entries: readonly HistoryEntry[]; now: number }) {
  const [all, setAll] = useState(false)
  const lines = historyLinesOf(entries)
  const shown = all ? lines : lines.slice(0, NEWEST)
  if (lines.length === 0) return null
  return (
    <section class="history">
      <h3>What happened</h3>
      <Table label="History" columns={COLUMNS}>
        {shown.map((line, i) => (
          <Row key={lines.length - i} line={line} now={now} />
        ))}
      </Table>
      {shown.length < lines.length && (
        <button type="button" onClick={() => setAll(true)}>
          Show {lines.length - shown.length} older
        </button>
      )}
    </section>
  )
}

function Row({ line, now }: { line: HistoryLine; now: number }) {
  const { until, event, tone, token, mark, who, address, what } = line
  const at = Date.parse(until)
  return (
    <tr>
      <td>
        <time dateTime={until}>
          {day(at) !== day(now) && day(at)} {second(at)}
        </time>
      </td>
      <td class={`name ${tone ?? ''}`}>{readable(event)}</td>
      <td>{readable(token)}</td>
      <td>{readable(mark)}</td>
      <td class="name">
        {readable(who, 40)}
        {address !== '' && <span class="say">{readable(address, 50)}</span>}
      </td>
      <td class="name">{readable(what, 160)}</td>
    </tr>
  )
}
