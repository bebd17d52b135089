/**
 * Parses one YAML document as kubectl does. Pure. `parseYaml` and `valueOf` throw an
 * `UnreadableError` for invalid input.
 */
import { Composer, isAlias, isScalar, isSeq, Parser } from 'yaml'
import type { CST, ParsedNode, Scalar, YAMLError, YAMLMap } from 'yaml'
import { repairYaml } from '../../../base/yaml-repair.ts'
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

/**
 * An escaped quote at the end of a line. If the next line is indented too little, the parser takes
 * it for the closing quote, and reports no error. Or a blank line after an escaped line break.
 */
const MAY_BE_MISREAD = /(?:\\"|''|\\\r?\n[ \t]*)\r?\n/

export function parseYaml(typed: string, maxTokens = MAX_TOKENS): Syntax {
  // kubectl adds a final line break, which matters in a block scalar.
  const text = typed.endsWith('\n') ? typed : `${typed}\n`
  const written = compose(text, maxTokens)
  const repaired =
    written.error !== undefined || MAY_BE_MISREAD.test(text) ? repairYaml(text) : text
  const last = repaired === text ? written : compose(repaired, maxTokens)
  if (last.error === undefined) return last
  // An unclosed quote looks like a continuation, so it can be the cause of the later errors.
  const cause = written.error?.message.startsWith('Missing closing') === true ? written : last
  const error = cause.error ?? last.error
  const reason = pastingError(cause.text.slice(...error.pos)) ?? syntaxMessage(error)
  // The error must not point past the line break that was added.
  const shown = typed === text ? cause.text : cause.text.slice(0, -1)
  throw new UnreadableError(`not valid YAML: ${reason}`, shown, error.pos[0])
}

function compose(text: string, maxTokens: number): Syntax & { error: YAMLError | undefined } {
  // Some charts have a key twice. kubectl takes the last one.
  const composer = new Composer({ schema: 'failsafe', uniqueKeys: false, keepSourceTokens: true })
  const [document] = composer.compose(tokenize(text, maxTokens), true, text.length)
  const error = document?.errors.find(
    ({ message }) => !message.startsWith('Comments must be separated'),
  )
  return { text, root: document?.contents ?? null, error }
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
