/** `fencing-proxy status`. Pure. */
import type { Advice } from '../../diagnostics/remedies/advice.ts'
import type { Statement, Status } from '../../diagnostics/status/status.ts'
import type { NameLine, RouteLines } from '../../diagnostics/status/table.ts'
import { paragraph, table, type Piece, type Screen } from './layout.ts'
import { sanitize } from './sanitize.ts'

const INDENT = '  '

/** Adds flags to a suggested command, so that it reaches the same proxy. */
type Complete = (command: string) => string

export function showStatus(status: Status, complete: Complete, screen: Screen): string {
  const { headline, problems, routes, names, notes, advice } = status
  const title = (text: string) => paragraph([{ text, is: 'strong' }], screen)
  const note = (statement: Statement) =>
    showItem(
      [...wordsOf(statement.title), ...following(statement.text, statement.detail)],
      screen,
    ) + showAdvice(statement.advice, complete, screen, INDENT + INDENT)
  const sections = [
    showStatements([headline, ...problems], screen),
    routes.map((route) => showRoute(route, screen)).join(''),
    names.length === 0 ? '' : title('Names in use') + showNames(names, screen),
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
    .map(({ title, text, detail }) =>
      paragraph([...strongly(title), ...following(text, detail)], screen, indent),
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
    const item = showItem([...strongly(what), ...following(why)], screen, indent)
    // Never wrapped, so that it can be copied.
    const lines = command === undefined ? [] : complete(command).split('\n')
    return item + lines.map((line) => `${indent}${INDENT}${sanitize(line)}\n`).join('')
  }
  return advice.map(show).join('')
}

/** A paragraph shortens each long piece, as it must for a name. Sentences have to stay whole. */
function wordsOf(text: string): string[] {
  return text.split(/(?= )/)
}

function strongly(sentence: string): Piece[] {
  return wordsOf(sentence).map((text) => ({ text, is: 'strong' }))
}

/** Further sentences of a paragraph, as far as there are any. */
function following(...sentences: (string | undefined)[]): string[] {
  return sentences.flatMap((sentence) => (sentence ? wordsOf(` ${sentence}`) : []))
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
      { title: 'USER-AGENT', atLeast: 10 },
      { title: 'LAST', spare: 1 },
    ],
    screen,
    INDENT,
  )
  const cells = rows.map((row) => {
    const { count, handling, isRefused, reason, request, sender, userAgent, last } = row
    const result: Piece = isRefused ? { text: handling, is: 'refused' } : handling
    return [count, result, reason, request, sender, userAgent, last]
  })
  return head + layOut(cells)
}

function showNames(names: readonly NameLine[], screen: Screen): string {
  const layOut = table(
    [{ title: 'WRITES', align: 'right' }, { title: 'NAME', atLeast: 16 }, { title: 'LAST' }],
    screen,
    INDENT,
  )
  return layOut(names.map(({ writes, name, last }) => [writes, name, last]))
}
