/** `fencing-proxy show`: the diagnosis of a scope. Pure. */
import type { ScopeView, WriteView } from '../../diagnostics/views.ts'
import type { Diagnosis } from '../../diagnostics/diagnosis/diagnosis.ts'
import { namesHolder } from '../../diagnostics/diagnosis/entries.ts'
import { historyLinesOf } from '../../diagnostics/diagnosis/history-lines.ts'
import { SOMEBODY } from '../../diagnostics/diagnosis/owners.ts'
import type { ScopeStatus } from '../../diagnostics/status/of-scope.ts'
import { historyTable } from './history.ts'
import { paragraph, table, type Screen } from './layout.ts'
import { sanitize } from './sanitize.ts'
import { showAdvice, showStatements } from './status.ts'
import { ahead, command, duration } from '../../diagnostics/words.ts'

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
  const brief = statements.map((statement) => ({ ...statement, detail: undefined }))
  return [
    paragraph([{ text: view.scope, is: 'strong' }, `  ${diagnosis.mark}`], screen),
    '\n',
    paragraph(diagnosis.verdict, screen),
    section('In flight', writeTable(view, view.writes, screen, now)),
    section('Waits for older writes', writeTable(view, view.waits, screen, now)),
    section('Waits for the lease', askingTable(view, screen, now)),
    section('What happened', historyList(view, commandOf, screen, now)),
    section('Status of the proxy', showStatements(brief, screen, INDENT)),
    section('What to do', showAdvice(advice, commandOf, screen)),
  ].join('')
}

function askingTable({ asking }: ScopeView, screen: Screen, now: number): string {
  if (asking.length === 0) return ''
  const lines = asking.map(({ holder, since }) => [holder, duration(now - Date.parse(since))])
  return table([{ title: 'HOLDER', atLeast: 12 }, { title: 'FOR' }], screen, INDENT)(lines)
}

function historyList(
  { scope, history }: ScopeView,
  commandOf: (command: string) => string,
  screen: Screen,
  now: number,
): string {
  const lines = historyLinesOf(history)
  if (lines.length === 0) return ''
  const older = `${INDENT}Older entries: ${sanitize(commandOf(command('history', scope)))}\n`
  const newest = historyTable(screen, false, INDENT)(lines.slice(0, RECENT), now)
  return lines.length > RECENT ? newest + older : newest
}

/** Names the sender of a write. If the write has no holder, the history may have one for its token. */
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
