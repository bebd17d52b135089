/** `fencing-proxy status`. Pure. */
import { commandLine, type Place } from '../../base/command.ts'
import type { Described } from '../../explain/findings/wording.ts'
import type { Advice } from '../../explain/remedies/advice.ts'
import type { Statement, Status } from '../../explain/status/status.ts'
import { NAME_COLUMNS, REFUSAL_COLUMNS, type RouteLines } from '../../explain/status/table.ts'
import type { Piece } from '../../explain/words.ts'
import { showProcedure } from './explanation.ts'
import { paragraph, section, table, type Screen } from './layout.ts'
import { sanitize } from './sanitize.ts'

const INDENT = '  '

export function showStatus(status: Status, place: Place, screen: Screen): string {
  const { headline, problems, basis, routes, names, notes, advice } = status
  const note = (statement: Statement) =>
    showItem(
      [...wordsOf(statement.title), ...following(statement.text, statement.detail)],
      screen,
    ) + showAdvice(statement.advice, place, screen, INDENT + INDENT)
  return [
    showStatements([headline, ...problems], screen),
    basis === '' ? '' : paragraph(wordsOf(basis), screen),
    routes.length === 0 ? '' : '\n',
    ...routes.map((route) => showRoute(route, screen)),
    section('Names in use', table(NAME_COLUMNS, screen, INDENT)(names), screen),
    section('Notes', notes.map(note).join(''), screen),
    section('What to do', showAdvice(advice, place, screen), screen),
  ].join('')
}

export function showStatements(
  statements: readonly Described[],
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
  place: Place,
  screen: Screen,
  indent = INDENT,
): string {
  const print = (lead: string, text: string) => showHanging(lead, wordsOf(text), screen)
  const show = ({ text, why, command, ...procedure }: Advice) => {
    const item = showItem([...strongly(text), ...following(why)], screen, indent)
    // A command is not wrapped, so that it can be copied.
    const lines = command === undefined ? [] : commandLine(command, place).split('\n')
    const commands = lines.map((line) => `${indent}${INDENT}${sanitize(line)}\n`).join('')
    return item + commands + showProcedure(procedure, indent + INDENT, print, place)
  }
  return advice.map(show).join('')
}

/**
 * Splits text into words. `paragraph` truncates each long piece, which suits a name but would
 * damage a sentence.
 */
function wordsOf(text: string): string[] {
  return text.split(/(?= )/)
}

function strongly(sentence: string): Piece[] {
  return wordsOf(sentence).map((text) => ({ text, is: 'strong' }))
}

/** Splits sentences that continue a paragraph into words. Skips missing and empty sentences. */
function following(...sentences: (string | undefined)[]): string[] {
  return sentences.flatMap((sentence) => (sentence ? wordsOf(` ${sentence}`) : []))
}

function showItem(words: readonly Piece[], screen: Screen, indent = INDENT): string {
  return showHanging(`${indent}- `, words, screen)
}

/** A paragraph whose first line begins with `lead`, and whose other lines are indented as far. */
function showHanging(lead: string, words: readonly Piece[], screen: Screen): string {
  return lead + paragraph(words, screen, ' '.repeat(lead.length)).slice(lead.length)
}

function showRoute({ name, mode, text, rows }: RouteLines, screen: Screen): string {
  const facts = [mode, text].filter((part) => part !== '').join('   ')
  const head = paragraph([{ text: name, is: 'strong' }, `   ${facts}`], screen)
  return head + table(REFUSAL_COLUMNS, screen, INDENT)(rows)
}
