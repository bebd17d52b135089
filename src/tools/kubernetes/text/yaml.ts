/**
 * Parses one YAML document as kubectl does. Pure. `parseYaml` and `valueOf` throw an
 * `UnreadableError` for invalid input.
 */
import {
  Composer,
  CST,
  isAlias,
  isScalar,
  isSeq,
  Lexer,
  Parser,
  YAMLParseError,
  type ParsedNode,
  type Scalar,
  type YAMLError,
  type YAMLMap,
} from 'yaml'
import { parseSyntax, syntaxMessage } from '../../../base/yaml-syntax.ts'
import { isList, isPlainMapping } from '../model/values.ts'
import {
  MAX_ALIASED_LIST_BYTES,
  MAX_DEPTH,
  MAX_TOKENS,
  TOO_DEEP,
  UnreadableError,
} from './limits.ts'
import { resolvePlain, TypedNumber, type Numbers } from './scalars.ts'

export interface Syntax {
  /** The text to which the ranges of the nodes refer. */
  readonly text: string
  readonly root: ParsedNode | null
}

/** How many characters may be parsed again, in all, after repairs of the indentation. */
const REPAIR_BUDGET = 500_000

export function parseYaml(typed: string, maxTokens = MAX_TOKENS): Syntax {
  // kubectl adds a final line break, which matters in a block scalar.
  let text: string | undefined = typed.endsWith('\n') ? typed : `${typed}\n`
  let cause: { text: string; error: YAMLError } | undefined
  for (let spent = 0; text !== undefined && spent < REPAIR_BUDGET + 2 * typed.length;) {
    // Some charts have a key twice. kubectl takes the last one.
    const composer = new Composer({ schema: 'failsafe', uniqueKeys: false, keepSourceTokens: true })
    const [document] = composer.compose(tokenize(text, maxTokens), true, text.length)
    const reported: YAMLError | undefined = document?.errors.find(
      ({ message }) => !message.startsWith('Comments must be separated'),
    )
    const error: YAMLError | undefined = cutOffQuote(text, reported?.pos[0]) ?? reported
    if (error === undefined) return { text, root: document?.contents ?? null }
    // An unclosed quote looks like a continuation, so it can be the cause of the later errors.
    if (cause === undefined || !isContinuation(cause.error)) cause = { text, error }
    spent += text.length
    text = isContinuation(error) ? indentContinuation(text, error) : indentBlockScalars(text)
  }
  const reason =
    cause && (pastingError(cause.text.slice(...cause.error.pos)) ?? syntaxMessage(cause.error))
  // The error must not point past the line break that was added.
  const shown = typed.endsWith('\n') ? cause?.text : cause?.text.slice(0, -1)
  throw new UnreadableError(`not valid YAML: ${reason}`, shown, cause?.error.pos[0])
}

/** Finds what a copy from a web page has left in `text`. The parser's messages do not name it. */
function pastingError(text: string): string | undefined {
  if (text.startsWith('```')) return 'a Markdown code fence'
  return text.includes('\u00a0') ? 'a no-break space (U+00A0)' : undefined
}

function tokenize(text: string, maxTokens: number): Generator<CST.Token> {
  const parser = new Parser()
  return parseSyntax(parser, text, (tokens) => {
    if (tokens > maxTokens) {
      throw new UnreadableError(`an object has more than the limit of ${maxTokens} YAML tokens`)
    }
    // The stack also holds the document and a scalar.
    if (parser.stack.length > MAX_DEPTH + 2)
      throw new UnreadableError(TOO_DEEP, text, parser.offset)
  })
}

function isContinuation({ message }: YAMLError): boolean {
  return /^Missing closing|must be sufficiently indented/.test(message)
}

/**
 * Indents the continuation line that caused the error, or returns undefined at the end of the text.
 * Within quotes and brackets, kubectl accepts less indentation than YAML requires.
 */
function indentContinuation(text: string, { pos: [offset] }: YAMLError): string | undefined {
  const content = text.slice(offset).search(/\S/)
  if (content < 0) return undefined
  const start = text.lastIndexOf('\n', offset + content) + 1
  const above = text.slice(0, start).trimEnd()
  const indent = /^[ -]*/.exec(above.slice(above.lastIndexOf('\n') + 1))?.[0].length ?? 0
  return text.slice(0, start) + ' '.repeat(indent + 1) + text.slice(start).trimStart()
}

/** The lexer's own markers, which take no space in the text. */
const MARKERS: ReadonlySet<string> = new Set([CST.DOCUMENT, CST.FLOW_END, CST.SCALAR])

/** What may stand between a colon or dash and its value. */
const BEFORE_VALUE: ReadonlySet<string | null> = new Set([
  'space',
  'newline',
  'comment',
  'anchor',
  'tag',
])

/**
 * Adds a space before each `|` or `>` that stands exactly below a key or dash that lacks its value.
 * kubectl accepts it there, but YAML does not. Returns undefined if there is none. It repairs all
 * at once, because a chart can have one for each file of a large ConfigMap.
 */
function indentBlockScalars(text: string): string | undefined {
  let [result, done, offset] = ['', 0, 0]
  // The offset of the colon or dash that lacks its value so far.
  let open: number | undefined
  // The column of the last repaired sign, until its content has been read.
  let column: number | undefined
  let previous = ''
  for (const token of new Lexer().lex(text)) {
    // After a continuation line that is not yet indented, the lexer can take content for structure.
    if (isCutOff(token)) break
    if (previous === CST.SCALAR && column !== undefined) {
      // The lexer can take the next keys for this scalar's content, which hides continuation lines.
      if (new RegExp(`^ {0,${column}}\\S`, 'm').test(token)) break
      column = undefined
    }
    previous = token
    const type = CST.tokenType(token)
    if (type === 'block-scalar-header' && open !== undefined && isBelow(text, open, offset)) {
      result += `${text.slice(done, offset)} `
      done = offset
      column = lineBefore(text, offset).length
    }
    if (type === 'map-value-ind' || type === 'seq-item-ind') open = offset
    else if (!BEFORE_VALUE.has(type)) open = undefined
    if (!MARKERS.has(token)) offset += token.length
  }
  return result === '' ? undefined : result + text.slice(done)
}

