/** `fencing-proxy show`: the diagnosis of a scope. Pure. */
import { commandLine, type Place } from '../../base/command.ts'
import type { ScopeView, WriteView } from '../../explain/views.ts'
import type { Diagnosis } from '../../explain/scope/diagnosis.ts'
import { namesHolder } from '../../explain/scope/entries.ts'
import { historyLinesOf } from '../../explain/scope/history-lines.ts'
import { SOMEBODY } from '../../explain/scope/owners.ts'
import type { ScopeStatus } from '../../explain/status/of-scope.ts'
import { historyTable } from './history.ts'
import { paragraph, section, table, type Screen } from './layout.ts'
import { sanitize } from './sanitize.ts'
import { showAdvice, showStatements } from './status.ts'
import { ahead, command, duration } from '../../explain/words.ts'

const RECENT = 10
const INDENT = '  '

export function showDiagnosis(
  view: ScopeView,
  diagnosis: Diagnosis,
  { statements, advice }: ScopeStatus,
  place: Place,
  screen: Screen,
  now: number,
): string {
  const brief = statements.map((statement) => ({ ...statement, detail: undefined }))
  return [
    paragraph([{ text: view.scope, is: 'strong' }, `  ${diagnosis.mark}`], screen),
    '\n',
    paragraph(diagnosis.verdict, screen),
    section('In flight', writeTable(view, view.writes, screen, now), screen),
    section('Waits for older writes', writeTable(view, view.waits, screen, now), screen),
    section('Waits for the lease', askingTable(view, screen, now), screen),
    section('What happened', historyList(view, place, screen, now), screen),
    section('Interrupted writes', interruptedTable(view, screen, now), screen),
    section('Status of the proxy', showStatements(brief, screen, INDENT), screen),
    section('What to do', showAdvice(advice, place, screen), screen),
  ].join('')
}

function askingTable({ asking }: ScopeView, screen: Screen, now: number): string {
  const lines = asking.map(({ holder, since }) => [holder, duration(now - Date.parse(since))])
  return table([{ title: 'HOLDER', atLeast: 12 }, { title: 'FOR' }], screen, INDENT)(lines)
}

function historyList(
  { scope, history }: ScopeView,
  place: Place,
  screen: Screen,
  now: number,
): string {
  const lines = historyLinesOf(history)
  const older = `${INDENT}Older entries: ${sanitize(commandLine(command('history', scope), place))}\n`
  const newest = historyTable(screen, false, INDENT)(lines.slice(0, RECENT), now)
  return lines.length > RECENT ? newest + older : newest
}

/** Lists interrupted writes with their request ids, for which the history table has no room. */
function interruptedTable({ history }: ScopeView, screen: Screen, now: number): string {
  const rows = historyLinesOf(history)
    .slice(0, RECENT)
    .flatMap(({ until, what, requestId }) =>
      requestId === undefined ? [] : [[duration(now - Date.parse(until)), what, requestId]],
    )
  const columns = [
    { title: 'AGO' },
    { title: 'WHAT', atLeast: 12, spare: 1 },
    { title: 'REQUEST', atLeast: 12 },
  ]
  return table(columns, screen, INDENT)(rows)
}

/**
 * Returns a name for the sender of a write. If the write lacks a holder, looks for the holder of
 * its token in the history.
 */
function writerOf({ history }: ScopeView, write: WriteView): string {
  const holder = history.find((entry) => entry.token === write.token && namesHolder(entry))?.holder
  return write.holder ?? holder ?? write.client ?? write.remote ?? SOMEBODY
}

function writeTable(
  view: ScopeView,
  writes: readonly WriteView[],
  screen: Screen,
  now: number,
): string {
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
