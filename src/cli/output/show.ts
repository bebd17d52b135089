/** `fencing-proxy show`: the diagnosis of a scope. Pure. */
import type { Raiser, ScopeView, WriteView } from '../../diagnostics/views.ts'
import type { Diagnosis } from '../../diagnostics/diagnosis/diagnosis.ts'
import { namesHolder } from '../../diagnostics/diagnosis/entries.ts'
import { resetOf } from '../../diagnostics/diagnosis/high-mark.ts'
import type { ScopeStatus } from '../../diagnostics/status/of-scope.ts'
import { paragraph, table, type Piece, type Screen } from './layout.ts'
import { showAdvice, showStatements } from './status.ts'
import { ago, ahead, duration } from '../../diagnostics/words.ts'

const RECENT = 10
const INDENT = '  '

/** `commandOf` adds flags to a suggested command, so that it reaches the same proxy. */
export function showDiagnosis(
  view: ScopeView,
  diagnosis: Diagnosis,
  { statements, advice }: ScopeStatus,
  commandOf: (command: string) => string,
  screen: Screen,
  now: number,
): string {
  const section = (title: string, body: string) =>
    body === '' ? '' : `\n${paragraph([{ text: title, is: 'strong' }], screen)}${body}`
  return [
    paragraph([{ text: view.scope, is: 'strong' }, `  ${describeMark(view, now)}`], screen),
    '\n',
    paragraph(diagnosis.verdict, screen),
    section('Lease', leaseText(view, screen, now)),
    section('In flight', writeTable(view, view.writes, screen, now)),
    section('Waits for older writes', writeTable(view, view.waits, screen, now)),
    section('Waits for the lease', askingTable(view, screen, now)),
    section('May still take effect', settlingTable(view, screen, now)),
    section('What happened', eventList(diagnosis, screen, now)),
    section('Status of the proxy', showStatements(statements, screen, INDENT)),
    section('What to do', showAdvice(advice, commandOf, screen)),
  ].join('')
}

function describeMark(view: ScopeView, now: number): string {
  const changed = resetOf(view) === undefined ? 'raised' : 'lowered'
  return `mark ${view.mark}, ${changed} ${ago(view.raisedAt, now)}${raiserOf(view)}`
}

function leaseText({ lease }: ScopeView, screen: Screen, now: number): string {
  if (lease === undefined) return ''
  const held = `${lease.holder}, token ${lease.token}, for ${duration(now - Date.parse(lease.since))}.`
  const times = `Renewed ${ago(lease.heardAt, now)}, ends ${ahead(lease.until, now)}.`
  return paragraph([`${held} ${times}`], screen, INDENT)
}

function askingTable({ asking }: ScopeView, screen: Screen, now: number): string {
  if (asking.length === 0) return ''
  const lines = asking.map(({ holder, since }) => [holder, duration(now - Date.parse(since))])
  return table([{ title: 'HOLDER', atLeast: 12 }, { title: 'FOR' }], screen, INDENT)(lines)
}

function settlingTable({ settling }: ScopeView, screen: Screen, now: number): string {
  if (settling.length === 0) return ''
  const lines = settling.map(({ token, until }) => [token, ahead(until, now)])
  return table([{ title: 'TOKEN' }, { title: 'SETTLES' }], screen, INDENT)(lines)
}

function eventList({ events }: Diagnosis, screen: Screen, now: number): string {
  const recent = events.slice(0, RECENT)
  const timeOf = (at: number) => `${duration(now - at)} ago  `
  const width = Math.max(...recent.map(({ at }) => timeOf(at).length))
  return recent
    .map(({ at, words, detail }) => {
      const below = detail === undefined ? '' : item(' '.repeat(width), [faint(detail)], screen)
      return item(timeOf(at).padEnd(width), words, screen) + below
    })
    .join('')
}

const faint = (text: string): Piece => ({ text, is: 'faint' })

/** A paragraph whose lines all begin to the right of `lead`. */
function item(lead: string, words: readonly Piece[], screen: Screen): string {
  const indent = INDENT + ' '.repeat(lead.length)
  return INDENT + lead + paragraph(words, screen, indent).slice(indent.length)
}

function raiserOf({ raisedBy }: ScopeView): string {
  return raisedBy === undefined ? '' : ` by ${raisedBy.by ?? nameOf(raisedBy)}`
}

/** Names the sender of a write. If the write has no holder, the history may have one for its token. */
function writerOf({ history }: ScopeView, write: WriteView): string {
  const holder = history.find((entry) => entry.token === write.token && namesHolder(entry))?.holder
  return nameOf({ ...(holder !== undefined && { holder }), ...write })
}

/** The most specific known name of a sender. */
function nameOf({ holder, client, remote }: Raiser): string {
  return holder ?? client ?? remote ?? 'somebody'
}

function writeTable(
  view: ScopeView,
  writes: readonly WriteView[],
  screen: Screen,
  now: number,
): string {
  if (writes.length === 0) return ''
  const layOut = table(
    [
      { title: 'TOKEN', align: 'right' },
      { title: 'WRITE', atLeast: 12 },
      { title: 'CLIENT', atLeast: 12 },
      { title: 'FOR' },
      { title: 'ENDS BY', spare: 2 },
      { title: 'REQUEST', spare: 3 },
      { title: 'ADDRESS', spare: 4 },
      { title: 'REPLICA', spare: 1 },
    ],
    screen,
    INDENT,
  )
  return layOut(
    writes.map((write) => [
      write.token,
      `${write.method} ${write.path}`,
      writerOf(view, write),
      duration(now - Date.parse(write.since)),
      ahead(write.endsBy, now),
      write.requestId ?? '',
      write.remote === writerOf(view, write) ? '' : (write.remote ?? ''),
      write.replica ?? '',
    ]),
  )
}
