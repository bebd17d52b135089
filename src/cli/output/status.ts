/** `fencing-proxy status`. Pure. */
import type { Advice } from '../../admin/diagnosis/advice.ts'
import type { RouteLines } from '../../admin/status/route-text.ts'
import type { Statement, Status } from '../../admin/status/status.ts'
import { paragraph, table, type Piece, type Screen } from './layout.ts'
import { sanitize } from './sanitize.ts'

const INDENT = '  '

/** Adds flags to a suggested command, so that it reaches the same proxy. */
type Complete = (command: string) => string

export function showStatus(status: Status, complete: Complete, screen: Screen): string {
  const { headline, problems, routes, notes, advice } = status
  const title = (text: string) => paragraph([{ text, is: 'strong' }], screen)
  const note = (statement: Statement) =>
    showItem([`${statement.title} ${statement.text}`], screen) +
    showAdvice(statement.advice, complete, screen, INDENT + INDENT)
  const sections = [
    showStatements([headline, ...problems], screen),
    routes.map((route) => showRoute(route, screen)).join(''),
    notes.length === 0 ? '' : title('Notes') + notes.map(note).join(''),
    advice.length === 0 ? '' : title('What to do') + showAdvice(advice, complete, screen),
  ]
  return sections.filter((section) => section !== '').join('\n')
}

export function showStatements(
  statements: readonly Statement[],
  screen: Screen,
  indent = '',
): string {
  return statements
    .map(({ title, text }) =>
      paragraph([{ text: title, is: 'strong' }, ` ${text}`], screen, indent),
    )
    .join('')
}

export function showAdvice(
  advice: readonly Advice[],
  complete: Complete,
  screen: Screen,
  indent = INDENT,
): string {
  const show = ({ what, why, command }: Advice) => {
    const item = showItem([{ text: what, is: 'strong' }, ` ${why}`], screen, indent)
    // Never wrapped, so that it can be copied.
    const lines = command === undefined ? [] : complete(command).split('\n')
    return item + lines.map((line) => `${indent}${INDENT}${sanitize(line)}\n`).join('')
  }
  return advice.map(show).join('')
}

function showItem(words: readonly Piece[], screen: Screen, indent = INDENT): string {
  return `${indent}- ${paragraph(words, screen, indent + INDENT).slice(indent.length + INDENT.length)}`
}

function showRoute({ name, mode, text, rows }: RouteLines, screen: Screen): string {
  const facts = [mode, text].filter((part) => part !== '').join('   ')
  const head = paragraph([{ text: name, is: 'strong' }, `   ${facts}`], screen)
  if (rows.length === 0) return head
  const layOut = table(
    [
      { title: 'WRITES', align: 'right' },
      { title: 'RESULT' },
      { title: 'REASON', atLeast: 12 },
      { title: 'REQUEST', atLeast: 16 },
      { title: 'SENDER', atLeast: 9 },
      { title: 'LAST', spare: 1 },
    ],
    screen,
    INDENT,
  )
  const cells = rows.map(({ count, handling, isRefused, reason, request, sender, last }) => {
    const result: Piece = isRefused ? { text: handling, is: 'refused' } : handling
    return [count, result, reason, request, sender, last]
  })
  return head + layOut(cells)
}