/** Whether the lexer has ended brackets or quotes at a line that is indented too little. */
function isCutOff(token: string): boolean {
  if (token.startsWith('"')) return !token.slice(1).replaceAll(/\\./g, '').endsWith('"')
  if (token.startsWith("'")) return !token.slice(1).replaceAll("''", '').endsWith("'")
  return token === CST.FLOW_END
}

/**
 * Finds a missing closing quote that the parser overlooks. It takes an escaped quote at the end of
 * a line for the closing one, if the next line is indented too little. The search ends at the
 * offset `before`, because the lexer can take content for structure after an error.
 */
function cutOffQuote(text: string, before = Infinity): YAMLError | undefined {
  if (!/(?:\\"|'')\r?\n/.test(text)) return undefined
  let [offset, previous] = [0, '']
  for (const token of new Lexer().lex(text)) {
    if (offset > before || token === CST.FLOW_END) break
    if (!MARKERS.has(token)) offset += token.length
    if (previous !== CST.SCALAR && isCutOff(token))
      return new YAMLParseError([offset, offset + 1], 'MISSING_CHAR', 'Missing closing quote')
    previous = token
  }
  return undefined
}

function lineBefore(text: string, offset: number): string {
  return text.slice(text.lastIndexOf('\n', offset) + 1, offset)
}

/** Whether a block scalar's sign is in the column of the key or dash at `indicator`. */
function isBelow(text: string, indicator: number, sign: number): boolean {
  const column = /^ *(?:- +)*/.exec(lineBefore(text, indicator))?.[0].length ?? 0
  if (lineBefore(text, sign) !== ' '.repeat(column)) return false
  if (text.indexOf('\n', indicator) === sign - column - 1) return true
  // After a blank line or a comment, the parser can read the next key as an empty scalar's content.
  const end = text.indexOf('\n', sign)
  const content = text.slice(end).search(/\S/)
  return content < 0 || lineBefore(text, end + content).length > column
}

/**
 * Converts a parsed document to plain values. Aliases become copies, so that a change in one place
 * cannot show in another.
 */
export function valueOf({ text, root }: Syntax, numbers: Numbers): unknown {
  const anchors = new Map<string, ParsedNode>()
  const targets = new Map<ParsedNode, ParsedNode>()
  const anchored = new Set<ParsedNode>()
  let count = 0
  const fail = (message: string, node: ParsedNode) =>
    new UnreadableError(message, text, node.range[0])

  function convert(node: ParsedNode | null, depth: number): unknown {
    if (node === null) return null
    if (depth > MAX_DEPTH) throw fail(TOO_DEEP, node)
    if (++count > MAX_TOKENS)
      throw fail(`aliases expand to more than the limit of ${MAX_TOKENS} values`, node)
    if (isAlias(node)) {
      // An anchor's name may be reused, so aliases are resolved, and anchors recorded, only on a
      // node's first visit.
      const target = targets.get(node) ?? anchors.get(node.source)
      if (target === undefined) throw fail(NO_ANCHOR, node)
      targets.set(node, target)
      return convert(target, depth)
    }
    if (node.anchor !== undefined && !anchored.has(node)) {
      anchored.add(node)
      anchors.set(node.anchor, node)
    }
    if (isScalar(node)) return scalarOf(node, numbers)
    if (isSeq(node)) return node.items.map((item) => convert(item, depth + 1))
    const entries: [string, unknown][] = []
    for (const pair of node.items)
      for (const entry of entriesOf(pair, depth + 1)) entries.push(entry)
    return Object.fromEntries(entries)
  }

  /**
   * As in kubectl, a merge overrides the keys above it, and its first mapping overrides the others.
   */
  function entriesOf(
    { key, value }: YAMLMap.Parsed['items'][number],
    depth: number,
  ): [string, unknown][] {
    const [name, member] = [convert(key, depth), convert(value, depth)]
    if (!isScalar(key)) return [[String(name), member]]
    if (key.source !== '<<' || key.type !== 'PLAIN')
      return [[typeof name === 'string' ? name : keyOf(key), member]]
    return (isList(member) ? member.toReversed() : [member]).flatMap((merged) => {
      if (!isPlainMapping(merged))
        throw fail('not valid YAML: << needs a mapping, or a list of them', key)
      return Object.entries(merged)
    })
  }

  return convert(root, 0)
}

/** The message omits the alias's name, which may be an unquoted password that begins with `*`. */
const NO_ANCHOR = `an alias has no anchor before it in its document (or in its item, in a List above ${MAX_ALIASED_LIST_BYTES / 1e6} MB)`

export function keyOf(key: Scalar.Parsed): string {
  return String(scalarOf(key, 'values'))
}

function scalarOf({ source, type, tag }: Scalar.Parsed, numbers: Numbers): unknown {
  if (tag === 'tag:yaml.org,2002:binary') return Buffer.from(source, 'base64').toString()
  const isText = tag === undefined ? type !== 'PLAIN' : !/:(int|float|bool|null)$/.test(tag)
  const value = isText ? source : resolvePlain(source)
  const isUnusual = typeof value === 'number' && String(value) !== source
  return isUnusual && numbers === 'as-typed' ? new TypedNumber(source) : value
}
