/**
 * Explains YAML syntax errors. The parser only reports what it expected where it stopped, and the
 * cause is often on another line.
 */
import type { ErrorCode } from 'yaml'
import { syntaxMessage } from '../base/yaml-syntax.ts'

/** The position of an error, and how to fix it. `line` and `col` start at 1. */
export interface YamlError {
  readonly line: number
  readonly col: number
  readonly explanation: string
}

interface ParserError {
  readonly code: ErrorCode
  readonly message: string
  readonly line: number
  readonly col: number
}

/** Errors that do not affect how the rest of the file is read. */
const HARMLESS: readonly ErrorCode[] = ['DUPLICATE_KEY', 'TAG_RESOLVE_FAILED']

/** The errors worth reporting. One structural error causes many more, so only the first is kept. */
export function reportableErrors<T extends { readonly code: ErrorCode }>(
  reported: readonly T[],
): T[] {
  const syntaxError = reported.find(({ code }) => !HARMLESS.includes(code))
  return syntaxError === undefined ? reported.slice(0, 5) : [syntaxError]
}

const SAME_COLUMN =
  'begin the keys of one mapping, and the dashes of one list, in the same column, and indent with spaces'

export function yamlErrorOf(text: string, reported: ParserError): YamlError {
  const lines = text.split('\n')
  const { code, message, line, col } = reported
  const here = (explanation: string): YamlError => ({ line, col, explanation })
  const atIndent = (number: number, explanation: string): YamlError => {
    const indent = /^[ \t]*/.exec(lines[number - 1] ?? '')?.[0].length ?? 0
    return { line: number, col: indent + 1, explanation: `line ${number} ${explanation}` }
  }
  const beginsLine = (lines[line - 1] ?? '').slice(0, col - 1).trim() === ''

  if (lines[line - 1]?.startsWith('```') === true) {
    return here(`line ${line} is a Markdown code fence; remove it`)
  }
  if (code === 'TAB_AS_INDENT') {
    return atIndent(line, 'is indented with a tab; YAML allows only spaces')
  }
  if (/^Flow |^Missing closing/.test(message) || code === 'BLOCK_IN_FLOW') {
    return here(`a bracket, brace or quote that was opened before line ${line} is not closed there`)
  }
  if (code === 'DUPLICATE_KEY') {
    return here(
      'a key must be unique in its mapping, and this one is there already; remove one of the two',
    )
  }
  if (code === 'BLOCK_AS_IMPLICIT_KEY' || code === 'MULTILINE_IMPLICIT_KEY') {
    const deeper = deeperBelow(lines, line)
    if (!beginsLine && deeper !== undefined) {
      const explanation = `is indented as if it belonged to line ${line}, which already has a value; ${SAME_COLUMN}`
      return atIndent(deeper, explanation)
    }
    if (!beginsLine) return here(`line ${line} has two colons; put quotes around the value`)
    if (!/:(\s|$)/.test(lines[line - 1] ?? '') && !/^\s*-/.test(lines[line - 1] ?? '')) {
      return here(`line ${line} is not a key with a value; put a colon and a space between them`)
    }
  }
  const indented = ['BAD_INDENT', 'BLOCK_AS_IMPLICIT_KEY', 'MISSING_CHAR', 'UNEXPECTED_TOKEN']
  if (beginsLine && indented.includes(code)) {
    // The parser may have stopped at a comment above the line.
    const wrong = contentBelow(lines, line - 1) ?? line
    return atIndent(wrong, `is not indented like the lines that it belongs to; ${SAME_COLUMN}`)
  }
  if (code === 'UNEXPECTED_TOKEN' || code === 'BAD_SCALAR_START') {
    return here(
      `line ${line} has a character with a special meaning in YAML; put quotes around the whole value`,
    )
  }
  return here(`line ${line} is not valid YAML: ${syntaxMessage(reported)}`)
}

/**
 * The next line with content below `number`, if it is indented deeper than the key on line
 * `number`.
 */
function deeperBelow(lines: readonly string[], number: number): number | undefined {
  const column = (at: number) => /^ *(- +)*/.exec(lines[at - 1] ?? '')?.[0].length ?? 0
  const next = contentBelow(lines, number)
  return next !== undefined && column(next) > column(number) ? next : undefined
}

/** The next line below `number` that is neither empty nor a comment. */
function contentBelow(lines: readonly string[], number: number): number | undefined {
  const next = lines.findIndex((line, i) => i >= number && !/^\s*(#|$)/.test(line))
  return next === -1 ? undefined : next + 1
}
